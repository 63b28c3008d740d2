//! Estimates which variables a build reads. A process does not report that, so the estimate relies on the manifest.

use crate::application::{Program, VersionSpec};

/// The prefixes of variables that tools write into their output, or that configure package managers.
const PREFIXES: [&str; 12] = [
    "VITE_",
    "NEXT_PUBLIC_",
    "REACT_APP_",
    "VUE_APP_",
    "GATSBY_",
    "PUBLIC_",
    "EXPO_PUBLIC_",
    "HUGO_",
    "NPM_CONFIG_",
    "PIP_",
    "UV_",
    "BUNDLE_",
];

impl VersionSpec {
    /// True if the build runs commands or a Dockerfile, which may read any variable.
    pub fn build_runs_commands(&self) -> bool {
        let has_scripts = self.prepare.as_ref().is_some_and(|prepare| !prepare.scripts.is_empty());
        has_scripts || self.images().any(|image| image.source.is_built())
    }

    /// True if a command of the build refers to a variable, as in `$NAME`.
    pub fn build_names(&self, variable: &str) -> bool {
        let Some(prepare) = &self.prepare else {
            return false;
        };

        prepare
            .scripts
            .iter()
            .flat_map(|script| &script.commands)
            .flat_map(|command| command.split('$').skip(1))
            .filter_map(|rest| {
                rest.trim_start_matches('{')
                    .split(|character: char| !character.is_ascii_alphanumeric() && character != '_')
                    .next()
            })
            .any(|name| name == variable)
    }

    /// True if the build names a variable, if tools are known to read it, or if only the build can read it.
    pub fn build_reads(&self, variable: &str) -> bool {
        if self.prepare.is_none() {
            return false;
        }

        let is_read_by_tools = PREFIXES.iter().any(|prefix| variable.starts_with(prefix));
        let only_serves_files = self.instance_types.iter().all(|spec| {
            matches!(spec.runtime.program, Program::Static { .. })
                && spec.runtime.plugin.as_str() == crate::manifest::runtime::STATIC
        });

        self.build_names(variable) || is_read_by_tools || only_serves_files
    }
}
