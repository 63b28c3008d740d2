//! The directories that a compose file keeps for the project's own image, when only that image or its translation runs.

use std::path::Path;

use common::application::image::{absolute_path, is_disposable};
use common::application::keep::KeptPath;
use common::pattern::pattern;

use super::file::ComposeFile;
use super::is_image_of;
use super::mounts::MountEntry;
use super::service::Service;
use crate::draft::Draft;
use crate::evidence::dockerfile;
use crate::source::Source;

/// A directory that a compose file keeps for the project's image.
pub(crate) struct DataVolume {
    /// The path in the container.
    pub(crate) path: String,
    /// The place of its service.
    pub(crate) reason: String,
    /// The service's variables that point into it.
    pub(crate) variables: Vec<(String, String)>,
}

/// Adds the data directories of the service that runs the project's image, and the variables that point into them.
pub(crate) fn add_volumes(source: &Source<'_>, draft: &mut Draft) {
    let Some(Ok(file)) = ComposeFile::read_usual(&draft.name, source) else {
        return;
    };
    let Some(service) = own_service(&file, &draft.name) else {
        return;
    };

    for path in add_mounts(source, &file, service, draft) {
        for (name, value) in variables_below(service, &path) {
            draft.env.entry(name).or_insert(value);
        }
    }
}

/// The data directories of a service.
pub(super) fn volumes_of(source: &Source<'_>, file: &ComposeFile, service: &Service) -> Vec<DataVolume> {
    file.mounts(service)
        .iter()
        .filter_map(|mount| data_directory(source, mount))
        .map(|path| DataVolume { variables: variables_below(service, &path), reason: service.cause.clone(), path })
        .collect()
}

/// The data directories that the project's Dockerfile declares.
pub(crate) fn dockerfile_volumes(source: &Source<'_>) -> Vec<DataVolume> {
    let environment = dockerfile::named_environment(source);
    let code_prefix = format!("{}/", dockerfile::working_directory(source).unwrap_or_default());
    let has_code = |path: &str| path.strip_prefix(&code_prefix).is_some_and(|inside| has_project_files(source, inside));

    let mut paths = dockerfile::volumes(&dockerfile::built_text(source), None);
    paths.retain(|path| may_have_data(source, path) && !has_code(path));
    paths
        .into_iter()
        .map(|path| {
            // A variable must not lead away from files that the Dockerfile has put there.
            let is_empty = !dockerfile::copies_into(source, &path);
            let variables =
                environment.iter().filter(|(_, value)| is_empty && is_below(value, &path)).cloned().collect();
            DataVolume { variables, reason: dockerfile::built_file(source), path }
        })
        .collect()
}

/// The service that runs the image of the application `name`.
pub(super) fn own_service<'a>(file: &'a ComposeFile, name: &str) -> Option<&'a Service> {
    let is_own = |service: &&Service| {
        let is_built = service.is_built() && file.other_directory(service).is_none();
        is_built || is_image_of(&file.image(service), name)
    };
    file.services.iter().filter(is_own).min_by_key(|service| !service.has_ports())
}

/// The plain variables of a service that point into a directory.
fn variables_below(service: &Service, directory: &str) -> Vec<(String, String)> {
    service
        .pairs(&["environment"])
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .filter(|(_, value)| !value.contains('$') && is_below(value, directory))
        .collect()
}

/// Adds the data directories of a service, and returns them.
pub(super) fn add_mounts(source: &Source<'_>, file: &ComposeFile, service: &Service, draft: &mut Draft) -> Vec<String> {
    let reason = &service.cause;
    let mut paths = Vec::new();
    for path in file.mounts(service).iter().filter_map(|mount| data_directory(source, mount)) {
        if let Some(kept) = kept_path_below(source, &path) {
            draft.warn(format!(
                "{reason}: `{path}` does not become a volume, because that would hide the data in `{}`",
                kept.display()
            ));
            continue;
        }

        draft.explain(reason, format!("the application stores data in `{path}`"));
        draft.disks.push(path.clone());
        paths.push(path);
    }
    paths
}

/// A path that the application already keeps inside a directory that is not a volume yet.
fn kept_path_below<'a>(source: &Source<'a>, directory: &str) -> Option<&'a Path> {
    let existing = source.existing;
    if existing.volumes.contains(directory) {
        return None;
    }

    let mut kept_paths = existing.kept.iter().flatten().map(KeptPath::path);
    kept_paths.find(|path| path.starts_with(directory) && *path != Path::new(directory))
}

/// True for a path or the URL of a file in a directory.
pub(crate) fn is_below(value: &str, directory: &str) -> bool {
    Path::new(&*pattern!(r"^(sqlite[\w+]*|file):/*/").replace(value, "/")).starts_with(directory)
}

/// The path of a mount in the container, unless it is for code, configuration or the machine's own files.
fn data_directory(source: &Source<'_>, mount: &MountEntry<'_>) -> Option<String> {
    if !mount.has_source || mount.is_read_only {
        return None;
    }

    let from = mount.source.as_str();
    let local = mount.layer.path(from).unwrap_or_default();
    let project_or_system = pattern!(r"^(\.{1,2}/?|/)$|^/(etc|dev|proc|sys|run|var/run)/");
    if project_or_system.is_match(from) || has_project_files(source, &local) {
        return None;
    }

    absolute_path(&mount.target).filter(|path| may_have_data(source, path))
}

/// True if a directory of the project has other files than placeholders.
fn has_project_files(source: &Source<'_>, directory: &str) -> bool {
    let prefix = format!("{directory}/");
    let is_project_file =
        |path: &String| path.strip_prefix(&prefix).is_some_and(|name| !pattern!(r"(^|/)\.\w+$").is_match(name));

    // The few tracked files of an ignored directory are its first contents, such as an empty database.
    !source.ignores_directory(directory) && source.paths.iter().any(is_project_file)
}

/// False for a path in the container that is for code, packages or logs.
fn may_have_data(source: &Source<'_>, path: &str) -> bool {
    let not_for_data = pattern!(
        r"\w\.\w+$|/\.env$|node_modules|venv|static[\w-]*/?$|/(bundle|gems|vendor|deps|_?build|dist|target|\.\w+)/?$|/logs?/?$|[$]"
    );
    let is_working_directory = dockerfile::working_directory(source).as_deref() == Some(path);

    !not_for_data.is_match(path) && !is_disposable(path) && !is_working_directory
}
