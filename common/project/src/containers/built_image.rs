//! A project whose `Dockerfile` is built as an image, and the choice between that and a translation.

use std::path::Path;

use common::application::image::{Capability, absolute_path, is_disposable};
use common::application::keep::KeptPath;
use common::manifest::service::{MYSQL, POSTGRES};
use serde_json::{Value, json};

use crate::containers::compose::{self, own_services::OwnServices};
use crate::containers::docker::{self, FILE, choice};
use crate::needs::keep::is_database;
use crate::pattern::{capture, pattern};
use crate::plan::draft::{Draft, Keys, Program, WEB};
use crate::plan::rules::Rule;
use crate::platforms::{app_json, declarations};
use crate::{Approach, Source, needs};

/// The draft for the `Dockerfile` of a project, with what its other files declare and what its code needs. `kept` has
/// the paths that a translation would keep.
pub(crate) fn draft(name: &str, source: &Source<'_>, kept: &[(KeptPath, String)]) -> Draft {
    let mut draft = declared(name, source);
    needs::add(source, &mut draft);
    if source.follows(Rule::ImageVolumes) {
        add_guessed_volumes(source, kept, &mut draft);
    }
    add_volumes(&mut draft);
    draft
}

/// The same without what its code needs.
pub(crate) fn draft_as_declared(name: &str, source: &Source<'_>) -> Draft {
    let mut draft = declared(name, source);
    add_volumes(&mut draft);
    draft
}

fn declared(name: &str, source: &Source<'_>) -> Draft {
    let (mut draft, file) = (Draft::new(name), docker::built_file(source));
    let services = own_services(source, &mut draft);
    let build = build_parameter(source, &file, services.as_ref());
    let image = Keys::from([("build", build)]);
    draft.disks = own_volumes(source);
    if let Some(services) = &services {
        draft.explain(&file, "it builds the image".to_owned());
        services.add(source, &image, &mut draft);
    } else {
        draft.serve(Program::Image(image), &file);
        compose::add_databases(source, &mut draft);
    }
    if source.follows(Rule::PlatformFiles) {
        declarations::add(source, &mut draft);
        app_json::add(source, &mut draft);
        if services.is_none() && (draft.platform_file.is_none() || draft.disks.is_empty()) {
            compose::add_volumes(source, &mut draft);
        }
        add_database_directories(source, &file, &mut draft);
    }
    draft
}

/// The compose services that are the plan for the image. Another platform's file takes precedence.
pub(crate) fn own_services(source: &Source<'_>, draft: &mut Draft) -> Option<OwnServices> {
    let mut probe = Draft::new(&draft.name);
    declarations::add(source, &mut probe);
    let is_open = source.follows(Rule::ContainerFiles) && probe.platform_file.is_none();
    is_open.then(|| OwnServices::find(source, draft))?
}

/// The parameter `build`, without its defaults.
fn build_parameter(source: &Source<'_>, file: &str, services: Option<&OwnServices>) -> Value {
    let (mut context, _, arguments) = services.and_then(OwnServices::build).unwrap_or_default();
    if context.is_empty() && source.follows(Rule::ContainerFiles) {
        choice::context(source, file).clone_into(&mut context);
    }
    let inside = file.strip_prefix(&format!("{context}/"));
    let mut keys = Keys::from([("args", json!(arguments)), ("target", json!(source.stage))]);
    keys.insert("context", json!(inside.map(|_| &context)));
    keys.insert("dockerfile", json!(inside.unwrap_or(file)));
    keys.retain(|_, value| ![Value::Null, json!({}), json!(FILE), json!("")].contains(value));
    json!(keys)
}

/// Gives each image the draft's disks as volumes.
fn add_volumes(draft: &mut Draft) {
    let mut volumes = std::mem::take(&mut draft.disks);
    volumes.sort();
    volumes.dedup();
    // The cluster only searches the instances of a release that records its plan.
    if volumes.is_empty() && draft.env.contains_key(common::suggestions::RULES) {
        return draft.notice(format!("{FILE} has no VOLUME, so each deployment loses the files that the application writes, except for the SQLite databases and keys that the cluster finds"));
    } else if volumes.is_empty() {
        let others = if draft.needs.image_databases.is_empty() { "" } else { "other " };
        return draft.notice(format!(
            "{FILE} has no VOLUME, so the {others}files that the application writes are lost at each deployment"
        ));
    }
    for process in &mut draft.processes {
        if let Program::Image(keys) = &mut process.program {
            // The workers of a compose file share the files of `web`, whose volumes have these names.
            let shared = |path: &String| format!("{WEB}{}:{path}", path.replace('/', "+"));
            let is_shared = process.is_worker && draft.platform_file.is_none();
            let name = if is_shared { shared } else { String::clone };
            keys.insert("volumes", volumes.iter().map(name).collect());
        }
    }
}

/// Adds the directories of the SQLite databases that the image's variables name, such as `/data` for `/data/app.db`.
fn add_database_directories(source: &Source<'_>, file: &str, draft: &mut Draft) {
    let top = docker::working_directory(source).unwrap_or_default();
    for value in docker::environment(source).iter().filter(|value| is_database(value)) {
        let directory =
            capture(pattern!(r"^(?:sqlite[\w+]*:///|file:)?(/[\w./-]+)/[^/]+$"), value).and_then(absolute_path);
        // A directory with code would hide that of later images.
        if let Some(directory) = directory
            && pattern!(r"/(data|db|database|storage|config)$").is_match(&directory)
            && !is_disposable(&directory)
            && !Path::new(&top).starts_with(&directory)
            && !has_code(source, Path::new(&directory).strip_prefix(&top).ok())
            && !draft.disks.iter().any(|disk| Path::new(&directory).starts_with(disk))
        {
            draft.explain(file, format!("the application stores data in `{directory}`"));
            draft.disks.push(directory);
        }
    }
}

