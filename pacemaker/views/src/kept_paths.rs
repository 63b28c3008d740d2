//! Kept paths (`application.keep`, `pm keep`): what hearts are told to keep, and the new paths that they report.

pub mod set_aside;
pub mod written;

use std::collections::BTreeSet;

use common::application::image::VOLUMES;
use common::application::keep::{self, AssignedKeep, Inheritance, KeptPath};
use common::id::{ApplicationId, JobId};
use pacemaker_core::command::KeepPaths;
use pacemaker_core::instances::desired::is_silent;
use pacemaker_core::lookups::kept_paths;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::updates::UpdateStage;
use pacemaker_core::{State, services};

/// The kept paths of a version's processes.
pub(crate) fn assigned_keep(application: &Application, version: &Version) -> Option<AssignedKeep> {
    let all_paths = &version.spec.keep;
    // Hearts get the paths of images as volumes.
    let paths: Vec<KeptPath> = all_paths.iter().filter(|path| !path.is_in_image()).cloned().collect();
    let store = if paths.is_empty() { VOLUMES } else { keep::SERVICE };
    let service = version.directories().find(|service| service.name.as_str() == store)?;

    let inheritance = inheritance(application, version);
    if all_paths.is_empty() && inheritance.is_none() {
        return None;
    }

    let (volumes, carried): (Vec<_>, Vec<_>) = application
        .carry_over
        .paths
        .iter()
        .filter(|path| path.is_in(all_paths))
        .cloned()
        .partition(KeptPath::is_in_image);
    Some(AssignedKeep {
        directory: services::directory_of(application, &service.name),
        paths,
        carried,
        carried_volumes: volumes.iter().map(|volume| volume.path().display().to_string()).collect(),
        writers: application.carry_over.writers.clone(),
        preferred: application.carry_over.preferred.map(|(_, instance)| instance),
        inheritance,
    })
}

/// The kept directories that the volumes of `version` start with, while an update to that version is in progress.
fn inheritance(application: &Application, version: &Version) -> Option<Inheritance> {
    let update = application.update.filter(|update| update.version == version.number)?;
    let has_stopped = update.stage >= UpdateStage::Migrating;
    if !has_stopped {
        return None;
    }

    let current = application.current_version()?;
    let paths = version.spec.inherited_paths(&current.spec.keep);
    let service = current.directories().find(|service| service.name.as_str() == keep::SERVICE)?;
    (!paths.is_empty()).then(|| Inheritance { directory: services::directory_of(application, &service.name), paths })
}

/// The command that keeps the databases that the current instances have created, and the paths that they use
/// instead of the `guessed` paths. None if there is nothing to keep.
pub fn created_paths(
    state: &State,
    id: ApplicationId,
    guessed: &BTreeSet<String>,
    reports: &NodeReports,
) -> Option<KeepPaths> {
    let version = state.current_version_of(id)?;

    let mut found_paths = BTreeSet::new();
    let mut instead_of = Vec::new();
    let mut node = None;
    for instance in state.instances_of(version) {
        if let Some(usage) = reports.usage_of(instance.id, instance.node) {
            found_paths.extend(usage.new_databases.iter().cloned());
            let misplaced =
                usage.misplaced.iter().filter(|(kept_path, _)| guessed.contains(kept_path.trim_end_matches('/')));
            for (kept_path, actual) in misplaced {
                found_paths.insert(actual.clone());
                // A directory may be empty only because nothing has been uploaded yet.
                let unused = version.spec.parse_kept_path(kept_path).ok().filter(KeptPath::is_database);
                instead_of.extend(unused.filter(|path| !instead_of.contains(path)));
            }
        }
        if node.is_none() && !found_paths.is_empty() {
            node = Some(instance.node);
        }
    }

    let paths = version.spec.unkept_among(&found_paths);
    (!paths.is_empty()).then_some(KeepPaths { application: id, paths, remove: false, node, from: None, instead_of })
}

/// True if every node of an application's current instances has reported to this leader, or is silent.
pub fn has_reports_of(state: &State, id: ApplicationId, reports: &NodeReports) -> bool {
    let Some(version) = state.current_version_of(id) else { return true };
    state
        .instances_of(version)
        .all(|instance| reports.hearts.contains_key(&instance.node) || is_silent(state, instance))
}

/// The jobs that wait for a [search](pacemaker_core::lookups::kept_paths::due_search).
pub fn due_searches(state: &State) -> impl Iterator<Item = JobId> {
    state
        .applications()
        .values()
        .filter_map(|application| application.job)
        .filter(|job| kept_paths::due_search(state, *job).is_some())
}
