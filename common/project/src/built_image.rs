//! A project whose `Dockerfile` is built as an image, and the choice between that image and a translation.

pub(crate) mod divio;

use std::path::Path;

use common::application::image::{Capability, absolute_path, is_disposable};
use common::application::keep::KeptPath;
use common::manifest::service::{MYSQL, POSTGRES};
use common::pattern::{capture, pattern};
use serde_json::{Value, json};

use crate::containers::compose;
use crate::containers::compose::own_services::{OwnBuild, OwnServices};
use crate::draft::{DISK_DIRECTORY, Draft, Keys, Program, WEB};
use crate::evidence::dockerfile::{self, FILE, choice};
use crate::needs::keep::is_database;
use crate::needs::{self, memory_database};
use crate::platforms::{app_json, declarations};
use crate::source::{Approach, Source};

/// The directory in which most images store their data.
const USUAL_DIRECTORY: &str = "/data";

/// The draft for the `Dockerfile` of a project, with what its other files declare and what its code needs.
/// `kept_paths` has the paths that a translation would keep, each with its reason.
pub(crate) fn draft(name: &str, source: &Source<'_>, kept_paths: &[(KeptPath, String)]) -> Draft {
    let mut draft = declared_draft(name, source);
    needs::add(source, &mut draft);
    add_guessed_volumes(source, kept_paths, &mut draft);
    add_volumes(&mut draft);
    draft
}

/// Like [`draft`], but only with what the project's files declare, not with what its code needs.
fn draft_as_declared(name: &str, source: &Source<'_>) -> Draft {
    let mut draft = declared_draft(name, source);
    // The same files may no longer give a volume that has data.
    draft.disks.extend(source.existing.volumes.iter().cloned());
    add_volumes(&mut draft);
    draft
}

fn declared_draft(name: &str, source: &Source<'_>) -> Draft {
    let mut draft = Draft::new(name);
    let file = dockerfile::built_file(source);
    let services = own_services(source, &mut draft);
    let build = build_parameter(source, &file, services.as_ref());
    let image = Keys::from([("build", build)]);
    draft.disks = dockerfile::volumes(&dockerfile::built_text(source), None);

    if let Some(services) = &services {
        draft.explain(&file, "it builds the image".to_owned());
        services.add(source, &image, &mut draft);
    } else {
        draft.serve(Program::Image(image), &file);
        compose::add_databases(source, &mut draft);
    }

    declarations::add(source, &mut draft);
    app_json::add(source, &mut draft);
    let may_use_compose_volumes = draft.platform_file.is_none() || draft.disks.is_empty();
    if services.is_none() && may_use_compose_volumes {
        compose::add_volumes(source, &mut draft);
    }
    add_database_directories(source, &file, &mut draft);
    add_usual_directory(source, &file, &mut draft);

    draft
}

/// The compose services that are the plan for the image. Another platform's file takes precedence.
pub(crate) fn own_services(source: &Source<'_>, draft: &mut Draft) -> Option<OwnServices> {
    let mut probe = Draft::new(&draft.name);
    declarations::add(source, &mut probe);
    if probe.platform_file.is_some() {
        return None;
    }

    OwnServices::find(source, draft)
}

/// The parameter `build`, without its defaults.
fn build_parameter(source: &Source<'_>, file: &str, services: Option<&OwnServices>) -> Value {
    let OwnBuild { mut context, arguments, .. } = services.and_then(OwnServices::build).unwrap_or_default();
    if context.is_empty() {
        choice::context(source, file).clone_into(&mut context);
    }

    let file_in_context = file.strip_prefix(&format!("{context}/"));
    let used_context = file_in_context.is_some().then_some(&context);
    let mut keys = Keys::from([("args", json!(arguments)), ("target", json!(source.stage))]);
    keys.insert("context", json!(used_context));
    keys.insert("dockerfile", json!(file_in_context.unwrap_or(file)));
    keys.retain(|_, value| ![Value::Null, json!({}), json!(FILE), json!("")].contains(value));
    json!(keys)
}

