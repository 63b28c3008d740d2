//! Finds a project's Dockerfile for production, with its context and its stage.

use super::{FILE, chosen_file, is_for_development};
use crate::formats::dockerfile::{Instruction, read};
use crate::source::{Approach, DetectionError, Source, application_directories};

/// The most Dockerfiles or compose files that are read. Projects with many variants have a dozen.
pub(crate) const FILES_MAX: usize = 50;
/// Words that mark a file, a stage or a variable as meant for developers.
pub(crate) const DEVELOPMENT: &str =
    "ci debug demo dev devel develop development e2e insecure mock reload test testing tests";
/// Words that mark a file or a stage as meant for production.
pub(crate) const PRODUCTION: &str = "prod production";
/// Words in the paths of helper images, samples, templates and documentation about Dockerfiles.
pub(crate) const UNRELATED: &str =
    "base builder doc dockerignore docs example examples fixtures gitpod j2 local md template templates";
/// The endings and names of files that configure an image or list its packages. Images for developers copy only these
/// files, and get the code from a mount.
const CONFIGURATION: &str = "bashrc caddyfile cfg cnf conf crontab crt entrypoint env example gemfile ini json \
    lock md mod npmrc pem pipfile sample sh sum template toml txt xml yaml yml";

/// True if `text` contains any word in `list`, in any letter case.
pub(crate) fn has_word(text: &str, list: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphanumeric())
        .any(|word| list.split(' ').any(|listed_word| listed_word.eq_ignore_ascii_case(word)))
}

/// The Dockerfiles whose paths allow that they are for production.
pub(crate) fn production_dockerfiles<'a>(source: &Source<'a>) -> Vec<&'a str> {
    let mut paths = Vec::from_iter(source.paths.iter().map(String::as_str));
    paths.push(".docker/Dockerfile");
    paths.retain(|path| has_word(path, "dockerfile containerfile") && !has_word(path, UNRELATED));
    paths.truncate(FILES_MAX);
    paths.retain(|path| !has_word(path, DEVELOPMENT) && is_dockerfile(source, path));
    paths
}

/// True if a file begins as Docker demands, unlike a page or a program that only contains a sample.
fn is_dockerfile(source: &Source<'_>, path: &str) -> bool {
    let instructions = read(&(source.read)(path).unwrap_or_default());
    instructions.iter().find(|instruction| instruction.name != "ARG").is_some_and(|first| first.name == "FROM")
}

/// How well a Dockerfile suits production. The highest is best, and earlier fields count more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DockerfileRank {
    /// True if it is the usual file or copies the project, and is not for development.
    is_fit: bool,
    is_named_for_production: bool,
    is_usual: bool,
    /// True if it is the plain `Dockerfile` of a directory, or its path says `default`.
    is_plain: bool,
}

/// The Dockerfiles that fit equally well; empty if only the usual file counts. Fails if the flag names no file.
pub(crate) fn best<'a>(source: &Source<'a>) -> Result<Vec<&'a str>, DetectionError> {
    if let Some(path) = source.dockerfile.filter(|path| !path.is_empty()) {
        let is_inside = !path.starts_with('/') && !path.contains("../");
        if is_inside && source.has_anywhere(path) {
            return Ok(vec![path]);
        }
        return Err(DetectionError(format!(
            "the project has no file {path}: give --dockerfile a path relative to its directory"
        )));
    }

    let is_needed = source.dockerfile.is_some() && !source.has(FILE);
    let is_image = matches!(source.approach, Approach::Best | Approach::Dockerfile);
    if !is_image || chosen_file(source).is_some() {
        return Ok(Vec::new());
    }

    let rank = |path: &&str| {
        let stage = production_stage(source, path);
        let is_usual = *path == FILE;
        let is_fit =
            (is_usual || copies_project(source, path)) && !is_for_development(&source.building(path, stage.as_deref()));
        let is_plain = path.to_lowercase().ends_with("/dockerfile") || has_word(path, "default");
        DockerfileRank { is_fit, is_named_for_production: has_word(path, PRODUCTION), is_usual, is_plain }
    };

    let mut paths = production_dockerfiles(source);
    let Some(best) = paths.iter().map(rank).max() else { return Ok(Vec::new()) };
    if !is_needed && !best.is_fit {
        return Ok(Vec::new());
    }

    paths.retain(|path| rank(path) == best);
    Ok(paths)
}

