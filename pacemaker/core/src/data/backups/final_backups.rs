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
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::{FINAL_BACKUPS_MAX, REPLACED_DATA_KEPT};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::backups::orders::{BackupOrder, OrderKind};
use crate::records::backups::{Backup, Backups, FinalBackup};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Drops the backups of deleted services that have been kept long enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireFinalBackups {}

impl LogCommand for ExpireFinalBackups {
    const NEEDS: Option<Feature> = Some(Feature::TemporaryBackups);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = Some(change.now());
        change.state.final_backups.retain(|final_backup| final_backup.backup.expires > now);
        change.state.deleted.retain(|deleted| Some(deleted.expires) > now);
        Ok(Outcome::Done)
    }
}

impl State {
    /// True if a backup of a deleted service has been kept long enough.
    pub fn has_expired_final_backups(&self, now: Timestamp) -> bool {
        self.final_backups.iter().any(|final_backup| final_backup.backup.expires <= Some(now))
            || self.deleted.iter().any(|deleted| deleted.expires <= now)
    }

    /// True if a service is backed up before it is deleted.
    pub fn needs_final_backup(&self, application: ApplicationId, service: &ServiceName) -> bool {
        self.supports(Feature::TemporaryBackups) && self.can_back_up(application, service)
    }

    /// The services that are backed up before their application is deleted.
    fn final_backup_services(&self, application: &Application) -> Vec<ServiceName> {
        application
            .services
            .iter()
            .map(|service| &service.name)
            .filter(|name| self.needs_final_backup(application.id, name))
            .cloned()
            .collect()
    }

    /// True if the deletion of an application begins with backups. Refuses it while they cannot be ordered.
    pub(crate) fn check_final_backups(&self, application: &Application) -> Result<bool, Rejection> {
        let services = self.final_backup_services(application);
        for service in &services {
            self.check_not_moving(application, service)?;

            // The final backup takes the place of a scheduled backup, whose data may be hours old by now.
            let running = application.backups.get(service).and_then(|backups| backups.wanted.as_ref());
            if !running.is_some_and(BackupOrder::is_scheduled_backup) {
                // Called only for its refusal, in case another action is running.
                application.is_new_order(service, &final_order())?;
            }
        }

        Ok(!services.is_empty())
    }

    /// True from the request to delete an application until it is gone.
    pub(crate) fn is_being_deleted(&self, application: &Application) -> bool {
        self.running_job(application).is_some_and(|record| record.job.kind == JobKind::Delete)
    }
}

const fn final_order() -> BackupOrder {
    BackupOrder::new(OrderKind::BackUp(Some(BackupReason::Deletion)))
}

impl Application {
    /// The services whose final backup is being made.
    pub(crate) fn awaited_backups(&self) -> impl Iterator<Item = &ServiceName> {
        self.backups
            .iter()
            .filter_map(|(service, backups)| backups.wanted.as_ref()?.is_final_backup().then_some(service))
    }
}

impl Backups {
    /// The backups that outlive their service: the newest backup, and the backups from earlier deletions. Deleting a
    /// new, empty service must not drop the backup of its predecessor.
    fn surviving_backups(&self, now: Timestamp) -> Vec<Backup> {
        let is_final = |backup: &Backup| backup.occasion == Some(BackupReason::Deletion);
        let newest = self.kept.iter().rfind(|backup| backup.expires.is_none() || is_final(backup));
        let newest_as_final = newest.filter(|backup| !is_final(backup)).map(|backup| Backup {
            occasion: Some(BackupReason::Deletion),
            expires: Some(now.after(REPLACED_DATA_KEPT)),
            ..backup.clone()
        });

        self.kept.iter().filter(|backup| is_final(backup)).cloned().chain(newest_as_final).collect()
    }
}

impl Transition<'_> {
    /// Orders a backup of each service of an application that is about to be deleted.
    pub(crate) fn order_final_backups(&mut self, id: ApplicationId) {
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };

        let services = self.state.final_backup_services(application);
        for service in services {
            self.submit_order(id, &service, final_order());
        }
    }

    /// Ends a deletion whose backup failed, unless the data has turned out to be gone anyway.
    pub(super) fn fail_deletion(&mut self, id: ApplicationId, service: &ServiceName, reason: &str) {
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };
        let Some(record) = self.state.running_job(application) else {
            return;
        };
        let is_backing_up = record.job.kind == JobKind::Delete && record.step() == Some(StepName::BackUp);
        if !is_backing_up || !self.state.can_back_up(id, service) {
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
        self.end_and_undo(job, Some(failure));
    }

    /// Keeps the last backup of each selected service, which is about to be removed from its application.
    pub(crate) fn keep_final_backups(&mut self, id: ApplicationId, is_selected: impl Fn(&ServiceName) -> bool) {
        let now = self.now();
        let state = &*self.state;
        if !state.supports(Feature::TemporaryBackups) {
            return;
        }
        let Some(application) = state.applications.get(&id) else {
            return;
        };

        let mut retained = Vec::new();
        for (service, backups) in application.backups.iter().filter(|(name, _)| is_selected(name)) {
            retained.extend(backups.surviving_backups(now).into_iter().map(|backup| FinalBackup {
                workspace: application.workspace,
                application: application.name.clone(),
                service: service.clone(),
                kind: state.kind_by_name(application, service),
                backup,
            }));
        }

        let final_backups = &mut self.state.final_backups;
        final_backups.extend(retained);
        final_backups.drain(..final_backups.len().saturating_sub(FINAL_BACKUPS_MAX));
    }

    /// Gives the services of an application the backups of deleted services with the same names and kinds.
    pub(crate) fn inherit_final_backups(&mut self, id: ApplicationId) {
        let final_backups = std::mem::take(&mut self.state.final_backups);
        let state = &*self.state;
        let is_inherited = |final_backup: &FinalBackup| {
            state.applications.get(&id).is_some_and(|heir| {
                let kind = state.kind_by_name(heir, &final_backup.service);
                heir.workspace == final_backup.workspace
                    && heir.name.is_same(final_backup.application.as_str())
                    && kind.is_some()
                    && (final_backup.kind.is_none() || final_backup.kind == kind)
            })
        };

        let (inherited, others): (Vec<_>, _) = final_backups.into_iter().partition(is_inherited);
        self.state.final_backups = others;
        for final_backup in inherited {
            if let Some(backups) = self.backups(id, &final_backup.service) {
                backups.add(final_backup.backup);
            }
        }
    }
}
