//! The copies of services, of data that was set aside, and of the cluster's state: where they are, and how old.
//!
//! Every view and every recovery asks [`copies_of`]. `pacemaker_views::data::risks` turns the answer into advice.

use std::cmp::Reverse;

use common::api::backups::BackupReason;
use common::api::data_copies::{CopyKind, DataCopy};
use common::id::{ApplicationId, NodeId, ServiceName};
use common::manifest::service::{ATTACHED, BUCKET, PARAMETERS, PROGRAM, server};
use common::node::Role;

use crate::lookups::data_owners;
use crate::lookups::service_kinds::check_service;
use crate::records::applications::Application;
use crate::records::backups::{Backup, BackupLocation, Backups};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::records::replication::Replication;
use crate::replay::ReplayRule;
use crate::state::State;

/// The current copies, and then the copies that can be restored, newest first. A copy that failed its test is last.
pub fn copies_of(state: &State, application: &Application, service: &ServiceName) -> Vec<DataCopy> {
    if check_backed_up(state, application, service).is_err() {
        return Vec::new();
    }

    let mut copies = current_copies(state, application, service);
    let Some(backups) = application.backups.get(service) else {
        return copies;
    };

    // Uploads, recoveries of an earlier time and replaced data are not what the service had last.
    let restorable = backups.kept.iter().rev().filter(|backup| match backup.occasion {
        None => backup.expires.is_none(),
        Some(BackupReason::Import | BackupReason::Clone | BackupReason::Deletion | BackupReason::Release) => true,
        Some(BackupReason::Upload | BackupReason::Recovery) => false,
    });
    copies.extend(restorable.map(|backup| {
        let has_failed = backups.failed_test().is_some_and(|test| test.backup == backup.number);
        let is_tested = has_failed || backups.last_good() == Some(backup.number);
        DataCopy {
            backup: Some(backup.number),
            is_proven: is_tested.then_some(!has_failed),
            ..stored_copy(state, CopyKind::Backup, std::slice::from_ref(backup))
        }
    }));
    let archive = &backups.archive;
    let intact_files = archive.usable_chains().next().map(|chain| archive.intact_files(chain));
    copies.extend(intact_files.map(|files| DataCopy {
        is_proven: archive.tested.as_ref().map(|test| test.failure.is_none()),
        ..stored_copy(state, CopyKind::Archive, files)
    }));

    copies.sort_by_key(|copy| (copy.is_proven == Some(false), copy.at.map(Reverse)));
    copies
}

/// The source of a restore without a number: the last backup of a live service, or the best copy of lost data.
pub(crate) fn default_source(
    state: &State,
    application: &Application,
    service: &ServiceName,
) -> Result<Backup, Rejection> {
    let has_lost_directory =
        state.follows(ReplayRule::DataJobs) && data_owners::lost_directory(state, application, service).is_some();
    let is_lost = has_lost_directory || is_dropped(state, application.id, service);
    let best =
        if is_lost { copies_of(state, application, service).into_iter().find(DataCopy::is_stored) } else { None };

    match best {
        Some(DataCopy { kind: CopyKind::Archive, at: Some(at), .. }) => {
            Ok(Backup::unlisted(at, BackupLocation::Archive))
        }
        best => backup(state, application.id, service, best.and_then(|copy| copy.backup)),
    }
}

fn current_copies(state: &State, application: &Application, service: &ServiceName) -> Vec<DataCopy> {
    let Ok((owner, _)) = data_owners::owner_of_files(state, application, service) else {
        return vec![copy(CopyKind::Live, "outside the cluster".to_owned(), Vec::new())];
    };

    let on_node = |kind, node: NodeId| copy(kind, format!("on node {node}"), vec![node]);
    let mut copies = Vec::new();

    // The empty directory that waits for a restore is not a copy.
    if data_owners::lost_directory(state, application, service).is_none() {
        let standby = owner.wanted_standby().and_then(Replication::successor).filter(|node| !state.is_silent(*node));
        copies.extend(owner.data_node.map(|node| on_node(CopyKind::Live, node)));
        copies.extend(standby.map(|node| on_node(CopyKind::Standby, node)));
    }
    if let Some((files, at)) = owner.file_standby.complete
        && !state.is_silent(files.node)
    {
        copies.push(DataCopy { at: Some(at), ..on_node(CopyKind::Standby, files.node) });
    }

    copies
}

