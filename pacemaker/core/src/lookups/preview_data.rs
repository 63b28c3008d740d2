//! The services and files of production that are copied for previews.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use common::application::VersionSpec;
use common::application::image::VOLUMES;
use common::application::keep::SERVICE as KEPT;
use common::id::ServiceName;
use common::manifest::service::REDIS;

use crate::lookups::{backups, service_kinds};
use crate::records::applications::Application;
use crate::state::State;

/// The paths in each directory service, by the name of the service. An empty path is the whole directory.
pub type StoredPaths = BTreeMap<String, Vec<PathBuf>>;

/// The places at which the files with these names are stored. A name that the release does not keep has none.
pub fn stored_paths<'a>(spec: &VersionSpec, names: impl IntoIterator<Item = &'a String>) -> StoredPaths {
    let mut stored = StoredPaths::new();
    for (service, path) in names.into_iter().flat_map(|name| places_of(spec, name)) {
        stored.entry(service).or_default().push(path);
    }
    stored
}

/// The places of a kept path, a path in a volume, or a path that begins with the name of a directory service.
fn places_of(spec: &VersionSpec, name: &str) -> Vec<(String, PathBuf)> {
    let path: PathBuf = Path::new(name).components().filter(|part| *part != Component::CurDir).collect();
    if path.as_os_str().is_empty() || path.components().any(|part| part == Component::ParentDir) {
        return Vec::new();
    }

    let mut places = Vec::new();
    if spec.keep.iter().any(|kept| !kept.is_in_image() && path.starts_with(kept.path())) {
        places.push((KEPT.to_owned(), path.clone()));
    }
    for volume in spec.images().flat_map(|image| &image.volumes) {
        if let Ok(rest) = path.strip_prefix(&volume.path).or_else(|_| path.strip_prefix(&volume.name)) {
            places.push((VOLUMES.to_owned(), volume.stored_path().join(rest)));
        }
    }
    for service in spec.services.iter().filter(|service| service.is_directory()) {
        if let Ok(rest) = path.strip_prefix(service.name.as_str()) {
            places.push((service.name.to_string(), rest.to_owned()));
        }
    }
    places
}

/// The services that a copy or a template passes on. A Redis has sessions and queued jobs, which no preview should get.
pub fn cloned_services(state: &State, source: &Application) -> Vec<ServiceName> {
    let mut services = backups::copied_services(state, source);
    services.retain(|name| service_kinds::kind_by_name(state, source, name).is_none_or(|kind| kind.as_str() != REDIS));
    services
}

/// The services of production that are copied for a scrubbing: its databases, and the directories with named files.
pub fn scrubbed_services(state: &State, original: &Application, files: &BTreeSet<String>) -> Vec<ServiceName> {
    let named = original.current_version().map(|current| stored_paths(&current.spec, files)).unwrap_or_default();
    let mut services = cloned_services(state, original);
    services.retain(|name| !service_kinds::is_directory(state, original.id, name) || named.contains_key(name.as_str()));
    services
}
