//! Point-in-time recovery: the archive of a service and a time become a backup.
//!
//! ```text
//! OrderRecovery ─► a heart replays the log and dumps the database ─► RecordRecovery: one more backup, for a week
//! ```
//! A recovery never touches the live data, so it runs next to the orders of `backups`.

use common::api::backups::BackupReason;
use common::api::recovery::{ArchiveView, RecoveryView, RecoveryWindow};
use common::id::{ApplicationId, ServiceName};
use common::job::JobKind;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::archives::plans::{ArchiveGoal, archive_goal};
use crate::data::archives::record_file;
use crate::data::backups::plans::{self, backups_mut};
use crate::data::jobs::{begin_data_job, job_of_order};
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds::check_service;
use crate::lookups::{copies, previews};
use crate::records::backups::archives::Archive;
use crate::records::backups::{Backup, Backups};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Orders a backup of the data that a service had at an earlier time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderRecovery {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// The time.
    pub to: Timestamp,
}

/// Records the outcome of a recovery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRecovery {
    /// The recovery.
    pub order: OrderRecovery,
    /// The backup, which has no number yet, or the reason for a failure.
    pub outcome: Result<Box<Backup>, String>,
}

impl LogCommand for OrderRecovery {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("recovered `{}` as of {} into a backup", self.service, self.to);
        Some(AuditMessage::application(self.application, text))
    }

    /// Repeating the request while the same time is being recovered changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let service = &self.service;
        let to = self.to;
        self.check_archived(change.state, change.now())?;

        let backups = copies::backups_of(change.state, self.application, service);
        match backups.and_then(|backups| backups.archive.pending_recovery()) {
            Some(pending) if pending.to == to => return Ok(Outcome::Done),
            Some(pending) => {
                let reason =
                    format!("`{service}` is being recovered to {}: try again when that has finished", pending.to);
                return Err(RejectionCode::Busy.with(reason));
            }
            None => {}
        }

        let by = change.author.clone();
        if let Some(backups) = backups_mut(change, self.application, service) {
            backups.archive.recovery = Some(RecoveryView { to, by, backup: None, failure: None });
        }
        begin_data_job(change, JobKind::Restore, self.application, service, None);
        Ok(Outcome::Done)
    }
}

impl OrderRecovery {
    /// Refuses a time that the archive does not have.
    pub(crate) fn check_archived(&self, state: &State, now: Timestamp) -> Result<(), Rejection> {
        let service = &self.service;
        let to = self.to;
        let archive = archive_view(state, self.application, service, now)?;

        let refuse = |reason: String| Err(RejectionCode::Invalid.with(reason));
        if let Some(reason) = archive.unavailable {
            return refuse(reason);
        }
        if to > now {
            return refuse(format!("{to} is in the future: the cluster's time is {now}"));
        }
        if !archive.windows.iter().any(|window| window.contains(to)) {
            return refuse(format!(
                "the archive of `{service}` does not contain {to}: `pm service show` lists the times that it has"
            ));
        }
        Ok(())
    }
}

impl LogCommand for RecordRecovery {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let order = &self.order;
        let now = change.now();
        let protocol = change.state.protocol;

        // Record the file even if the recovery is no longer pending, so that an unused object is deleted later.
        record_file(change, self.outcome.as_deref().ok())?;

        let pending = copies::backups_of(change.state, order.application, &order.service)
            .and_then(|backups| backups.archive.pending_recovery())
            .cloned();
        if let Some(pending) = pending
            && pending.to == order.to
            && let Some(backups) = backups_mut(change, order.application, &order.service)
        {
            end_recovery(backups, pending, self, now);
            plans::prune(backups, protocol);
        }

        Ok(Outcome::Done)
    }
}

/// Stores the outcome of a recovery, and adds its backup if it has succeeded.
fn end_recovery(backups: &mut Backups, mut recovery: RecoveryView, result: &RecordRecovery, now: Timestamp) {
    match &result.outcome {
        Ok(backup) => {
            backups.last = backups.last.saturating_add(1);
            let backup = Backup {
                number: backups.last,
                requested_by: recovery.by.clone(),
                expires: Some(now.after(REPLACED_DATA_KEPT)),
                occasion: Some(BackupReason::Recovery),
                ..Backup::clone(backup)
            };
            // The backup goes last, whatever its time, because earlier recoveries must make room for it.
            backups.kept.push(backup);
            recovery.backup = Some(backups.last);
        }
        Err(reason) => recovery.failure = Some(truncate_message(reason)),
    }

    backups.archive.recovery = Some(recovery);
}

/// The times of all chains, joined where they overlap.
pub fn windows(archive: &Archive) -> Vec<RecoveryWindow> {
    let mut windows: Vec<RecoveryWindow> = Vec::new();
    for chain in &archive.chains {
        let Some(until) = archive.intact_files(chain).last().map(|file| file.at) else { continue };
        if let Some(last) = windows.last_mut()
            && chain.since() <= last.until
        {
            last.until = until;
        } else {
            windows.push(RecoveryWindow { from: chain.since(), until, is_open: false });
        }
    }
    windows
}

/// The archive of a service, as the API shows it.
///
/// # Errors
/// If there is no such service.
pub fn archive_view(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    now: Timestamp,
) -> Result<ArchiveView, Rejection> {
    let owner = state.find_application(application)?;
    check_service(owner, service)?;

    let blank = Archive::default();
    let archive = owner.backups.get(service).map_or(&blank, |backups| &backups.archive);
    let goal = archive_goal(state, application, service, now);
    let is_preview = previews::is_disposable(state, owner);
    let mut windows = if is_preview { Vec::new() } else { windows(archive) };
    if let Some(last) = windows.last_mut() {
        last.is_open = goal == Some(ArchiveGoal::Archive) && archive.head.is_some();
    }

    // The view includes this reason only if the archive has no window.
    let reason = match goal {
        _ if is_preview => "a preview has no archive",
        None if owner.borrowed.contains_key(service) => "recover it in the application that it belongs to",
        None => "only a PostgreSQL server that the cluster runs has an archive",
        Some(ArchiveGoal::Release) => "backups are turned off",
        Some(_) => "the archive has not begun yet; it begins a few minutes after the server",
    };
    let unavailable = format!("point-in-time recovery is not available: {reason}");

    let latest = windows.last().map(|last| {
        let reaches_present = last.is_open && archive.failure.is_none();
        if reaches_present { now } else { last.until }
    });

    Ok(ArchiveView {
        latest,
        // The job of a recovery has no order number.
        job: job_of_order(state, application, service, None),
        unavailable: windows.is_empty().then_some(unavailable),
        windows,
        bytes: archive.files().map(|file| file.content.size).sum(),
        failure: archive.failure.clone(),
        recovery: archive.recovery.clone(),
        tested: archive.tested.clone(),
    })
}

/// The backup that the last recovery of a service has made, if that recovery was to the time `to`.
pub(crate) fn recovered_backup(state: &State, id: ApplicationId, service: &ServiceName, to: Timestamp) -> Option<u64> {
    let recovery = copies::backups_of(state, id, service)?.archive.recovery.as_ref()?;
    if recovery.to != to {
        return None;
    }

    // The backup may have been deleted since.
    copies::backup(state, id, service, Some(recovery.backup?)).ok().map(|backup| backup.number)
}
