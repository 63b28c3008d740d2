//! The input of recognition: the files of a project, the cluster's abilities, and the user's choices.

pub(crate) mod existing;
pub(crate) mod pins;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common::api::runtimes::RuntimeView;
use common::application::image::Capability;
use common::manifest::runtime::IMAGE;
use common::time::Timestamp;
use common::toolchain::ToolView;

use existing::{ExistingApplication, ExistingType};

/// Files that make a directory an application.
pub(crate) const MARKER_FILES: [&str; 9] = [
    "manifest.yml",
    "Procfile",
    "package.json",
    "requirements.txt",
    "pyproject.toml",
    "Gemfile",
    "composer.json",
    "go.mod",
    "Cargo.toml",
];

/// The files of a project.
pub struct Source<'a> {
    /// The paths below its directory, with `/` between names. The first levels are sufficient.
    pub paths: &'a BTreeSet<String>,
    /// Reads a file; returns none if it is missing or not text.
    pub read: &'a dyn Fn(&str) -> Option<String>,
    /// True for a directory that is not empty, even if `paths` leaves it out.
    pub has_entries: &'a dyn Fn(&str) -> bool,
    /// True for a file that git tracks; false for all files if the project is not in a repository.
    pub is_tracked: &'a dyn Fn(&str) -> bool,
    /// The runtimes that the cluster has; empty if that is unknown.
    pub runtimes: &'a [RuntimeView],
    /// None if the application uses the programs of the nodes.
    pub toolchains: Option<Toolchains<'a>>,
    /// Parses the text of a `.env` file. An error completes "the file's …".
    pub parse_variables: fn(&str) -> Result<BTreeMap<String, String>, String>,
    /// The choice of files to build from.
    pub approach: Approach,
    /// The existing parts of the application. The default stands for a new application.
    pub existing: &'a ExistingApplication,
    /// The choices for a compose file.
    pub compose: ComposeOptions<'a>,
    /// The directory of the only application to run, if the project is a workspace.
    pub member: Option<&'a str>,
    /// The path of the Dockerfile to build. If it is empty, any Dockerfile will do.
    pub dockerfile: Option<&'a str>,
    /// The stage of that file to build; none to let the project's files decide.
    pub stage: Option<&'a str>,
}

/// The files that a project is built from. An application keeps being built as it was first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Approach {
    /// The files that fit best: the application is new.
    #[default]
    Best,
    /// The files of its language, in the machine's network.
    Language,
    /// The files of the project's language, with its own network if its port is fixed.
    LanguageWithPort,
    /// The project's `Dockerfile`, if it has one.
    Dockerfile,
    /// The project's compose file, if it has one.
    Compose,
}

/// The user's choices for a compose file.
#[derive(Clone, Copy, Debug, Default)]
pub struct ComposeOptions<'a> {
    /// The public services, each as `SERVICE` or `SERVICE:PORT`; `none` for none.
    pub public: &'a [String],
    /// The profiles to enable.
    pub profiles: &'a [String],
    /// True if the cluster fills images and lists of arguments from the settings. Otherwise, `.env` fills them here.
    pub follows_settings: bool,
}

/// The facts about an application whose tools come from toolchains.
#[derive(Clone, Copy, Debug, Default)]
pub struct Toolchains<'a> {
    /// The tools of its current release.
    pub current: &'a [ToolView],
    /// The versions that a build can fetch, by tool name. Tools whose versions are unknown are left out.
    pub available: &'a [(String, Vec<Vec<u32>>)],
    /// The present time, if the nodes' languages are preferred while they are supported.
    pub prefers_installed_at: Option<Timestamp>,
}

/// Shows only the number of paths.
impl fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Source").field(&self.paths.len()).finish()
    }
}

impl Source<'_> {
    /// The same project with a chosen Dockerfile.
    pub(crate) const fn building<'a>(&'a self, file: &'a str, stage: Option<&'a str>) -> Source<'a> {
        let mut source = Source { stage, ..*self };
        source.dockerfile = Some(file);
        source
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.paths.contains(path)
    }

    /// The paths that pass a test.
    pub(crate) fn find(&self, test: impl Fn(&str) -> bool) -> impl Iterator<Item = &String> {
        self.paths.iter().filter(move |path| test(path))
    }

    /// The types of the application's current release.
    pub(crate) fn running_types(&self) -> impl Iterator<Item = &ExistingType> {
        self.existing.types.values()
    }

    /// True if `paths` has a file in a directory, which ends with a slash.
    pub(crate) fn has_below(&self, directory: &str) -> bool {
        self.paths.iter().any(|path| path.starts_with(directory))
    }

    /// True if `.gitignore` names a directory or its contents, as in `/data/*`.
    pub(crate) fn ignores_directory(&self, directory: &str) -> bool {
        self.text(".gitignore")
            .is_some_and(|text| text.lines().any(|line| line.trim().trim_matches(['/', '*']) == directory))
    }

    /// The first of these files that the project has, and its text.
    pub(crate) fn first_text<'f>(&self, files: &[&'f str]) -> Option<(&'f str, String)> {
        let with_text = |file: &&'f str| Some((*file, self.text(file)?));
        files.iter().find_map(with_text)
    }

    /// True for a file, even in a hidden directory.
    pub(crate) fn has_anywhere(&self, path: &str) -> bool {
        self.has(path) || (self.read)(path).is_some()
    }

    /// True if the cluster has an ability, or if its runtimes are unknown.
    pub(crate) fn supports(&self, ability: Capability) -> bool {
        self.runtimes.is_empty()
            || self.runtimes.iter().any(|runtime| runtime.plugin == IMAGE && runtime.version == ability.version())
    }

    /// True if a program with a fixed port gets its own network.
    pub(crate) fn may_fix_port(&self) -> bool {
        self.approach != Approach::Language && self.supports(Capability::Network)
    }

    /// The text of a file that may be missing.
    pub(crate) fn text(&self, path: &str) -> Option<String> {
        if !self.has(path) {
            return None;
        }
        (self.read)(path)
    }
}

/// The project's files do not say how to run it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DetectionError(pub String);

/// The directories near the top that look like applications.
pub(crate) fn application_directories<'a>(source: &Source<'a>) -> BTreeSet<&'a str> {
    source
        .paths
        .iter()
        .filter_map(|path| path.rsplit_once('/'))
        .filter(|(directory, file)| MARKER_FILES.contains(file) && directory.matches('/').count() < 2)
        .map(|(directory, _)| directory)
        .collect()
}
