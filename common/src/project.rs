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
mod docker;
mod dotcloud;
mod draft;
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
mod static_site;
mod supervisord;
mod thirty;
mod version;
mod write;

use std::collections::BTreeSet;
use std::fmt;

use draft::Draft;

pub use write::without_keep;

/// Files that indicate a language which can only be built with a manifest.
const UNBUILT: [(&str, &str); 5] = [
    ("build.sbt", "Scala"),
    ("project.clj", "Clojure"),
    ("Cargo.toml", "Rust"),
    ("mix.exs", "Elixir"),
    ("global.json", ".NET"),
];

/// Configuration files of other programs, and what to use instead.
const UNREAD: [(&str, &str); 11] = [
    ("nginx.conf", SITES),
    ("httpd.conf", SITES),
    ("netlify.toml", SITES),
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
const LANGUAGES: [fn(&Source<'_>, &mut Draft) -> bool; 6] = [
    ruby::add,
    python::add,
    php::add,
    go::add,
    java::add,
    node::add,
];

/// The files of a project.
pub struct Source<'a> {
    /// The paths below its directory, with `/` between names. The first levels are sufficient.
    pub paths: &'a BTreeSet<String>,
    /// Reads a file; returns none if it is missing or not text.
    pub read: &'a dyn Fn(&str) -> Option<String>,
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
    if !is_known && draft.lacks_processes() {
        static_site::add(source, &mut draft);
    }
    app_json::add(source, &mut draft);
    for (file, instead) in UNREAD.iter().filter(|(file, _)| source.has(file)) {
        draft.notice(format!("{file} is not read: {instead}"));
    }
    if source.has(".htaccess") {
        draft.notice(format!(".htaccess is only used for access rules: {SITES}"));
    }
    if draft.processes.is_empty() {
        return Err(Unknown(match is_known {
            true => "there is no manifest.yml, and no file says which program to run: write a Procfile with a line such as `web: COMMAND`".to_owned(),
            false if source.paths.iter().any(|path| path.eq_ignore_ascii_case("procfile")) => {
                "there is no manifest.yml, and the Procfile names no process, or is not spelt `Procfile`".to_owned()
            }
            false => "there is no manifest.yml, nor a Procfile, requirements.txt, pyproject.toml, package.json, Gemfile, composer.json, go.mod, pom.xml or index.html that says what to run".to_owned(),
        }));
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

/// A project with the files of several platforms has probably moved from one to another.
fn tell_others(source: &Source<'_>, draft: &mut Draft, counts: &str) {
    let all = dotcloud::FILES.iter().chain(&compose::FILES);
    let all = all.chain(&[thirty::FILE, docker::FILE, fly::FILE]).copied();
    for other in all.filter(|file| *file != counts && source.has(file)) {
        draft.notice(format!("{other} is not read, because {counts} is used"));
    }
}
