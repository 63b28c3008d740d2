//! Shows the copies of services and of the cluster's state: where they are, and how old.
//!
//! The copies of a service come from `pacemaker_core::lookups::copies`.

use common::api::backups::{BackupReason, BackupWarning};
use common::api::data_copies::{CopyKind, DataCopy};
use common::api::services::{BackupView, EarlierFiles};
use common::id::ServiceName;
use pacemaker_core::State;
use pacemaker_core::data::moves;
use pacemaker_core::lookups::copies::{self, copy};
use pacemaker_core::lookups::data_owners;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::{Backup, Backups};

/// The copies of the cluster's state: the live state, and the newest backup that has passed its check.
pub(crate) fn copies_of_cluster(state: &State) -> Vec<DataCopy> {
    let intact = state.cluster_backups().all().rfind(|backup| backup.missing == 0 && backup.fault.is_none());
    let backup = intact.map(|backup| DataCopy {
        at: Some(backup.at),
        ..copy(CopyKind::Backup, "in the bucket".to_owned(), Vec::new())
    });
    [copies::on_pacemakers(state, CopyKind::Live)].into_iter().chain(backup).collect()
}

/// The backups of a service with their locations, in order of preference. Backups on a lost machine are left out.
pub(crate) fn backup_views(state: &State, application: &Application, service: &ServiceName) -> Vec<BackupView> {
    let mut backups = Vec::from_iter(application.backups.get(service).into_iter().flat_map(Backups::by_preference));
    // The first backup is the one that a restore without a number takes.
    if let Some(position) = backups.iter().position(|backup| backup.may_be_latest()) {
        let latest = backups.remove(position);
        backups.insert(0, latest);
    }

    backups
        .into_iter()
        .filter_map(|backup| {
            let location = if backup.is_stored() {
                copies::stored_copy(state, CopyKind::Backup, std::slice::from_ref(backup)).location
            } else if let Some(node) = backup.left_on {
                format!("on node {node}, which is away")
            } else if data_owners::lost_directory(state, application, service).is_some() {
                return None;
            } else if let Some((node, _)) = moves::node_of_data(state, application.id, service) {
                format!("on node {node}")
            } else {
                "on its server".to_owned()
            };
            let mut view = BackupView { location: Some(location), ..backup.view() };
            view.warnings.extend(missing_from_bucket(state, backup).map(BackupWarning::new));
            Some(view)
        })
        .collect()
}

/// The warning about a backup that a change has waited for, while the cluster has a bucket that lacks this backup.
pub(crate) fn missing_from_bucket(state: &State, backup: &Backup) -> Option<String> {
    let is_for_change = matches!(backup.occasion, Some(BackupReason::Import | BackupReason::Release));
    if !is_for_change || state.buckets().current.is_none() {
        return None;
    }

    let stored = copies::stored_copy(state, CopyKind::Backup, std::slice::from_ref(backup));
    (!stored.nodes.is_empty()).then(|| {
        format!(
            "it is only stored {}, and can be restored from there; the next backup of the cluster copies it to the \
             bucket",
            stored.location
        )
    })
}

/// The files that a managed server had before takeovers.
pub(crate) fn earlier_files(state: &State, server: &Application) -> Vec<EarlierFiles> {
    server
        .backups
        .iter()
        .flat_map(|(directory, backups)| {
            backup_views(state, server, directory).into_iter().map(move |backup| {
                let name = state.application_argument(server.id);
                let number = backup.number;
                let is_here = backups.kept.iter().any(|kept| kept.number == number && kept.left_on.is_none());
                let command = is_here.then(|| format!("pm service restore {name} {directory} --backup {number}"));
                EarlierFiles { backup, command }
            })
        })
        .collect()
}