/// Gives each image the draft's disks as volumes.
fn add_volumes(draft: &mut Draft) {
    let mut volumes = std::mem::take(&mut draft.disks);
    volumes.sort();
    volumes.dedup();

    if volumes.is_empty() {
        return draft.notice(format!(
            "{FILE} has no VOLUME, so only the databases, keys, settings and uploads that the cluster recognizes are \
             kept: `pm status` lists other files that the application writes"
        ));
    }

    for process in &mut draft.processes {
        if let Program::Image(keys) = &mut process.program {
            // The workers of a compose file share the files of `web`, whose volumes have these names.
            let shared_name = |path: &String| format!("{WEB}{}:{path}", path.replace('/', "+"));
            let is_shared = process.is_worker && draft.platform_file.is_none();
            let volume_name = if is_shared { shared_name } else { String::clone };
            keys.insert("volumes", volumes.iter().map(volume_name).collect());
        }
    }
}

/// Adds the directories of the SQLite databases that the image's variables name, such as `/data` for `/data/app.db`.
fn add_database_directories(source: &Source<'_>, file: &str, draft: &mut Draft) {
    let working_directory = dockerfile::working_directory(source).unwrap_or_default();
    for value in dockerfile::environment(source).iter().filter(|value| is_database(value)) {
        let directory =
            capture(pattern!(r"^(?:sqlite[\w+]*:///|file:)?(/[\w./-]+)/[^/]+$"), value).and_then(absolute_path);
        // A volume on a directory with code would hide the code of later images.
        if let Some(directory) = directory
            && pattern!(r"/(data|db|database|storage|config)$").is_match(&directory)
            && !is_disposable(&directory)
            && !Path::new(&working_directory).starts_with(&directory)
            && !has_code(source, Path::new(&directory).strip_prefix(&working_directory).ok())
            && !draft.disks.iter().any(|disk| Path::new(&directory).starts_with(disk))
        {
            draft.explain(file, format!("the application stores data in `{directory}`"));
            draft.disks.push(directory);
        }
    }
}

/// Adds `/data` if the image's variables point there, and its code is elsewhere.
fn add_usual_directory(source: &Source<'_>, file: &str, draft: &mut Draft) {
    let is_used = dockerfile::environment(source).iter().any(|value| compose::is_below(value, USUAL_DIRECTORY));
    let has_code = dockerfile::copies_into(source, USUAL_DIRECTORY)
        || dockerfile::working_directory(source).is_some_and(|path| compose::is_below(&path, USUAL_DIRECTORY));
    let mut kept_paths = source.existing.kept.iter().flatten().map(KeptPath::path);
    let is_partly_kept = draft.disks.iter().any(|disk| compose::is_below(disk, USUAL_DIRECTORY))
        || kept_paths.any(|path| path.starts_with(USUAL_DIRECTORY) && path != Path::new(USUAL_DIRECTORY));

    if is_used && !has_code && !is_partly_kept {
        draft.guess_volume(USUAL_DIRECTORY, file);
    }
}

/// Adds the volumes of the running release, and volumes for kept paths if the project declares none.
fn add_guessed_volumes(source: &Source<'_>, kept_paths: &[(KeptPath, String)], draft: &mut Draft) {
    let existing = source.existing;
    let has_declared = draft.disks.iter().any(|disk| !draft.needs.guessed_paths.contains(disk));
    let kept_paths: Vec<_> = kept_paths
        .iter()
        .filter(|(path, _)| !is_only_in_translation(path) && !is_stored_elsewhere(source, path, draft))
        .collect();
    // A later version of the code may no longer produce the same guess.
    draft.disks.extend(existing.volumes.iter().cloned());

    let working_directory = dockerfile::working_directory(source);
    let compose_volumes = compose::data_volumes(&draft.name, source);
    for (path, reason) in kept_paths {
        let image_path = Path::new(working_directory.as_deref().unwrap_or("/")).join(path.path());
        // A database of its own is suggested by each deployment.
        let contains_path =
            |running_path: &KeptPath| running_path.is_directory() && image_path.starts_with(running_path.path());
        let running_paths = existing.kept.as_deref().unwrap_or_default();
        let is_running = running_paths.iter().any(|running_path| running_path.path() == image_path);
        // A translation keeps declared disks under other names.
        if draft.platform_file.is_some_and(|file| reason.starts_with(file))
            || compose_volumes.iter().any(|volume| volume.reason == *reason)
            || draft.disks.iter().any(|disk| image_path.starts_with(disk))
            || running_paths.iter().any(contains_path)
            || existing.has_replaced(&image_path)
        {
            continue;
        }

        let may_guess = working_directory.is_some() && (!has_declared || is_running);
        let volume = if may_guess { volume_for(source, path, &image_path) } else { None };
        let Some(volume) = volume else {
            if !(image_path.ends_with("media") && uploads_to_volumes(source, reason, &draft.disks)) {
                draft.warn(format!(
                    "{reason} may store data in `{path}`, which is in no volume, and so in no backup until the \
                     cluster finds files there: unless a variable moves it, add it with `pm keep APP PATH`"
                ));
            }
            continue;
        };

        let name = volume.path().display().to_string();
        draft.guess(reason, &format!("the application stores data in `{name}`"));
        draft.needs.guessed_paths.insert(name.clone());
        if volume.is_database() {
            draft.needs.image_databases.push(volume);
        } else {
            draft.disks.push(name);
        }
    }
}

