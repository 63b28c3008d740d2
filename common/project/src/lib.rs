//! Projects without a manifest: concludes from their files how to build and run them.
//!
//! ```text
//! dotcloud.yml, thirty.ini ──────────────────┐
//! Procfile, Dockerfile, platforms ─► processes ┤
//! requirements.txt, go.mod …      ─► language ┴─► Draft ─► needs ─► manifest.yml, with the reason behind each line
//! ```
//! Each platform and each language has its own file, and languages also have a line in `LANGUAGES`. Nothing is guessed
//! silently: users see what decided, and what is not carried over. This crate is pure: it reads files through
//! [`Source`].

#![warn(
    clippy::wildcard_enum_match_arm,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]

mod app_json;
mod apt;
mod built_image;
mod code;
mod compose;
mod crontab;
mod deno;
mod dependencies;
mod diagnosis;
mod divio;
mod docker;
mod dotcloud;
mod dotnet;
mod draft;
mod elixir;
mod frameworks;
mod go;
mod ini;
mod java;
mod keep;
mod needs;
mod netlify;
mod node;
mod page;
mod pattern;
mod php;
mod platforms;
mod procfile;
mod python;
mod ruby;
mod rust;
mod static_site;
mod supervisord;
mod thirty_loops;
mod version;
mod workspace;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use common::api::runtimes::RuntimeView;
use common::application::image::Capability;
use common::manifest::runtime::IMAGE;
use common::plan::{PlanItem, PlanItemKind};
use toml::de::{DeTable, DeValue};

use draft::Draft;

pub use compose::{ComposeOptions, ComposeSettings};
pub use diagnosis::{Failed, diagnose, fixed_port, is_debug_page, lacks_base_image};
pub use draft::write::without_suggestions;
pub use needs::{Existing, ExistingType, Needs};
pub use page::{PageLinks, page_links};
pub use version::toolchain::Toolchains;
pub use workspace::needs_workspace;

/// Files that indicate a language which can only be built with a manifest.
const NEEDS_MANIFEST: [(&str, &str); 2] = [("build.sbt", "Scala"), ("project.clj", "Clojure")];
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
/// The most directories that a message names.
const NAMED_MAX: usize = 5;

/// Configuration files of other programs, and what to use instead.
const IGNORED_CONFIGS: [(&str, &str); 10] = [
    ("nginx.conf", SITES),
    ("httpd.conf", SITES),
    ("vercel.json", SITES),
    ("static.json", SITES),
    ("project.toml", MANIFEST),
    ("heroku.yml", MANIFEST),
    ("render.yaml", MANIFEST),
    ("railway.json", MANIFEST),
    // For the developer's own machine. Divio uses the second name.
    (
        ".env",
        "it is for your own machine; if production needs its variables, run `pm env import APP .env`",
    ),
    (
        ".env-local",
        "`pm env import APP .env-local` imports its variables as secrets",
    ),
];
const SITES: &str = "use `_redirects` and `_headers` for the special rules of a site";
const MANIFEST: &str = "`pm init` writes a manifest, where you can set the same";

/// The languages in the order in which they are tried: a project with a Gemfile and a package.json is a Ruby
/// application with assets.
const LANGUAGES: [fn(&Source<'_>, &mut Draft) -> bool; 12] = [
    static_site::add_hugo,
    ruby::add,
    python::add,
    php::add,
    go::add,
    java::add,
    workspace::add,
    node::add,
    deno::add,
    rust::add,
    elixir::add,
    dotnet::add,
];

/// The files of a project.
pub struct Source<'a> {
    /// The paths below its directory, with `/` between names. The first levels are sufficient.
    pub paths: &'a BTreeSet<String>,
    /// Reads a file; returns none if it is missing or not text.
    pub read: &'a dyn Fn(&str) -> Option<String>,
    /// True for a directory that is not empty, even if `paths` leaves it out.
    pub has_entries: &'a dyn Fn(&str) -> bool,
    /// The runtimes that the cluster has; empty if that is unknown.
    pub runtimes: &'a [RuntimeView],
    /// None if the application uses the programs of the nodes.
    pub toolchains: Option<Toolchains<'a>>,
    /// Parses the text of a `.env` file. An error completes "the file's …".
    pub parse_variables: fn(&str) -> Result<BTreeMap<String, String>, String>,
    /// The choice of files to build from.
    pub approach: Approach,
    /// The existing parts of the application; none if it runs without a plan.
    pub existing: Option<&'a Existing>,
    /// The choices for a compose file.
    pub compose: ComposeOptions<'a>,
    /// The directory of the only application to run, if the project is a workspace.
    pub member: Option<&'a str>,
}

