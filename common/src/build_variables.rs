//! Estimates which variables a build reads. A process does not report that, so the manifest has to tell.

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
    /// True if the build names a variable, if tools are known to read it, or if nothing but the build can.
    pub fn build_reads(&self, variable: &str) -> bool {
        let Some(prepare) = &self.prepare else {
            return false;
        };
        let commands = prepare.scripts.iter().flat_map(|script| &script.commands);
        let mut names = commands.flat_map(|command| command.split('$').skip(1)).filter_map(|rest| {
            rest.trim_start_matches('{').split(|one: char| !one.is_ascii_alphanumeric() && one != '_').next()
        });
        let only_serves_files = self.instance_types.iter().all(|one| {
            matches!(one.runtime.program, Program::Static { .. })
                && one.runtime.plugin.as_str() == crate::manifest::runtime::STATIC
        });
        only_serves_files
            || PREFIXES.iter().any(|prefix| variable.starts_with(prefix))
            || names.any(|word| word == variable)
    }
}
