//! The last step of publishing, of undeleting, and of a preview with data: copying the data of services.
//!
//! ```text
//! the release is current ─► a published original stops ─► each service: backup, restore ─► domains move, both resume
//! ```
//!
//! It advances at the end of every command, so it needs neither a client nor a particular leader.

use common::api::backups::BackupReason;
use common::api::definitions::Stopped;
use common::id::{ApplicationId, ServiceName};
use common::job::{JobFailure, StepName};

use super::invalid;
use crate::applications::domains::check_redirect;
use crate::data::backups::{BackupTask, OrderBackup};
use crate::instances::{has_no_process, is_silent};
use crate::jobs::waiting_step;
use crate::log_command::LogCommand as _;
use crate::records::applications::{Application, Version};
use crate::records::definitions::{DataSource, DataTransfer, TransferStage};
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, RejectionCode, stale, wait_until};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

impl DataSource {
    const fn application(self) -> Option<ApplicationId> {
        match self {
            Self::Published(id) | Self::Previewed(id) => Some(id),
            Self::FinalBackups => None,
        }
    }
}

impl State {
    /// Refuses a publication that could not be completed.
    pub(super) fn check_transfer(&self, target: &Application, source: DataSource) -> Result<(), Rejection> {
        let DataSource::Published(id) = source else {
            return Ok(());
        };

        let original = self.find_application(id)?;
        original.check_scrubbed()?;
        if id == target.id {
            return Err(invalid("it is already there"));
        }
        let is_published =
            self.transfers.iter().any(|(receiver, transfer)| *receiver != target.id && transfer.source == source);
        if is_published || self.transfers.contains_key(&id) {
            return Err(invalid("the application is already being published"));
        }
        if let Some(trial) = original.rules.trial {
            return Err(invalid(format!("release {} has a weight: promote it, or roll it back", trial.version)));
        }

        let mut merged = target.clone();
        for (name, to) in &original.rules.redirects {
            check_redirect(&merged, name, to)?;
            merged.rules.redirects.insert(name.clone(), to.clone());
        }

        if !original.domains.is_empty() {
            self.check_domains_allowed(target)?;
        }
        Ok(())
    }

    /// The services whose data can be copied. The list is used from its end, so databases come last in order to be
    /// copied first.
    pub(super) fn copied_services(&self, application: &Application) -> Vec<ServiceName> {
        let mut names: Vec<_> = application
            .current_services()
            .map(|service| service.name.clone())
            .filter(|name| self.can_back_up(application.id, name))
            .collect();
        names.sort_by_key(|name| !self.is_directory(application.id, name));
        names
    }

    /// True if no process of an application can write.
    pub(super) fn is_quiet(&self, application: &Application) -> bool {
        application.versions.values().all(|version| self.has_no_writers(version))
    }

    /// True if no process of a release can write.
    pub(crate) fn has_no_writers(&self, version: &Version) -> bool {
        self.instances_of(version).all(|instance| {
            !instance.wants_process() && (has_no_process(instance.seen.state) || is_silent(self, instance))
        })
    }

    /// Fails as busy while a service has an order, and afterwards with the order's failure, if it had one.
    pub(super) fn check_order_ended(&self, id: ApplicationId, service: &ServiceName) -> Result<(), Rejection> {
        let backups = self.find_application(id)?.backups.get(service);
        wait_until(backups.is_none_or(|backups| backups.wanted.is_none()))?;

        match backups.and_then(|backups| backups.ended.as_ref()?.failure.as_ref()) {
            Some(reason) => Err(invalid(format!("could not copy the data of `{service}`: {reason}"))),
            None => Ok(()),
        }
    }

    /// The newest backup of a service that was made for this reason.
    pub(crate) fn backup_for(&self, id: ApplicationId, service: &ServiceName, reason: BackupReason) -> Option<u64> {
        let matching = self.backups_of(id, service)?.kept.iter().filter(|backup| backup.occasion == Some(reason));
        Some(matching.max_by_key(|backup| backup.at)?.number)
    }
}