/// Adds the volumes of the running release, and those for kept paths if the project declares none.
fn add_guessed_volumes(source: &Source<'_>, kept: &[(KeptPath, String)], draft: &mut Draft) {
    let Some(existing) = source.existing else {
        return;
    };
    let has_declared = !draft.disks.is_empty();
    let kept: Vec<_> = kept.iter().filter(|(path, _)| !is_stored_elsewhere(source, path, draft)).collect();
    // A later version of the code may no longer lead to the same guess.
    draft.disks.extend(existing.volumes.iter().cloned());
    let top = docker::working_directory(source);
    for (path, reason) in kept {
        let whole = Path::new(top.as_deref().unwrap_or("/")).join(path.path());
        // A database of its own is suggested by each deployment.
        let is_kept = |other: &KeptPath| other.is_directory() && whole.starts_with(other.path());
        let running = existing.kept.as_deref().unwrap_or_default();
        let is_running = running.iter().any(|other| other.path() == whole);
        // A translation keeps declared disks under other names.
        if draft.platform_file.is_some_and(|file| reason.starts_with(file))
            || draft.disks.iter().any(|disk| whole.starts_with(disk))
            || running.iter().any(is_kept)
            || existing.has_replaced(&whole)
        {
            continue;
        }
        let may_guess = top.is_some() && (!has_declared || is_running);
        let volume = may_guess.then(|| volume_for(source, path, &whole));
        let Some(volume) = volume.flatten() else {
            if !(whole.ends_with("media") && uploads_to_volumes(source, reason, &draft.disks)) {
                draft.warn(format!("{reason} may store data in `{path}`, which no volume keeps: unless a variable moves it, it is lost at each deployment"));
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

/// True if `place` is in a file with Django's models, whose uploads all go to volumes. Such a file is only the reason for
/// `media` if there is no `MEDIA_ROOT`, and then `upload_to` is relative to the image's working directory.
fn uploads_to_volumes(source: &Source<'_>, place: &str, disks: &[String]) -> bool {
    let (file, _) = place.rsplit_once(':').unwrap_or((place, ""));
    let text = source.text(file).unwrap_or_default().replace('"', "'");
    let top = docker::working_directory(source).unwrap_or_default();
    let is_stored = |value: &str| {
        let literal = value.strip_prefix('\'').unwrap_or_default();
        let path = Path::new(&top).join(literal.split('\'').next().unwrap_or_default());
        disks.iter().any(|disk| path.starts_with(disk))
    };
    text.contains("upload_to=") && text.split("upload_to=").skip(1).all(is_stored)
}

/// True if a database server replaces a path, or if a variable has its counterpart in a volume.
fn is_stored_elsewhere(source: &Source<'_>, path: &KeptPath, draft: &Draft) -> bool {
    let is_sql = |plugin: &str| [POSTGRES, MYSQL].contains(&plugin);
    let mut services = source.existing.into_iter().flat_map(|existing| existing.services.keys());
    let has_server = services.any(|plugin| is_sql(plugin))
        || draft.databases.iter().any(|database| database.is_used && is_sql(database.plugin));
    let mut values = docker::environment(source);
    values.extend(draft.env.values().cloned());
    values.retain(|value| draft.disks.iter().any(|disk| compose::is_below(value, disk)));
    if path.is_database() {
        has_server || values.iter().any(|value| is_database(value))
    } else {
        let mut all = values.iter().chain(&draft.disks);
        all.any(|value| Path::new(value).file_name() == path.path().file_name())
    }
}

/// The volume for a path of the project, which is `whole` in the image. A database gets its directory if that has no code.
fn volume_for(source: &Source<'_>, path: &KeptPath, whole: &Path) -> Option<KeptPath> {
    let text = if path.is_directory() {
        format!("{}/", whole.display())
    } else if has_code(source, path.path().parent()) {
        whole.display().to_string()
    } else {
        format!("{}/", whole.parent()?.display())
    };
    KeptPath::in_image(&text).ok()
}

/// True if a directory of the project has other files than databases.
fn has_code(source: &Source<'_>, directory: Option<&Path>) -> bool {
    let mut names = source.paths.iter().filter_map(|file| Path::new(file).strip_prefix(directory?).ok()?.to_str());
    names.any(|name| !name.starts_with('.') && !is_database(name))
}

/// True for a new application's `Dockerfile` for production. If it is not built, the plan says why.
pub(crate) fn is_expected(source: &Source<'_>) -> bool {
    source.approach == Approach::Best && source.follows(Rule::PreferDockerfile) && !docker::is_for_development(source)
}

/// True if a new application is better off with its image than with this translation.
pub(crate) fn is_preferred(source: &Source<'_>, translation: &Draft) -> bool {
    let keeps_files = source.follows(Rule::PreferDockerfile)
        || !translation.is_translated && (translation.keep.is_empty() || !own_volumes(source).is_empty());
    source.supports(Capability::Dockerfiles)
        && keeps_files
        && !(source.follows(Rule::SkipUnfitDockerfile) && docker::is_for_development(source))
}

/// Says why a new application's `Dockerfile` for production is not built.
pub(crate) fn explain_translation(source: &Source<'_>, draft: &mut Draft) {
    if is_expected(source) {
        draft.notice(format!(
            "{} is not built as an image, because that takes a node with {}",
            docker::built_file(source),
            Capability::Dockerfiles.needs()
        ));
    }
}

fn own_volumes(source: &Source<'_>) -> Vec<String> {
    docker::volumes(&docker::built_text(source), None)
}
