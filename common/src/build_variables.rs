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
    /// True if the build names a variable, if tools are known to read it, or if only the build can read it.
    pub fn build_reads(&self, variable: &str) -> bool {
        let Some(prepare) = &self.prepare else {
            return false;
        };

        let is_named = prepare
            .scripts
            .iter()
            .flat_map(|script| &script.commands)
            .flat_map(|command| command.split('$').skip(1))
            .filter_map(|rest| {
                rest.trim_start_matches('{')
                    .split(|character: char| !character.is_ascii_alphanumeric() && character != '_')
                    .next()
            })
            .any(|name| name == variable);
        let is_read_by_tools = PREFIXES.iter().any(|prefix| variable.starts_with(prefix));
        let only_serves_files = self.instance_types.iter().all(|spec| {
            matches!(spec.runtime.program, Program::Static { .. })
                && spec.runtime.plugin.as_str() == crate::manifest::runtime::STATIC
        });

        is_named || is_read_by_tools || only_serves_files
    }
}