impl Transition<'_> {
    /// Adds the copy of data to the deployment that has just begun. Workers and crons wait for the data.
    pub(super) fn begin_transfer(&mut self, id: ApplicationId, source: DataSource, stopped_before: Option<Stopped>) {
        let Some(application) = self.state.applications.get(&id) else {
            return;
        };
        let Some(job) = application.job else {
            return;
        };

        let stopped_meanwhile = match source {
            DataSource::Published(_) => Stopped::Background,
            DataSource::Previewed(_) => Stopped::Unscrubbed,
            DataSource::FinalBackups => Stopped::All,
        };
        let transfer = DataTransfer {
            job,
            source,
            stage: TransferStage::Deploying,
            services: Vec::new(),
            on_success: application.stopped,
            on_failure: if application.current.is_some() {
                stopped_before
            } else if stopped_meanwhile == Stopped::Background {
                Some(Stopped::All)
            } else {
                Some(stopped_meanwhile)
            },
            source_before: None,
        };

        if let DataSource::Previewed(original) = source
            && let Some(original) = self.state.applications.get(&original)
        {
            self.record_followed(id, self.state.definition_of(original).previewed());
        }
        self.state.transfers.insert(id, transfer);
        self.set_stopped(id, Some(stopped_meanwhile));

        if let Some(record) = self.job(job) {
            // Migrations are only needed by instances that start before the data is there.
            record.job.steps.retain(|step| step.name != StepName::Release || stopped_meanwhile == Stopped::Background);
            record.job.steps.push(waiting_step(StepName::Restore));
        }
    }

    /// Advances all transfers as far as the state allows.
    pub(crate) fn advance_transfers(&mut self) {
        for (id, mut transfer) in self.state.transfers.clone() {
            let result = match self.state.jobs.get(&transfer.job).and_then(JobRecord::step) {
                Some(StepName::Restore) => {
                    self.copy_data(id, &mut transfer).and_then(|()| self.complete_transfer(id, &transfer))
                }
                Some(_) => continue,
                None => Err(stale("the job has ended")),
            };

            match result {
                Ok(()) => {}
                Err(rejection) if rejection.code == RejectionCode::Busy => {
                    self.state.transfers.insert(id, transfer);
                    continue;
                }
                Err(rejection) => self.fail_transfer(id, &transfer, rejection.message),
            }

            self.state.transfers.remove(&id);
            for changed in transfer.source.application().into_iter().chain([id]) {
                self.end_resuming(changed);
            }
            self.settle(id);
        }
    }

    /// Copies one service after another. Fails as busy until all are copied, and the application has resumed.
    fn copy_data(&mut self, id: ApplicationId, transfer: &mut DataTransfer) -> Result<(), Rejection> {
        let from = transfer.source.application().unwrap_or(id);
        let is_published = matches!(transfer.source, DataSource::Published(_));
        let reason = if from == id { BackupReason::Deletion } else { BackupReason::Clone };

        if transfer.stage == TransferStage::Deploying {
            let source = self.state.find_application(from)?;
            // Visitors must not wait for a shell or a backup.
            let is_source_idle = source.busy_with().is_none() && source.is_at_rest();
            wait_until(!is_published || is_source_idle)?;

            transfer.services = self.state.copied_services(source);
            transfer.services.retain(|name| from != id || self.state.backup_for(id, name, reason).is_some());
            transfer.stage = TransferStage::Waiting;
            transfer.source_before = source.stopped;
            if is_published && !transfer.services.is_empty() {
                self.set_stopped(from, Some(Stopped::Publishing));
            }
        }

        while let Some(service) = transfer.services.last().cloned() {
            transfer.stage = match transfer.stage {
                TransferStage::Waiting if from != id => {
                    let source = self.state.find_application(from)?;
                    let is_source_ready = !is_published || self.state.is_quiet(source);
                    wait_until(source.orders().next().is_none() && is_source_ready)?;
                    OrderBackup::new(from, service, BackupTask::MakeFor(reason)).apply(self)?;
                    TransferStage::BackingUp
                }
                TransferStage::Deploying | TransferStage::Waiting | TransferStage::BackingUp => {
                    if from != id {
                        self.state.check_order_ended(from, &service)?;
                    }
                    let backup = self
                        .state
                        .backup_for(from, &service, reason)
                        .ok_or_else(|| invalid(format!("the backup of `{service}` is gone")))?;
                    let belongs_to =
                        (from != id).then(|| ServiceReference { application: from, service: service.clone() });
                    OrderBackup { application: id, service, task: BackupTask::Restore(Some(backup)), belongs_to }
                        .apply(self)?;
                    // From now on, a failure may leave the application with part of the new data.
                    transfer.on_failure = transfer.on_failure.or(Some(Stopped::Background));
                    TransferStage::Restoring
                }
                TransferStage::Restoring => {
                    self.state.check_order_ended(id, &service)?;
                    transfer.services.pop();
                    TransferStage::Waiting
                }
            };
        }

        wait_until(!self.state.is_resuming(self.state.find_application(id)?))
    }

    /// Ends a transfer whose data has been copied. A preview must still be scrubbed.
    fn complete_transfer(&mut self, id: ApplicationId, transfer: &DataTransfer) -> Result<(), Rejection> {
        match transfer.source {
            DataSource::Published(original) => {
                self.state.check_transfer(self.state.find_application(id)?, transfer.source)?;
                self.move_domains(original, id);
                self.set_stopped(original, transfer.source_before.or(Some(Stopped::Background)));
            }
            DataSource::Previewed(original) => return self.begin_scrubbing(transfer.job, original),
            DataSource::FinalBackups => self.forget_deleted(id),
        }

        self.set_stopped(id, transfer.on_success);
        Ok(())
    }

    /// Moves the domains in one entry of the log, so that they always lead somewhere.
    fn move_domains(&mut self, from: ApplicationId, to: ApplicationId) {
        let Some(original) = self.application(from) else {
            return;
        };
        let mut domains = std::mem::take(&mut original.domains);
        let mut redirects = std::mem::take(&mut original.rules.redirects);
        self.release_claims(from);

        // The manifest of a kept release may claim a name too.
        let still_claimed: Vec<_> =
            domains.extract_if(.., |name, _| self.state.claims.contains_key(name.as_str())).collect();
        if let Some(original) = self.application(from) {
            original.domains.extend(still_claimed);
            original.rules.redirects.extend(redirects.extract_if(.., |name, _| !domains.contains_key(name)));
        }

        self.state.claims.extend(domains.keys().map(|name| (name.to_string(), to)));
        if let Some(target) = self.application(to) {
            target.domains.extend(domains);
            target.rules.redirects.extend(redirects);
        }
    }

    fn fail_transfer(&mut self, id: ApplicationId, transfer: &DataTransfer, message: String) {
        if self.state.job(transfer.job).is_some_and(|job| !job.state.is_final()) {
            let failure = JobFailure::new(StepName::Restore, "service_failed", message);
            self.end_and_undo(transfer.job, Some(failure));
        }

        let restoring = if transfer.stage == TransferStage::Restoring { transfer.services.last() } else { None };
        let due = self
            .state
            .pending_orders()
            .into_iter()
            .find(|due| due.application == id && Some(&due.service) == restoring && !due.order.is_switching());
        if let Some(due) = due {
            self.cancel_order(&due, "its deployment was aborted");
            self.settle_data_jobs();
        }

        self.set_stopped(id, transfer.on_failure);
        if let DataSource::Published(original) = transfer.source
            && transfer.stage != TransferStage::Deploying
        {
            self.set_stopped(original, transfer.source_before);
        }
    }
}