/// The files that a project is built from. An application keeps being built as it was first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Approach {
    /// Those that fit best: the application is new.
    #[default]
    Best,
    /// Those of its language, in the machine's network.
    Language,
    /// Those of its language, with its own network if its port is fixed.
    LanguageWithPort,
    /// Its `Dockerfile`, if it has one.
    Dockerfile,
    /// Its compose file, if it has one.
    Compose,
}

/// Shows only the number of paths.
impl fmt::Debug for Source<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Source").field(&self.paths.len()).finish()
    }
}

impl Source<'_> {
    fn has(&self, path: &str) -> bool {
        self.paths.contains(path)
    }

    /// True for a file, even in a hidden directory.
    fn has_anywhere(&self, path: &str) -> bool {
        self.has(path) || (self.read)(path).is_some()
    }

    /// True if the cluster has an ability, or if its runtimes are unknown.
    fn supports(&self, ability: Capability) -> bool {
        self.runtimes.is_empty()
            || self
                .runtimes
                .iter()
                .any(|one| one.plugin == IMAGE && one.version == ability.version())
    }

    /// True if the cluster supports `directory` and `static`, which came with images, or if it is unknown.
    fn is_recent_cluster(&self) -> bool {
        self.runtimes.is_empty() || self.runtimes.iter().any(|one| one.plugin == IMAGE)
    }

    /// True if a program with a fixed port gets its own network.
    fn may_fix_port(&self) -> bool {
        self.approach != Approach::Language && self.supports(Capability::Network)
    }

    /// True if rules apply that could change an application from before there were any.
    fn is_planned(&self) -> bool {
        self.existing.is_some()
    }

    /// True unless the application has no plan, or keeps the first rules.
    fn has_current_plan(&self) -> bool {
        self.existing
            .is_some_and(|existing| !existing.has_first_plan)
    }

    /// The text of a file that may be missing.
    fn text(&self, path: &str) -> Option<String> {
        self.has(path).then(|| (self.read)(path)).flatten()
    }
}

/// The conclusions about a project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetectedProject {
    /// A manifest, with a comment for each reason.
    pub manifest: String,
    /// The conclusions, each with its file; then the parts of the files that the manifest lacks, with what to do instead.
    pub plan: Vec<PlanItem>,
    /// The settings that its compose file needs.
    pub settings: ComposeSettings,
    /// The variables that must be generated or asked for.
    pub needs: Needs,
}

impl DetectedProject {
    /// The conclusions as sentences.
    #[must_use]
    pub fn reasons(&self) -> Vec<String> {
        let conclusions = self
            .plan
            .iter()
            .filter(|item| item.kind == PlanItemKind::Conclusion);
        conclusions.map(ToString::to_string).collect()
    }

    /// The warnings and the notices as sentences.
    #[must_use]
    pub fn notices(&self) -> Vec<String> {
        let others = self
            .plan
            .iter()
            .filter(|item| item.kind != PlanItemKind::Conclusion);
        others.map(ToString::to_string).collect()
    }
}

/// The project's files do not say how to run it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unknown(String);

/// Concludes how to build and run a project. `name` is the name for the application.
///
/// # Errors
/// What was looked for.
pub fn recognise(name: &str, source: &Source<'_>) -> Result<DetectedProject, Unknown> {
    let (has_compose, has_dockerfile) = (
        compose::FILES.iter().any(|file| source.has(file)),
        source.has(docker::FILE),
    );
    let from_compose = || compose::draft(name, source).map(Draft::finish);
    let from_divio = || divio::draft(name, source);
    let from_dockerfile = |kept: &[_]| {
        let built = || {
            let mut draft = built_image::draft(name, source, kept);
            needs::add(source, &mut draft);
            draft
        };
        from_divio().unwrap_or_else(built).finish()
    };
    if source.approach == Approach::Compose && has_compose {
        return from_compose();
    }
    let is_new_divio = source.approach == Approach::Best
        && source.supports(Capability::Buildah)
        && from_divio().is_some();
    let native = from_language(name, source);
    let kept = native.as_ref().map_or(&[][..], |draft| &draft.keep);
    if source.approach == Approach::Dockerfile && has_dockerfile || is_new_divio {
        return Ok(from_dockerfile(kept));
    }
    // The files of other platforms say how to run the project, so its containers are for development.
    let has_platform_file = [procfile::FILE, thirty_loops::FILE]
        .iter()
        .chain(&dotcloud::FILES)
        .any(|file| source.has(file));
    let is_open = !has_platform_file && source.approach == Approach::Best;
    let has_language = LANGUAGES
        .iter()
        .any(|add| add(source, &mut Draft::new(name)));
    let is_translated = native.as_ref().is_ok_and(|draft| draft.is_translated);
    if is_open
        && has_compose
        && !has_language
        && !is_translated
        && source.supports(Capability::Images)
    {
        return from_compose().or_else(|error| {
            let mut draft = native.map_err(|_| error.clone())?;
            draft.warn(format!("{error}, so the project's other files are used"));
            Ok(draft.finish())
        });
    }
    if !is_open || !has_dockerfile {
        return native.map(Draft::finish);
    }
    if native
        .as_ref()
        .map_or(true, |draft| built_image::is_preferred(source, draft))
    {
        return Ok(from_dockerfile(kept));
    }
    let mut draft = native?;
    built_image::explain_translation(source, &mut draft);
    Ok(draft.finish())
}

