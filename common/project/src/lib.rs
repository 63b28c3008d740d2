//! Projects without a manifest: concludes from their files how to build and run them.
//!
//! ```text
//! dotcloud.yml, thirty.ini ──────────────────┐
//! Procfile, Dockerfile, platforms ─► processes ┤
//! requirements.txt, go.mod …      ─► language ┴─► Draft ─► needs ─► manifest.yml, with the reason behind each line
//! ```
//! Each platform and each language has its own file, and `route` chooses among them. Nothing is guessed
//! silently: users see what decided, and what is not carried over. This crate is pure: it reads files through
//! [`Source`].

#![warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod containers;
mod languages;
mod needs;
mod plan;
mod platforms;
mod route;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common::api::runtimes::RuntimeView;
use common::application::image::Capability;
use common::manifest::runtime::IMAGE;
use common::pattern;
use common::plan::{PlanItem, PlanItemKind};
use toml::de::{DeTable, DeValue};

pub use containers::compose::{ComposeOptions, ComposeSettings};
pub use languages::version::toolchain::Toolchains;
pub use languages::workspace::needs_workspace;
pub use needs::{ExistingApplication, ExistingType, Needs};
pub use plan::draft::write::without_suggestions;
pub use route::{from_image, recognise};

/// Files that make a directory an application.
const MARKER_FILES: [&str; 9] = [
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

/// Shows only the number of paths.
impl fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Source").field(&self.paths.len()).finish()
    }
}

impl Source<'_> {
    /// The same project with a chosen Dockerfile.
    const fn building<'a>(&'a self, file: &'a str, stage: Option<&'a str>) -> Source<'a> {
        let mut source = Source { stage, ..*self };
        source.dockerfile = Some(file);
        source
    }

    fn has(&self, path: &str) -> bool {
        self.paths.contains(path)
    }

    /// The paths that pass a test.
    fn find(&self, test: impl Fn(&str) -> bool) -> impl Iterator<Item = &String> {
        self.paths.iter().filter(move |path| test(path))
    }

    /// The types of the application's current release.
    fn running_types(&self) -> impl Iterator<Item = &ExistingType> {
        self.existing.types.values()
    }

    /// True if `paths` has a file in a directory, which ends with a slash.
    fn has_below(&self, directory: &str) -> bool {
        self.paths.iter().any(|path| path.starts_with(directory))
    }

    /// True if `.gitignore` names a directory or its contents, as in `/data/*`.
    fn ignores_directory(&self, directory: &str) -> bool {
        self.text(".gitignore")
            .is_some_and(|text| text.lines().any(|line| line.trim().trim_matches(['/', '*']) == directory))
    }

    /// The first of these files that the project has, and its text.
    fn first_text<'f>(&self, files: &[&'f str]) -> Option<(&'f str, String)> {
        let with_text = |file: &&'f str| Some((*file, self.text(file)?));
        files.iter().find_map(with_text)
    }

    /// True for a file, even in a hidden directory.
    fn has_anywhere(&self, path: &str) -> bool {
        self.has(path) || (self.read)(path).is_some()
    }

    /// True if the cluster has an ability, or if its runtimes are unknown.
    fn supports(&self, ability: Capability) -> bool {
        self.runtimes.is_empty()
            || self.runtimes.iter().any(|runtime| runtime.plugin == IMAGE && runtime.version == ability.version())
    }

    /// True if a program with a fixed port gets its own network.
    fn may_fix_port(&self) -> bool {
        self.approach != Approach::Language && self.supports(Capability::Network)
    }

    /// The text of a file that may be missing.
    fn text(&self, path: &str) -> Option<String> {
        if !self.has(path) {
            return None;
        }
        (self.read)(path)
    }
}

/// The conclusions about a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetectedProject {
    /// A manifest, with a comment for each reason.
    pub manifest: String,
    /// The conclusions, each with its file; then the parts of the files that the manifest lacks, with what to do
    /// instead.
    pub plan: Vec<PlanItem>,
    /// The settings that its compose file needs.
    pub settings: ComposeSettings,
    /// The variables that must be generated or asked for.
    pub needs: Needs,
    /// True if the cluster should observe the application's start.
    pub is_observed: bool,
}

impl DetectedProject {
    /// The conclusions as sentences.
    pub fn reasons(&self) -> Vec<String> {
        self.plan.iter().filter(|item| item.kind == PlanItemKind::Conclusion).map(ToString::to_string).collect()
    }

    /// The warnings and the notices as sentences.
    pub fn notices(&self) -> Vec<String> {
        self.plan.iter().filter(|item| item.kind != PlanItemKind::Conclusion).map(ToString::to_string).collect()
    }
}

/// The project's files do not say how to run it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DetectionError(pub String);

/// The directories near the top that look like applications.
fn application_directories<'a>(source: &Source<'a>) -> BTreeSet<&'a str> {
    source
        .paths
        .iter()
        .filter_map(|path| path.rsplit_once('/'))
        .filter(|(directory, file)| MARKER_FILES.contains(file) && directory.matches('/').count() < 2)
        .map(|(directory, _)| directory)
        .collect()
}

/// The text under these keys of a TOML file. Of an array, the first item counts.
fn toml_text(file: &str, keys: &[&str]) -> Option<String> {
    toml_value(file, keys)?.as_str().map(str::to_owned)
}

/// The strings in the array at this key path of a TOML file.
fn toml_list(file: &str, keys: &[&str]) -> Vec<String> {
    toml_value(file, keys)
        .iter()
        .filter_map(DeValue::as_array)
        .flatten()
        .filter_map(|item| item.get_ref().as_str().map(str::to_owned))
        .collect()
}

fn toml_value<'a>(file: &'a str, keys: &[&str]) -> Option<DeValue<'a>> {
    let root = DeValue::Table(DeTable::parse(file).ok()?.into_inner());
    let value = keys.iter().try_fold(&root, |value, key| {
        let first = value.as_array().and_then(|items| items.first());
        Some(first.map_or(value, |item| item.get_ref()).get(*key)?.get_ref())
    })?;
    Some(value.clone())
}
