//! Finds a project's Dockerfile for production, with its context and its stage.

use super::{FILE, chosen_file, is_for_development, read};

use crate::{Approach, Rule, Source, Unknown, application_directories};

/// The most Dockerfiles or compose files that are read. Projects with many variants have a dozen.
pub(crate) const FILES_MAX: usize = 50;
/// Words that mark a file, a stage or a variable as meant for developers.
pub(crate) const DEVELOPMENT: &str =
    "ci debug demo dev devel develop development e2e insecure mock reload test testing tests";
/// Words that mark a file or a stage as meant for production.
pub(crate) const PRODUCTION: &str = "prod production";
/// Words in the paths of helper images, samples, templates and texts about Dockerfiles.
pub(crate) const UNRELATED: &str =
    "base builder doc dockerignore docs example examples fixtures gitpod j2 local md template templates";

/// True if a text has one of the words in a list, in any letter case.
pub(crate) fn has_word(text: &str, list: &str) -> bool {
    text.split(|letter: char| !letter.is_ascii_alphanumeric())
        .any(|word| list.split(' ').any(|item| item.eq_ignore_ascii_case(word)))
}

/// The Dockerfiles whose paths allow that they are for production.
pub(crate) fn all<'a>(source: &Source<'a>) -> Vec<&'a str> {
    let mut paths = Vec::from_iter(source.paths.iter().map(String::as_str));
    paths.push(".docker/Dockerfile");
    paths.retain(|path| has_word(path, "dockerfile containerfile") && !has_word(path, UNRELATED));
    paths.truncate(FILES_MAX);
    paths.retain(|path| !has_word(path, DEVELOPMENT) && !stages(source, path).is_empty());
    paths
}

/// The Dockerfiles that fit equally well; empty if only the usual file counts. Fails if the flag names no file.
pub(crate) fn best<'a>(source: &Source<'a>) -> Result<Vec<&'a str>, Unknown> {
    if let Some(path) = source.dockerfile.filter(|path| !path.is_empty()) {
        let is_inside = !path.starts_with('/') && !path.contains("../");
        let found = (is_inside && source.has_anywhere(path)).then(|| vec![path]);
        return found.ok_or_else(|| {
            Unknown(format!("the project has no file {path}: give --dockerfile a path relative to its directory"))
        });
    }
    let is_needed = source.dockerfile.is_some() && !source.has(FILE);
    let is_image = matches!(source.approach, Approach::Best | Approach::Dockerfile);
    if !is_image || !source.follows(Rule::ContainerFiles) || chosen_file(source).is_some() {
        return Ok(Vec::new());
    }
    let rank = |path: &&str| {
        let (stage, is_usual) = (production_stage(source, path), *path == FILE);
        let is_fit =
            (is_usual || copies_project(source, path)) && !is_for_development(&source.building(path, stage.as_deref()));
        let is_plain = path.to_lowercase().ends_with("/dockerfile") || has_word(path, "default");
        (is_fit, has_word(path, PRODUCTION), is_usual, is_plain)
    };
    let mut paths = all(source);
    let best = paths.iter().map(rank).max();
    paths.retain(|path| best.is_some_and(|best| best == rank(path) && (is_needed || best.0)));
    Ok(paths)
}

/// The paths that a Dockerfile copies from its context, up to their first wildcard. The whole context is empty.
fn copied(source: &Source<'_>, file: &str) -> Vec<String> {
    let mut copies = read(&(source.read)(file).unwrap_or_default());
    copies.retain(|copy| has_word(&copy.name, "COPY ADD") && !copy.rest.contains("--from"));
    let words = copies.iter().flat_map(|copy| copy.rest.rsplit(' ').skip(1));
    words
        .filter_map(|word| word.trim_matches(['[', '"', ',']).split('*').next())
        .map(|path| path.trim_start_matches("./").trim_end_matches('.').into())
        .collect()
}

/// True if the path of a file in the project begins with a text.
fn has_prefix(source: &Source<'_>, prefix: &str) -> bool {
    let next = source.paths.range(prefix.to_owned()..).next();
    next.is_some_and(|path| path.starts_with(prefix))
}

/// True if a Dockerfile builds the whole project, unlike that of a proxy or of one of several applications.
fn copies_project(source: &Source<'_>, file: &str) -> bool {
    let top = file.split_inclusive('/').next().unwrap_or_default();
    let is_code = |path: &String| !path.starts_with(top) && has_prefix(source, path);
    let is_inside = |directory: &&str| file.starts_with(&format!("{directory}/"));
    !application_directories(source).iter().any(is_inside)
        && !has_word(file, "caddy nginx postgres proxy traefik")
        && context(source, file) == "."
        && copied(source, file).iter().any(is_code)
}

/// The directory to build: the project, unless the Dockerfile's own directory has more of the copied files.
pub(crate) fn context<'a>(source: &Source<'_>, file: &'a str) -> &'a str {
    let (own, _) = file.rsplit_once('/').unwrap_or_default();
    let paths = copied(source, file);
    let count = |base: &str| {
        let exists = |path: &&String| has_prefix(source, &format!("{base}{path}"));
        paths.iter().filter(exists).count()
    };
    // The directory of an application wins a tie.
    let is_application = application_directories(source).contains(own);
    let is_own = (count(&format!("{own}/")), is_application) > (count(""), false);
    if is_own { own } else { "." }
}

/// The name and the first line of each stage, and whether it has a command of its own.
pub(super) fn stages(source: &Source<'_>, file: &str) -> Vec<(String, usize, bool)> {
    let instructions = read(&(source.read)(file).unwrap_or_default());
    let stages = instructions.chunk_by(|_, next| next.name != "FROM");
    Vec::from_iter(stages.filter_map(|stage| {
        let from = stage.first().filter(|first| first.name == "FROM")?;
        let rest = from.rest.to_lowercase();
        let (_, name) = rest.split_once(" as ").unwrap_or_default();
        let starts = |step: &super::Instruction| has_word(&step.name, "CMD ENTRYPOINT");
        Some((name.to_owned(), from.line, stage.iter().any(starts)))
    }))
}

/// The stage for production, if the last stage is a tool or a variant, such as `test` or `shop-plus` after `shop`.
pub(crate) fn production_stage(source: &Source<'_>, file: &str) -> Option<String> {
    let mut stages = stages(source, file);
    let is_main = |name: &str| has_word(name, "final prod production release runner runtime");
    let (last, ..) = stages.pop_if(|(name, ..)| !name.is_empty() && !is_main(name))?;
    let is_base = |name: &str| last.starts_with(&format!("{name}-"));
    stages.retain(|(name, _, has_command)| *has_command && (is_main(name) || is_base(name)));
    stages.pop().map(|(name, ..)| name)
}