/// The paths that a Dockerfile copies from its context, up to their first wildcard. The whole context is empty.
fn copied_paths(source: &Source<'_>, file: &str) -> Vec<String> {
    let mut copies = read(&(source.read)(file).unwrap_or_default());
    copies.retain(|copy| has_word(&copy.name, "COPY ADD") && !copy.rest.contains("--from"));
    copies
        .iter()
        .flat_map(|copy| copy.rest.rsplit(' ').skip(1))
        .filter_map(|word| word.trim_matches(['[', '"', ',']).split('*').next())
        .map(|path| path.trim_start_matches("./").trim_end_matches('.').into())
        .collect()
}

/// True if the path of any file in the project starts with `prefix`.
fn has_prefix(source: &Source<'_>, prefix: &str) -> bool {
    let next = source.paths.range(prefix.to_owned()..).next();
    next.is_some_and(|path| path.starts_with(prefix))
}

/// True if a file whose path starts with `prefix` is more than configuration.
fn has_code(source: &Source<'_>, prefix: &str) -> bool {
    let mut paths = source.paths.range(prefix.to_owned()..).take_while(|path| path.starts_with(prefix));
    paths.any(|path| !has_word(path.rsplit(['.', '/']).next().unwrap_or_default(), CONFIGURATION))
}

/// True if a Dockerfile builds the whole project, unlike that of a proxy or of one of several applications.
fn copies_project(source: &Source<'_>, file: &str) -> bool {
    let top = file.split_inclusive('/').next().unwrap_or_default();
    let is_code = |path: &String| !path.starts_with(top) && has_code(source, path);
    let is_inside = |directory: &&str| file.starts_with(&format!("{directory}/"));
    !application_directories(source).iter().any(is_inside)
        && !has_word(file, "caddy nginx postgres proxy traefik")
        && context(source, file) == "."
        && copied_paths(source, file).iter().any(is_code)
}

/// The directory to build: the project, unless the Dockerfile's own directory has more of the copied files.
pub(crate) fn context<'a>(source: &Source<'_>, file: &'a str) -> &'a str {
    let (own_directory, _) = file.rsplit_once('/').unwrap_or_default();
    let paths = copied_paths(source, file);
    let count = |base: &str| {
        let exists = |path: &&String| has_prefix(source, &format!("{base}{path}"));
        paths.iter().filter(exists).count()
    };

    // The directory of an application wins a tie.
    let is_application = application_directories(source).contains(own_directory);
    let is_own = (count(&format!("{own_directory}/")), is_application) > (count(""), false);
    if is_own { own_directory } else { "." }
}

/// A stage of a Dockerfile.
pub(super) struct Stage {
    /// Empty if the stage has no name.
    pub(super) name: String,
    /// The line of its `FROM`.
    pub(super) line: usize,
    /// True if the stage has a `CMD` or an `ENTRYPOINT` of its own.
    has_command: bool,
}

/// The stages of a Dockerfile, in order.
pub(super) fn stages(source: &Source<'_>, file: &str) -> Vec<Stage> {
    let instructions = read(&(source.read)(file).unwrap_or_default());
    let stages = instructions.chunk_by(|_, next| next.name != "FROM");
    Vec::from_iter(stages.filter_map(|stage| {
        let from = stage.first().filter(|first| first.name == "FROM")?;
        let rest = from.rest.to_lowercase();
        let (_, name) = rest.split_once(" as ").unwrap_or_default();
        let is_command = |step: &Instruction| has_word(&step.name, "CMD ENTRYPOINT");
        Some(Stage { name: name.to_owned(), line: from.line, has_command: stage.iter().any(is_command) })
    }))
}

/// The stage for production, if the last stage is a tool or a variant, such as `test` or `shop-plus` after `shop`.
pub(crate) fn production_stage(source: &Source<'_>, file: &str) -> Option<String> {
    let mut stages = stages(source, file);
    let is_main = |name: &str| has_word(name, "final prod production release runner runtime");
    let last = stages.pop_if(|stage| !stage.name.is_empty() && !is_main(&stage.name))?;

    let is_base = |name: &str| last.name.starts_with(&format!("{name}-"));
    stages.retain(|stage| stage.has_command && (is_main(&stage.name) || is_base(&stage.name)));
    stages.pop().map(|stage| stage.name)
}
