//! Finds the services whose schedule requires a backup.

use common::api::services::BackupPlan;
use common::id::{ApplicationId, ServiceName};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::lookups::{data_owners, losses, previews};
use pacemaker_core::records::backups::{Backup, Backups, POINT_AUTHOR};

/// The services that need a scheduled backup now.
pub fn due_backups(state: &State, now: Timestamp) -> Vec<(ApplicationId, ServiceName)> {
    nightly::all_backups(state)
        .filter(|(application, service, backups)| {
            is_due(backups, now)
                && !previews::is_disposable(state, application)
                && !data_owners::is_moving(state, application, service)
                && losses::check_not_lost(state, application, service).is_ok()
        })
        .map(|(application, service, _)| (application.id, service.clone()))
        .collect()
}

/// True if the schedule requires another backup. After a failure, the next attempt follows in an hour.
fn is_due(backups: &Backups, now: Timestamp) -> bool {
    if backups.wanted.is_some() {
        return false;
    }
    let Some(plan) = backups.plan else {
        return false;
    };

    let has_elapsed = |at: Timestamp, hours: u32| now.since(at) >= BackupPlan::span(hours);
    let failed = backups.ended.as_ref().filter(|ended| ended.failure.is_some());
    last_regular(backups).is_none_or(|last| has_elapsed(last.at, plan.hours))
        && failed.is_none_or(|failed| has_elapsed(failed.at, 1))
}

/// The last backup that counts for a schedule. Backups for the cluster or for points do not count, because they
/// are dropped sooner.
pub(super) fn last_regular(backups: &Backups) -> Option<&Backup> {
    backups.ordinary_backups().rfind(|backup| {
        backup.set.is_none_or(|set| !set.is_for_cluster) && backup.requested_by.as_deref() != Some(POINT_AUTHOR)
    })
}
