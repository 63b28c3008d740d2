//! Final backups: a deletion begins with a backup of each service, which outlives the service by a week.
//!
//! ```text
//! a deletion's first step ─► orders ─► the service is removed ─► State::final_backups ─ a week ─► ExpireFinalBackups
//!                                                                  └─► a new service with the same names has it
//! ```
//! `pm app undelete` restores them.

use common::api::backups::BackupReason;
use common::id::{ApplicationId, ServiceName};
use common::job::{JobFailure, JobKind, StepName};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::backups::plans::backups_mut;
use crate::data::backups::submit_order;
use crate::jobs::lifecycle::end_and_undo;
use crate::limits::{FINAL_BACKUPS_MAX, REPLACED_DATA_KEPT};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::backups::{self, final_backup_services, final_order};
use crate::lookups::service_kinds;
use crate::records::applications::Application;
use crate::records::backups::{Backup, Backups, FinalBackup};
use crate::records::outcome::{Outcome, Rejection};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Drops the backups of deleted services that have been kept long enough, and lets the leader delete such buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireFinalBackups {}

impl LogCommand for ExpireFinalBackups {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = Some(change.now());
        change.state.final_backups.retain(|final_backup| final_backup.backup.expires > now);
        change.state.deleted.retain(|deleted| Some(deleted.expires) > now);
        for bucket in &mut change.state.retained_buckets {
            bucket.is_expired |= Some(bucket.expires) <= now;
        }
        Ok(Outcome::Done)
    }
}

/// True from the request to delete an application until it is gone.
pub fn is_being_deleted(state: &State, application: &Application) -> bool {
    state.running_job(application).is_some_and(|record| record.job.kind == JobKind::Delete)
}

/// The services whose final backup is being made.
pub fn awaited_backups(application: &Application) -> impl Iterator<Item = &ServiceName> {
    application
        .backups
        .iter()
        .filter_map(|(service, backups)| backups.wanted.as_ref()?.is_final_backup().then_some(service))
}

/// The backups that outlive their service: the newest backup, the last sound ones of its bad files, and the backups
/// from earlier deletions. Deleting a new, empty service must not drop the backup of its predecessor.
fn surviving_backups(backups: &Backups, now: Timestamp) -> Vec<Backup> {
    let is_final = |backup: &Backup| backup.occasion == Some(BackupReason::Deletion);
    let newest = backups.kept.iter().rfind(|backup| backup.expires.is_none() || is_final(backup));
    let Some(newest) = newest else { return Vec::new() };
    let sound = backups.sound_before(newest);

    let mut surviving = Vec::new();
    for backup in &backups.kept {
        if is_final(backup) {
            surviving.push(backup.clone());
        } else if backup.number == newest.number || sound.contains(&backup.number) {
            let expires = Some(now.after(REPLACED_DATA_KEPT));
            surviving.push(Backup { occasion: Some(BackupReason::Deletion), expires, ..backup.clone() });
        }
    }
    surviving
}

/// Orders a backup of each service of an application that is about to be deleted.
pub(crate) fn order_final_backups(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };

    let services = final_backup_services(change.state, application);
    for service in services {
        submit_order(change, id, &service, final_order());
    }
}

/// Ends a deletion whose backup failed, unless the data has turned out to be gone anyway.
pub(crate) fn fail_deletion(change: &mut Transition<'_>, id: ApplicationId, service: &ServiceName, reason: &str) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let Some(record) = change.state.running_job(application) else {
        return;
    };
    let is_backing_up = record.job.kind == JobKind::Delete && record.step() == Some(StepName::BackUp);
    if !is_backing_up || !backups::can_back_up(change.state, id, service) {
        return;
    }

    let failure = JobFailure::new(
        StepName::BackUp,
        "backup_failed",
        format!(
            "could not make a final backup of `{service}`: {}. To delete `{}` anyway, add `--no-backup`",
            truncate_message(reason).trim_end_matches('.'),
            application.name
        ),
    );
    let job = record.job.id;
    end_and_undo(change, job, Some(failure));
}

/// Keeps the last backup of each selected service, which is about to be removed from its application.
pub(crate) fn keep_final_backups(
    change: &mut Transition<'_>,
    id: ApplicationId,
    is_selected: impl Fn(&ServiceName) -> bool,
) {
    let now = change.now();
    let state = &*change.state;
    if !state.follows(ReplayRule::TemporaryBackups) {
        return;
    }
    let Some(application) = state.applications.get(&id) else {
        return;
    };
    // A rehearsal leaves nothing behind.
    if application.copy_of.is_some() {
        return;
    }

    let mut retained = Vec::new();
    for (service, backups) in application.backups.iter().filter(|(name, _)| is_selected(name)) {
        retained.extend(surviving_backups(backups, now).into_iter().map(|backup| FinalBackup {
            workspace: application.workspace,
            application: application.name.clone(),
            service: service.clone(),
            kind: service_kinds::kind_by_name(state, application, service),
            backup,
        }));
    }

    let final_backups = &mut change.state.final_backups;
    final_backups.extend(retained);
    final_backups.drain(..final_backups.len().saturating_sub(FINAL_BACKUPS_MAX));
}

/// Gives the services of an application the backups of deleted services with the same names and kinds.
pub(crate) fn inherit_final_backups(change: &mut Transition<'_>, id: ApplicationId) {
    let final_backups = std::mem::take(&mut change.state.final_backups);
    let state = &*change.state;
    let is_inherited = |final_backup: &FinalBackup| {
        state.applications.get(&id).is_some_and(|heir| {
            let kind = service_kinds::kind_by_name(state, heir, &final_backup.service);
            heir.workspace == final_backup.workspace
                && heir.name.is_same(final_backup.application.as_str())
                && kind.is_some()
                && (final_backup.kind.is_none() || final_backup.kind == kind)
        })
    };

    let (inherited, others): (Vec<_>, _) = final_backups.into_iter().partition(is_inherited);
    change.state.final_backups = others;
    for final_backup in inherited {
        if let Some(backups) = backups_mut(change, id, &final_backup.service) {
            backups.add(final_backup.backup);
        }
    }
}