/// The manifest for an image of a registry, which listens on `port` if that is given.
#[must_use]
pub fn from_image(name: &str, reference: &str, port: Option<u16>) -> DetectedProject {
    let mut draft = Draft::new(name);
    let mut process = draft::Process::new(
        draft::WEB,
        draft::Program::Image([("image", reference.into())].into()),
        "the command line",
    );
    process.keys.extend(port.map(|port| ("port", port.into())));
    draft.processes.push(process);
    draft.finish()
}

/// Concludes how to run a project on the system of the nodes.
fn from_language(name: &str, source: &Source<'_>) -> Result<Draft, Unknown> {
    let mut draft = Draft::new(name);
    let mut is_old_platform = false;
    let is_complete = if procfile::add(source, &mut draft) {
        warn_other_platforms(source, &mut draft, procfile::FILE);
        keep::add(source, &mut draft);
        false
    } else if let Some(file) = dotcloud::add(source, &mut draft)? {
        warn_other_platforms(source, &mut draft, file);
        is_old_platform = true;
        true
    } else if thirty_loops::add(source, &mut draft)? {
        warn_other_platforms(source, &mut draft, thirty_loops::FILE);
        is_old_platform = true;
        true
    } else {
        let is_built = add_containers(source, &mut draft);
        platforms::add(source, &mut draft);
        keep::add(source, &mut draft);
        is_built
    };
    let is_known = is_complete || LANGUAGES.iter().any(|add| add(source, &mut draft));
    let unsupported = NEEDS_MANIFEST
        .iter()
        .find(|(file, _)| !is_known && source.has(file));
    if let Some((file, language)) = unsupported {
        return Err(Unknown(format!(
            "there is no manifest.yml, and according to {file}, this is {language}, which cannot be built without one"
        )));
    }
    draft.build_as_declared();
    static_site::add_built(source, &mut draft);
    if !is_known && draft.has_no_processes() {
        static_site::add(source, &mut draft);
        php::add_single_page(source, &mut draft);
    }
    if is_known && draft.has_no_processes() {
        docker::add_command(source, &mut draft);
    }
    compose::add_pending_workers(&mut draft);
    if let Some(reason) = draft.refusal {
        return Err(Unknown(reason));
    }
    version::toolchain::add_other_languages(source, &mut draft);
    app_json::add(source, &mut draft);
    apt::add_aptfile(source, &mut draft);
    let is_ignored = |file: &str| source.has(file) && draft.platform_file != Some(file);
    let ignored: Vec<_> = IGNORED_CONFIGS
        .iter()
        .filter(|(file, _)| is_ignored(file))
        .collect();
    for (file, alternative) in ignored {
        draft.notice(format!("{file} is not read: {alternative}"));
    }
    if source.has(".htaccess") {
        draft.notice(format!(".htaccess is only used for access rules: {SITES}"));
    }
    if draft.processes.is_empty() {
        let process = configured_process(source, is_known)
            .ok_or_else(|| no_processes_error(source, is_known))?;
        draft.processes.push(process);
    }
    check_names(&draft)?;
    // These platforms have their own conventions.
    if !is_old_platform {
        needs::add(source, &mut draft);
    }
    Ok(draft)
}

/// The web process with the command that a user has set for the application, unless this looks like the wrong directory.
fn configured_process(source: &Source<'_>, is_known: bool) -> Option<draft::Process> {
    let command = source.existing?.start_command.as_ref()?;
    let names_a_file = |path: &String| command.contains(path.as_str());
    if !(source.paths.iter().any(names_a_file)
        || is_known && application_directories(source).is_empty())
    {
        return None;
    }
    let program = draft::Program::Shell(command.replace("%(port)d", "$PORT").replace("%%", "%"));
    Some(draft::Process::new(
        draft::WEB,
        program,
        "the application's configuration",
    ))
}

