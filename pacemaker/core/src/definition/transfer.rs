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
        let is_published = self.transfers.iter().any(|(to, one)| *to != target.id && one.source == source);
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
        original.domains.keys().try_for_each(|_| self.check_domains_allowed(target))
    }

    /// The services whose data can be copied. Databases come last, so that they are copied first.
    pub(super) fn copied_services(&self, application: &Application) -> Vec<ServiceName> {
        let used = application.current_services();
        let mut names: Vec<_> =
            used.map(|one| one.name.clone()).filter(|name| self.can_back_up(application.id, name)).collect();
        names.sort_by_key(|name| !self.is_directory(application.id, name));
        names
    }

    /// True if no process of an application can write.
    pub(super) fn is_quiet(&self, application: &Application) -> bool {
        application.versions.values().all(|version| self.has_no_writers(version))
    }

    /// The same for one of its releases.
    pub(crate) fn has_no_writers(&self, version: &Version) -> bool {
        self.instances_of(version).all(|instance| {
            !instance.wants_process() && (has_no_process(instance.seen.state) || is_silent(self, instance))
        })
    }

    /// Fails as busy while a service has an order, and afterwards if that has failed.
    pub(super) fn check_order_ended(&self, id: ApplicationId, service: &ServiceName) -> Result<(), Rejection> {
        let backups = self.find_application(id)?.backups.get(service);
        wait_until(backups.is_none_or(|one| one.wanted.is_none()))?;
        let failure = backups.and_then(|one| one.ended.as_ref()?.failure.as_ref());
        failure.map_or(Ok(()), |reason| Err(invalid(format!("could not copy the data of `{service}`: {reason}"))))
    }

    /// The newest backup of a service that was made for this reason.
    pub(crate) fn backup_for(&self, id: ApplicationId, service: &ServiceName, reason: BackupReason) -> Option<u64> {
        let kept = self.backups_of(id, service)?.kept.iter();
        let matching = kept.filter(|backup| backup.occasion == Some(reason));
        Some(matching.max_by_key(|backup| backup.at)?.number)
    }
}

impl Transition<'_> {
    /// Adds the copy of data to the deployment that has just begun. Workers and crons wait for the data.
    pub(super) fn begin_transfer(&mut self, id: ApplicationId, source: DataSource, before: Option<Stopped>) {
        let Some((job, application)) = self.state.applications.get(&id).and_then(|one| Some((one.job?, one))) else {
            return;
        };
        let meanwhile = match source {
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
                before
            } else if meanwhile == Stopped::Background {
                Some(Stopped::All)
            } else {
                Some(meanwhile)
            },
            source_before: None,
        };
        if let DataSource::Previewed(original) = source
            && let Some(original) = self.state.applications.get(&original)
        {
            self.record_followed(id, self.state.definition_of(original).previewed());
        }
        self.state.transfers.insert(id, transfer);
        self.set_stopped(id, Some(meanwhile));
        if let Some(record) = self.job(job) {
            // Migrations are only needed by instances that start before the data is there.
            record.job.steps.retain(|step| step.name != StepName::Release || meanwhile == Stopped::Background);
            record.job.steps.push(waiting_step(StepName::Restore));
        }
    }

    /// Advances all transfers as far as the state allows.
    pub(crate) fn advance_transfers(&mut self) {
        for (id, mut transfer) in self.state.transfers.clone() {
            let result = match self.state.jobs.get(&transfer.job).and_then(JobRecord::step) {
                Some(StepName::Restore) => {
                    self.copy_data(id, &mut transfer).and_then(|()| self.complete(id, &transfer))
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

    fn copy_data(&mut self, id: ApplicationId, transfer: &mut DataTransfer) -> Result<(), Rejection> {
        let from = transfer.source.application().unwrap_or(id);
        let is_published = matches!(transfer.source, DataSource::Published(_));
        let reason = if from == id { BackupReason::Deletion } else { BackupReason::Clone };
        if transfer.stage == TransferStage::Deploying {
            let source = self.state.find_application(from)?;
            // Visitors must not wait for a shell or a backup.
            wait_until(!is_published || source.busy_with().is_none() && source.is_at_rest())?;
            transfer.services = self.state.copied_services(source);
            transfer.services.retain(|name| from != id || self.state.backup_for(id, name, reason).is_some());
            (transfer.stage, transfer.source_before) = (TransferStage::Waiting, source.stopped);
            if is_published && !transfer.services.is_empty() {
                self.set_stopped(from, Some(Stopped::Publishing));
            }
        }
        while let Some(service) = transfer.services.last().cloned() {
            transfer.stage = match transfer.stage {
                TransferStage::Waiting if from != id => {
                    let source = self.state.find_application(from)?;
                    wait_until(source.orders().next().is_none() && (!is_published || self.state.is_quiet(source)))?;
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
                    let of = (from != id).then(|| ServiceReference { application: from, service: service.clone() });
                    OrderBackup { application: id, service, task: BackupTask::Restore(Some(backup)), of }
                        .apply(self)?;
                    // From now on, a failure may leave it with a part of the new data.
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

    fn complete(&mut self, id: ApplicationId, transfer: &DataTransfer) -> Result<(), Rejection> {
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
        let (mut domains, mut redirects) =
            (std::mem::take(&mut original.domains), std::mem::take(&mut original.rules.redirects));
        self.release_claims(from);
        // The manifest of a kept release may claim a name too.
        let staying: Vec<_> = domains.extract_if(.., |name, _| self.state.claims.contains_key(name.as_str())).collect();
        if let Some(original) = self.application(from) {
            original.domains.extend(staying);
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
        let restoring = transfer.services.last().filter(|_| transfer.stage == TransferStage::Restoring);
        let due = self
            .state
            .wanted_backups()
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
