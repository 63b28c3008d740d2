//! A project whose `Dockerfile` is built with `buildah`, and the choice between that and a translation.

use std::path::Path;

use common::application::image::Capability;
use common::application::keep::KeptPath;
use serde_json::json;

use crate::docker::{self, FILE};
use crate::draft::{Draft, Keys, Program};
use crate::keep::is_database;
use crate::{Approach, Source, app_json, compose, platforms};

/// The draft for the `Dockerfile` of a project, with what its other files declare. `kept` has the paths that a
/// translation would keep.
pub(crate) fn draft(name: &str, source: &Source<'_>, kept: &[(KeptPath, String)]) -> Draft {
    let mut draft = Draft::new(name);
    draft.serve(Program::Image(Keys::from([("build", json!({}))])), FILE);
    compose::add_databases(source, &mut draft);
    let mut volumes = own_volumes(source);
    if source.has_current_plan() {
        platforms::add(source, &mut draft);
        app_json::add(source, &mut draft);
        volumes.append(&mut draft.disks);
    }
    if source.has_current_plan() {
        add_guessed_volumes(source, kept, &mut volumes, &mut draft);
    }
    volumes.sort();
    volumes.dedup();
    if volumes.is_empty() {
        draft.notice(format!("{FILE} has no VOLUME, so the files that the application writes are lost at each deployment"));
        return draft;
    }
    for process in &mut draft.processes {
        if let Program::Image(keys) = &mut process.program {
            keys.insert("volumes", volumes.clone().into());
        }
    }
    draft
}

/// Adds the volumes of the running release, and those for kept paths if the project declares none.
fn add_guessed_volumes(
    source: &Source<'_>,
    kept: &[(KeptPath, String)],
    volumes: &mut Vec<String>,
    draft: &mut Draft,
) {
    let has_declared = !volumes.is_empty();
    // A later version of the code may no longer lead to the same guess.
    volumes.extend(
        source
            .existing
            .into_iter()
            .flat_map(|existing| existing.volumes.clone()),
    );
    let top = docker::working_directory(source).unwrap_or_default();
    let platform_file = draft.platform_file;
    let is_declared = |reason: &str| platform_file.is_some_and(|file| reason.starts_with(file));
    // A translation keeps declared disks under other names.
    for (path, reason) in kept.iter().filter(|(_, reason)| !is_declared(reason)) {
        let whole = Path::new("/").join(&top).join(path.path());
        if volumes.iter().any(|volume| whole.starts_with(volume)) {
            continue;
        }
        match volume_for(source, path) {
            Some(volume) if !has_declared => {
                draft.guess(reason, &format!("the application stores data in `{volume}`"));
                volumes.push(volume);
            }
            Some(_) | None => draft.warn(format!("{reason} may store data in `{path}`, which no volume keeps: unless a variable moves it, it is lost at each deployment")),
        }
    }
}

/// True for a new application's `Dockerfile` for production. If it is not built, the plan says why.
pub(crate) fn is_expected(source: &Source<'_>) -> bool {
    source.approach == Approach::Best
        && source.has_current_plan()
        && !docker::is_for_development(source)
}

/// True if a new application is better off with its image than with this translation.
pub(crate) fn is_preferred(source: &Source<'_>, translation: &Draft) -> bool {
    let keeps_files = if source.has_current_plan() {
        lost_path(source, translation).is_none()
    } else {
        !translation.is_translated
            && (translation.keep.is_empty() || !own_volumes(source).is_empty())
    };
    source.supports(Capability::Buildah)
        && keeps_files
        && !(source.is_planned() && docker::is_for_development(source))
}

/// Says why a new application's `Dockerfile` for production is not built.
pub(crate) fn explain_translation(source: &Source<'_>, draft: &mut Draft) {
    if !is_expected(source) {
        return;
    }
    let reason = match lost_path(source, draft) {
        Some(path) if source.supports(Capability::Buildah) => {
            format!("an image cannot keep `{path}` without the code next to it")
        }
        Some(_) | None => format!("that takes a node with {}", Capability::Buildah.needs()),
    };
    draft.notice(format!("{FILE} is not built as an image, because {reason}"));
}

/// A path that a translation keeps, and an image would lose.
fn lost_path<'a>(source: &Source<'_>, translation: &'a Draft) -> Option<&'a KeptPath> {
    if !own_volumes(source).is_empty() || !translation.disks.is_empty() {
        return None;
    }
    let mut paths = translation.keep.iter().map(|(path, _)| path);
    paths.find(|path| volume_for(source, path).is_none())
}

fn own_volumes(source: &Source<'_>) -> Vec<String> {
    docker::volumes(&source.text(FILE).unwrap_or_default(), None)
}

/// The volume for a path of the project. A file needs a directory without code, because a volume hides later images.
fn volume_for(source: &Source<'_>, path: &KeptPath) -> Option<String> {
    let directory = if path.is_directory() {
        path.path()
    } else {
        path.path().parent()?
    };
    let directory = directory
        .to_str()
        .filter(|directory| !directory.is_empty())?;
    let prefix = format!("{directory}/");
    let mut names = source
        .paths
        .iter()
        .filter_map(|file| file.strip_prefix(&prefix));
    let has_code =
        !path.is_directory() && names.any(|name| !name.starts_with('.') && !is_database(name));
    let top = docker::working_directory(source)?;
    (!has_code).then(|| format!("{}/{directory}", top.trim_end_matches('/')))
}
