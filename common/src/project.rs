//! Projects without a manifest: concludes from their files how to build and run them.
//!
//! ```text
//! dotcloud.yml, thirty.ini ──────────────────┐
//! Procfile, Dockerfile, fly.toml ─► processes ┤
//! requirements.txt, go.mod …      ─► language ┴─► Draft ─► manifest.yml, with the reason behind each line
//! ```
//! Each platform and each language has its own file, and languages also have a line in `LANGUAGES`. Nothing is guessed
//! silently: users see what decided, and what is not carried over. This module is pure: it reads files through
//! [`Source`].

mod app_json;
mod compose;
mod crontab;
mod database;
mod deno;
mod docker;
mod dotcloud;
mod dotnet;
mod draft;
mod elixir;
mod fly;
mod go;
mod ini;
mod java;
mod keep;
mod node;
mod php;
mod procfile;
mod python;
mod ruby;
mod rust;
mod static_site;
mod supervisord;
mod thirty;
mod version;
mod write;

use std::collections::BTreeSet;
use std::fmt;

use draft::Draft;
use toml::de::{DeTable, DeValue};

use crate::api::runtimes::RuntimeView;

pub use database::{SERVICE_VARIABLES_MAX_BYTES, SERVICES_MAX};
pub use write::{SERVICES_KEY, without_suggestions};

/// Files that indicate a language which can only be built with a manifest.
const UNBUILT: [(&str, &str); 2] = [("build.sbt", "Scala"), ("project.clj", "Clojure")];
/// Files that make a directory an application.
const MARKS: [&str; 9] = [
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
const UNREAD: [(&str, &str); 10] = [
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
const LANGUAGES: [fn(&Source<'_>, &mut Draft) -> bool; 11] = [
    static_site::add_hugo,
    ruby::add,
    python::add,
    php::add,
    go::add,
    java::add,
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
    /// The runtimes that the cluster has; empty if that is unknown.
    pub runtimes: &'a [RuntimeView],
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
    /// What was concluded from which file, one sentence each.
    pub reasons: Vec<String>,
    /// Parts of the project's files that the manifest lacks, with what to do instead.
    pub notices: Vec<String>,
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
    let mut draft = Draft::new(name);
    let is_complete = if procfile::add(source, &mut draft) {
        tell_others(source, &mut draft, procfile::FILE);
        keep::add(source, &mut draft);
        false
    } else if let Some(file) = dotcloud::add(source, &mut draft)? {
        tell_others(source, &mut draft, file);
        true
    } else if thirty::add(source, &mut draft)? {
        tell_others(source, &mut draft, thirty::FILE);
        true
    } else {
        let is_built = docker::add(source, &mut draft);
        compose::add(source, &mut draft);
        fly::add(source, &mut draft);
        keep::add(source, &mut draft);
        is_built
    };
    let is_known = is_complete || LANGUAGES.iter().any(|add| add(source, &mut draft));
    let unbuilt = UNBUILT
        .iter()
        .find(|(file, _)| !is_known && source.has(file));
    if let Some((file, language)) = unbuilt {
        return Err(Unknown(format!(
            "there is no manifest.yml, and according to {file}, this is {language}, which cannot be built without one"
        )));
    }
    static_site::add_built(source, &mut draft);
    if !is_known && draft.lacks_processes() {
        static_site::add(source, &mut draft);
        php::add_single_page(source, &mut draft);
    }
    if is_known && draft.lacks_processes() {
        docker::add_command(source, &mut draft);
    }
    compose::add_waiting_workers(&mut draft);
    if let Some(why) = draft.refusal {
        return Err(Unknown(why));
    }
    app_json::add(source, &mut draft);
    for (file, instead) in UNREAD.iter().filter(|(file, _)| source.has(file)) {
        draft.notice(format!("{file} is not read: {instead}"));
    }
    if source.has(".htaccess") {
        draft.notice(format!(".htaccess is only used for access rules: {SITES}"));
    }
    if draft.processes.is_empty() {
        return Err(without_processes(source, is_known));
    }
    // Names that differed only in case or underscores.
    let mut types = draft.processes.iter().enumerate();
    let equal = types.find_map(|(index, one)| {
        let mut others = draft.processes.iter().take(index);
        Some((others.find(|other| other.name == one.name)?, one))
    });
    if let Some((first, second)) = equal {
        return Err(Unknown(format!(
            "{} and {} would both be called `{}`, which becomes part of a hostname: rename one of them",
            first.why, second.why, first.name
        )));
    }
    Ok(draft.finish())
}

/// The reason why nothing would run, with one next step.
fn without_processes(source: &Source<'_>, is_known: bool) -> Unknown {
    let marked = source.paths.iter().filter_map(|path| path.rsplit_once('/'));
    let marked = marked
        .filter(|(directory, file)| MARKS.contains(file) && directory.matches('/').count() < 2);
    let directories: BTreeSet<&str> = marked.map(|(directory, _)| directory).collect();
    let named: Vec<String> = directories
        .iter()
        .take(NAMED_MAX)
        .map(|name| format!("`{name}`"))
        .collect();
    let why = if source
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
            crate::launch::quoted(first)
        )
    } else if is_known {
        "no file says which program to run: write a Procfile with a line such as `web: COMMAND`"
            .to_owned()
    } else {
        "no Procfile, requirements.txt, package.json, index.html or similar file says what to run: write a Procfile with a line such as `web: COMMAND`".to_owned()
    };
    Unknown(why)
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
fn tell_others(source: &Source<'_>, draft: &mut Draft, counts: &str) {
    let all = dotcloud::FILES.iter().chain(&compose::FILES);
    let all = all.chain(&[thirty::FILE, docker::FILE, fly::FILE]).copied();
    for other in all.filter(|file| *file != counts && source.has(file)) {
        draft.notice(format!("{other} is not read, because {counts} is used"));
    }
}
