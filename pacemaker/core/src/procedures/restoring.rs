//! Restores whose backup does not exist yet: a clone of another service, and the data of an earlier time.
//!
//! ```text
//! Pending ─► BackingUp, or the archive is replayed ─► Restoring
//! ```

use common::api::backups::BackupReason;
use common::id::{ApplicationId, JobId, ServiceName};
use common::job::{JobFailure, JobKind, StepName};
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::archives::recovery::OrderRecovery;
use crate::data::backups::{BackupTask, OrderBackup};
use crate::data::restores::side_copies::CopyBackup;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::VersionTarget;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, wait_until};
use crate::records::procedures::{DataRestore, Progress, RestoreStage, Work};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

/// Gives a service the data that a service has now, or had at a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreData {
    /// The service that gets the data.
    pub target: ServiceReference,
    /// The service that has it, which may be the same.
    pub source: ServiceReference,
    /// The time of the data; none for the present.
    pub to: Option<Timestamp>,
    /// Set if the data becomes a copy with this name next to the live data.
    pub copy: Option<ServiceName>,
}

impl LogCommand for RestoreData {
    const NEEDS: Option<Feature> = Some(Feature::RestoreJobs);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let (service, source) = (&self.target.service, state.typed(self.source.application));
        let mut text = match self.to {
            Some(to) if self.source == self.target => format!("restored `{service}` as of {to}"),
            Some(to) => format!("restored `{service}` from `{source}` as of {to}"),
            None => format!("cloned `{service}` from `{source}`"),
        };
        text.extend(self.copy.iter().map(|name| format!(" as the copy `{name}`")));
        Some(AuditMessage::application(self.target.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (id, last_job) = (self.target.application, change.state.counters.job);
        self.check(change.state)?;
        let version = change.state.find_application(id)?.current_or_newest();
        let target = VersionTarget::new(id, version.map(|version| version.number).unwrap_or_default());
        let mut work = DataRestore {
            target: self.target.clone(),
            source: self.source.clone(),
            to: self.to,
            copy: self.copy.clone(),
            stage: RestoreStage::Pending,
        };
        // The request itself is refused for a time that the archive lacks.
        if let Err(rejection) = change.obtain_backup(&mut work)
            && rejection.code != RejectionCode::Busy
        {
            return Err(rejection);
        }
        let steps = [StepName::BackUp, StepName::Restore];
        Ok(change.begin_procedure((JobKind::Restore, &steps), target, Work::Restore(work), last_job))
    }
}

impl RestoreData {
    /// Refuses now what the restore would refuse after the backup has been made.
    fn check(&self, state: &State) -> Result<(), Rejection> {
        let (target, source) = (&self.target, &self.source);
        let application = state.find_application(target.application)?;
        state.check_backed_up(application, &target.service)?;
        state.check_restorable(application, &target.service)?;
        state.check_same_kind(application, &target.service, source)?;
        match &self.copy {
            Some(name) if source == target => copy_of(target, None, name).check_possible(state),
            None if source != target || self.to.is_some() => Ok(()),
            Some(_) => {
                Err(RejectionCode::Invalid.with("a copy can only be made next to the service that has the data"))
            }
            None => Err(RejectionCode::Invalid.with("a service cannot be cloned into itself")),
        }
    }
}

fn copy_of(service: &ServiceReference, backup: Option<u64>, name: &ServiceName) -> CopyBackup {
    CopyBackup { application: service.application, service: service.service.clone(), backup, name: name.clone() }
}

impl State {
    /// Fails as busy while a service has an order, such as its nightly backup.
    fn wait_for_orders(&self, id: ApplicationId, service: &ServiceName) -> Result<(), Rejection> {
        wait_until(self.backups_of(id, service).is_none_or(|backups| backups.wanted.is_none()))
    }
}

impl Transition<'_> {
    /// Aborts the jobs that are about to replace data of an application, because they would overwrite a later restore.
    pub(super) fn abort_restores_into(&mut self, id: ApplicationId) {
        let is_pending =
            |work: &Work| matches!(work, Work::Restore(work) if work.target.application == id && work.copy.is_none());
        let pending = self.state.procedures.iter().filter(|(_, procedure)| is_pending(&procedure.work));
        for job in Vec::from_iter(pending.map(|(job, _)| *job)) {
            self.abort_procedure(job).unwrap_or(Outcome::Done);
        }
    }
    pub(super) fn advance_restore(
        &mut self,
        job: JobId,
        work: &mut DataRestore,
        failure: Option<JobFailure>,
    ) -> Result<Progress, Rejection> {
        match work.stage {
            // An abort that came too late has changed nothing.
            RestoreStage::Restoring if self.state.has_last_part_succeeded(job) => {
                return Ok(Progress::Ended(None));
            }
            _ if failure.is_some() => return Ok(Progress::Ended(failure)),
            RestoreStage::Pending => self.obtain_backup(work)?,
            RestoreStage::BackingUp => self.restore_obtained(job, work)?,
            RestoreStage::Restoring => return Ok(Progress::Ended(None)),
        }
        Ok(Progress::Continued)
    }

    fn obtain_backup(&mut self, work: &mut DataRestore) -> Result<(), Rejection> {
        let ServiceReference { application, service } = work.source.clone();
        if let Some(to) = work.to {
            // A recovery that another job has ordered cannot be a part of this one.
            let backups = self.state.backups_of(application, &service);
            wait_until(backups.is_none_or(|backups| backups.archive.pending_recovery().is_none()))?;
            OrderRecovery { application, service, to }.apply(self)?;
        } else {
            self.state.wait_for_orders(application, &service)?;
            let task = BackupTask::MakeFor(BackupReason::Clone);
            OrderBackup::new(application, service, task).apply(self)?;
        }
        work.stage = RestoreStage::BackingUp;
        Ok(())
    }

    fn restore_obtained(&mut self, job: JobId, work: &mut DataRestore) -> Result<(), Rejection> {
        let (source, target) = (&work.source, &work.target);
        let known = self.state.jobs.get(&job).and_then(|record| record.story.as_ref()?.backup);
        let backup = known.or_else(|| match work.to {
            Some(to) => self.state.recovered(source.application, &source.service, to),
            None => self.state.backup_for(source.application, &source.service, BackupReason::Clone),
        });
        let backup = backup.ok_or_else(|| RejectionCode::Invalid.with("the new backup was deleted"))?;
        if let Some(record) = self.job(job) {
            record.story.get_or_insert_default().backup = Some(backup);
        }
        self.enter_step(job, StepName::Restore);
        self.state.wait_for_orders(target.application, &target.service)?;
        match &work.copy {
            Some(name) => copy_of(target, Some(backup), name).apply(self),
            None => OrderBackup {
                application: target.application,
                service: target.service.clone(),
                task: BackupTask::Restore(Some(backup)),
                of: (source != target).then(|| source.clone()),
            }
            .apply(self),
        }?;
        work.stage = RestoreStage::Restoring;
        Ok(())
    }
}