/// Adds the `Dockerfile` and the compose file. Returns true if they also say how to build the project.
fn add_containers(source: &Source<'_>, draft: &mut Draft) -> bool {
    let has_own_server = || {
        let mut own = Draft::new(&draft.name);
        LANGUAGES.iter().any(|add| add(source, &mut own)) && !own.has_no_processes()
    };
    // Half of a Dockerfile, or its server for development, is worse than the framework's own rules.
    if source.is_planned()
        && source.has(docker::FILE)
        && !docker::is_portable(source)
        && has_own_server()
    {
        if !built_image::is_expected(source) {
            draft.notice(format!("{} is not used, because the project's own files say how to run it: `pm deploy --dockerfile` builds it", docker::FILE));
        }
        compose::add_databases(source, draft);
        return false;
    }
    let is_built = docker::add(source, draft);
    compose::add(source, draft);
    is_built
}

/// Refuses types whose names differed only in case or underscores.
fn check_names(draft: &Draft) -> Result<(), Unknown> {
    let mut types = draft.processes.iter().enumerate();
    let equal = types.find_map(|(index, one)| {
        let mut others = draft.processes.iter().take(index);
        Some((others.find(|other| other.name == one.name)?, one))
    });
    equal.map_or(Ok(()), |(first, second)| Err(Unknown(format!("{} and {} would both be called `{}`, which becomes part of a hostname: rename one of them", first.reason, second.reason, first.name))))
}

/// The directories near the top that look like applications.
fn application_directories<'a>(source: &Source<'a>) -> BTreeSet<&'a str> {
    let marked = source.paths.iter().filter_map(|path| path.rsplit_once('/'));
    let marked = marked.filter(|(directory, file)| {
        MARKER_FILES.contains(file) && directory.matches('/').count() < 2
    });
    marked.map(|(directory, _)| directory).collect()
}

/// The reason why nothing would run, with one next step.
fn no_processes_error(source: &Source<'_>, is_known: bool) -> Unknown {
    let directories = application_directories(source);
    let named: Vec<String> = directories
        .iter()
        .take(NAMED_MAX)
        .map(|name| format!("`{name}`"))
        .collect();
    let compose_file = compose::FILES.iter().find(|file| source.has(file));
    let reason = if let Some(file) = compose_file.filter(|_| !named.is_empty()) {
        format!(
            "no file here says which program to run, but {file} describes the project: run `pm deploy --compose`, or deploy one of {}",
            named.join(", ")
        )
    } else if source
        .paths
        .iter()
        .any(|path| path.eq_ignore_ascii_case("procfile"))
        && !is_known
    {
        "the Procfile names no process, or is not spelled `Procfile`".to_owned()
    } else if let Some((first, (last, others))) = directories.first().zip(named.split_last()) {
        let subject = match others {
            [] => format!("{last} looks like an application"),
            _ => format!("{} and {last} look like applications", others.join(", ")),
        };
        format!(
            "no file here says which program to run, but {subject}: run `pm deploy {}`",
            common::launch::quoted(first)
        )
    } else if is_known {
        "no file says which program to run: write a Procfile with a line such as `web: COMMAND`"
            .to_owned()
    } else {
        "no Procfile, requirements.txt, package.json, index.html or similar file says what to run: write a Procfile with a line such as `web: COMMAND`".to_owned()
    };
    Unknown(reason)
}

/// The text under these keys of a TOML file. Of an array, the first item counts.
fn toml_text(file: &str, keys: &[&str]) -> Option<String> {
    let root = DeValue::Table(DeTable::parse(file).ok()?.into_inner());
    let value = keys.iter().try_fold(&root, |value, key| {
        let first = value.as_array().and_then(|items| items.first());
        Some(
            first
                .map_or(value, |item| item.get_ref())
                .get(*key)?
                .get_ref(),
        )
    })?;
    value.as_str().map(str::to_owned)
}

/// A project with the files of several platforms has probably moved from one to another.
fn warn_other_platforms(source: &Source<'_>, draft: &mut Draft, counts: &str) {
    let all = dotcloud::FILES.iter().chain(&compose::FILES);
    let all = all
        .chain(&[thirty_loops::FILE, docker::FILE, platforms::fly::FILE])
        .copied();
    for other in all.filter(|file| *file != counts && source.has(file)) {
        draft.notice(format!("{other} is not read, because {counts} is used"));
    }
}