/// Describes a copy that the pacemakers store.
pub fn on_pacemakers(state: &State, kind: CopyKind) -> DataCopy {
    let nodes: Vec<NodeId> = state.nodes_with_role(Role::Pacemaker).map(|node| node.node.id).collect();
    let location = match nodes[..] {
        [node] => format!("on node {node}"),
        _ => "on the pacemakers".to_owned(),
    };
    copy(kind, location, nodes)
}

/// A copy that needs all these files. The cluster's backup includes the files that pacemakers kept when it was
/// made.
pub fn stored_copy(state: &State, kind: CopyKind, files: &[Backup]) -> DataCopy {
    let cluster_backup =
        state.cluster_backups.kept.last().filter(|backup| backup.missing == 0 && backup.fault.is_none());
    let is_in_bucket = |file: &Backup| {
        file.place != BackupLocation::Pacemakers
            || cluster_backup.is_some_and(|cluster_backup| file.at <= cluster_backup.at)
    };

    let located = if files.iter().all(is_in_bucket) {
        copy(kind, "in the bucket".to_owned(), Vec::new())
    } else {
        on_pacemakers(state, kind)
    };
    DataCopy { at: files.last().map(Backup::data_time), ..located }
}

/// Describes a copy by its location only, without a backup, a time or a test result.
pub const fn copy(kind: CopyKind, location: String, nodes: Vec<NodeId>) -> DataCopy {
    DataCopy { kind, backup: None, at: None, location, nodes, is_proven: None }
}

/// The backups of a service.
pub fn backups_of<'a>(state: &'a State, application: ApplicationId, service: &ServiceName) -> Option<&'a Backups> {
    state.applications.get(&application)?.backups.get(service)
}

/// Refuses a service that has no backups.
pub(crate) fn check_backed_up(
    state: &State,
    application: &Application,
    service: &ServiceName,
) -> Result<(), Rejection> {
    application.check_not_managed()?;
    check_service(application, service)?;

    let Some(spec) = application.services.iter().find(|spec| spec.name == *service) else {
        return Ok(());
    };

    let offer = state.offers.get(&spec.plugin).map(|offer| &offer.plugin);
    let provider = offer.unwrap_or(&spec.plugin).as_str();
    let provider = server(provider).map_or(provider, |server| server.shared);
    let reason = match provider {
        BUCKET => "copy it with an S3 client",
        PARAMETERS | PROGRAM => "the cluster has no access to its data",
        ATTACHED => "back it up in the application that it belongs to",
        _ => return Ok(()),
    };
    let reason = format!("`{service}`, a `{}`, has no backups: {reason}", spec.plugin);
    Err(RejectionCode::Invalid.with(reason))
}

/// Returns the backup with this number, or the latest if no number is given.
pub(crate) fn backup(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    number: Option<u64>,
) -> Result<Backup, Rejection> {
    let backups: Vec<&Backup> =
        backups_of(state, application, service).into_iter().flat_map(Backups::by_preference).collect();
    let chosen = backups.iter().copied().find(|backup| match number {
        Some(number) => backup.number == number,
        None => backup.may_be_latest() || !state.follows(ReplayRule::LatestBackups),
    });

    if let Some(backup) = chosen
        && let Some(node) = backup.left_on
    {
        let number = backup.number;
        let reason = format!(
            "backup {number} of `{service}` stayed on node {node} at a takeover: \
             start that machine, and wait until `pm service show` lists it on another"
        );
        return Err(RejectionCode::Busy.with(reason));
    }

    chosen.cloned().ok_or_else(|| {
        let numbers: Vec<String> = backups.iter().map(|backup| backup.number.to_string()).collect();
        let available = if numbers.is_empty() {
            "there are none: `pm service backup` makes one".to_owned()
        } else if number.is_none() {
            format!("it has only replaced data and copies, which need their number: {}", numbers.join(", "))
        } else {
            format!("the existing ones are {}", numbers.join(", "))
        };
        let which = number.map_or_else(String::new, |number| format!(" {number}"));
        let reason = format!("`{service}` has no backup{which}; {available}");
        RejectionCode::Invalid.with(reason)
    })
}

/// True if the leader has found that the server of a service lacks its database.
pub fn is_dropped(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    backups_of(state, id, service).is_some_and(|backups| backups.is_dropped)
}