/// True if `place` is in a file with Django's models, whose uploads all go to volumes. Such a file is only the reason
/// for `media` if there is no `MEDIA_ROOT`, and then `upload_to` is relative to the image's working directory.
fn uploads_to_volumes(source: &Source<'_>, place: &str, disks: &[String]) -> bool {
    let (file, _) = place.rsplit_once(':').unwrap_or((place, ""));
    let text = source.text(file).unwrap_or_default().replace('"', "'");
    let working_directory = dockerfile::working_directory(source).unwrap_or_default();
    let is_stored = |value: &str| {
        let literal = value.strip_prefix('\'').unwrap_or_default();
        let path = Path::new(&working_directory).join(literal.split('\'').next().unwrap_or_default());
        disks.iter().any(|disk| path.starts_with(disk))
    };
    text.contains("upload_to=") && text.split("upload_to=").skip(1).all(is_stored)
}

/// True for a directory that the plan itself makes up when it does not use the image.
fn is_only_in_translation(path: &KeptPath) -> bool {
    [DISK_DIRECTORY, memory_database::DIRECTORY].iter().any(|directory| path.path().starts_with(directory))
}

/// True if a database server replaces a path, or if a variable has its counterpart in a volume.
fn is_stored_elsewhere(source: &Source<'_>, path: &KeptPath, draft: &Draft) -> bool {
    let is_sql = |plugin: &str| [POSTGRES, MYSQL].contains(&plugin);
    let has_server = source.existing.services.keys().any(|plugin| is_sql(plugin))
        || draft.databases.iter().any(|database| database.is_used && is_sql(database.plugin));

    let mut values_in_volumes = dockerfile::environment(source);
    values_in_volumes.extend(draft.env.values().cloned());
    values_in_volumes.retain(|value| draft.disks.iter().any(|disk| compose::is_below(value, disk)));

    if path.is_database() {
        has_server || values_in_volumes.iter().any(|value| is_database(value))
    } else {
        values_in_volumes
            .iter()
            .chain(&draft.disks)
            .any(|value| Path::new(value).file_name() == path.path().file_name())
    }
}

/// The volume for a path of the project, which is at `image_path` in the image. A database gets its whole directory if
/// that directory has no code.
fn volume_for(source: &Source<'_>, path: &KeptPath, image_path: &Path) -> Option<KeptPath> {
    let text = if path.is_directory() {
        format!("{}/", image_path.display())
    } else if has_code(source, path.path().parent()) {
        image_path.display().to_string()
    } else {
        format!("{}/", image_path.parent()?.display())
    };
    KeptPath::in_image(&text).ok()
}

/// True if a directory of the project has other files than databases.
fn has_code(source: &Source<'_>, directory: Option<&Path>) -> bool {
    source
        .paths
        .iter()
        .filter_map(|file| Path::new(file).strip_prefix(directory?).ok()?.to_str())
        .any(|name| !name.starts_with('.') && !is_database(name))
}

/// True for a new application's `Dockerfile` for production. If it is not built, the plan says why.
pub(crate) fn is_expected(source: &Source<'_>) -> bool {
    source.approach == Approach::Best && !dockerfile::is_for_development(source)
}

/// True if a new application is better off with its image than with a translation.
pub(crate) fn is_preferred(source: &Source<'_>) -> bool {
    source.supports(Capability::Dockerfiles) && !dockerfile::is_for_development(source)
}

/// Says why a new application's `Dockerfile` for production is not built.
pub(crate) fn explain_translation(source: &Source<'_>, draft: &mut Draft) {
    if is_expected(source) {
        draft.notice(format!(
            "{} is not built as an image, because that takes a node with {}",
            dockerfile::built_file(source),
            Capability::Dockerfiles.needs()
        ));
    }
}
