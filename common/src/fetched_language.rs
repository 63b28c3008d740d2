//! Versions of languages that no node has, where there are no [toolchains](crate::toolchain): on nodes without
//! sandboxes, during an upgrade, and for applications that have always been built this way. The build fetches them into
//! the package.
//!
//! ```text
//! version: 22 ──the pacemaker──► version: fetched, and `fetch_language node 22` before the build
//! ```
//! `heart/src/runtimes/fetch.sh` has that command.

use crate::application::{PrepareSpec, Program, RuntimeSpec, ShellScript, VersionSpec};
use crate::manifest::runtime::{GO, NODE, PYTHON};

/// The version of a runtime that is in the package. Nodes offer it if their agent supports that.
pub const FETCHED: &str = "fetched";

/// The command that fetches a language.
pub const FETCH_COMMAND: &str = "fetch_language ";

/// The directory of a package with its languages.
pub const DIRECTORY: &str = ".runtimes";

/// A language that builds can fetch.
#[derive(Debug)]
pub struct FetchableLanguage {
    /// The language's runtime.
    pub plugin: &'static str,
    /// The language's name in commands and paths.
    pub name: &'static str,
    /// The runtime whose package manager downloads it.
    pub fetched_with: &'static str,
    /// The oldest version that is published there.
    oldest: &'static [u32],
}

/// The languages that builds can fetch.
pub const LANGUAGES: [FetchableLanguage; 3] = [
    FetchableLanguage { plugin: NODE, name: "node", fetched_with: NODE, oldest: &[10] },
    FetchableLanguage { plugin: PYTHON, name: "python", fetched_with: PYTHON, oldest: &[3, 8] },
    FetchableLanguage { plugin: GO, name: "go", fetched_with: PYTHON, oldest: &[1, 21] },
];

impl FetchableLanguage {
    /// The language of a runtime, if this version may exist. Only numbers pass, so the version is safe in a command.
    pub fn find(plugin: &str, version: &str) -> Option<&'static Self> {
        let numbers: Vec<u32> = version.split('.').map(|part| part.parse().ok()).collect::<Option<_>>()?;
        let language = LANGUAGES.iter().find(|language| language.plugin == plugin)?;
        (numbers.as_slice() >= language.oldest).then_some(language)
    }
}

impl VersionSpec {
    /// The languages that its build fetches.
    pub fn fetched_languages(&self) -> impl Iterator<Item = &'static FetchableLanguage> {
        LANGUAGES.iter().filter(|language| {
            self.runtimes().any(|runtime| runtime.plugin.as_str() == language.plugin && runtime.version == FETCHED)
        })
    }

    /// Makes the build fetch a version of a language. A package has room for one version of each.
    pub fn fetch(&mut self, language: &FetchableLanguage, version: &str) {
        if self.fetched_languages().any(|other| other.name == language.name) {
            return;
        }

        let is_match =
            |runtime: &&mut RuntimeSpec| runtime.plugin.as_str() == language.plugin && runtime.version == version;
        let mut is_needed_later = false;
        for runtime in self.instance_types.iter_mut().map(|spec| &mut spec.runtime).filter(is_match) {
            FETCHED.clone_into(&mut runtime.version);
            // Compiled programs run without the 250 MB of Go.
            let compiles_at_start =
                matches!(&runtime.program, Program::Command { launch_command } if launch_command.contains("go run"));
            is_needed_later |= language.plugin != GO || compiles_at_start;
        }

        let prepare = self.prepare.get_or_insert_with(PrepareSpec::default);
        if let Some(runtime) = prepare.runtime.as_mut().filter(is_match) {
            FETCHED.clone_into(&mut runtime.version);
        }

        let name = language.name;
        prepare.scripts.insert(0, ShellScript::single(format!("{FETCH_COMMAND}{name} {version}")));
        // Virtual environments link to their Python, whichever runtime starts them.
        if !is_needed_later && language.plugin != PYTHON {
            prepare.scripts.push(ShellScript::single(format!("rm -rf {DIRECTORY}/{name}")));
        }
    }
}
