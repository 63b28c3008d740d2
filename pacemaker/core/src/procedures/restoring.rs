//! Restores whose backup does not exist yet: a clone of another service, and the data of an earlier time.
//!
//! ```text
//! Pending ─► BackingUp, or the archive is replayed ─► Restoring
//! ```
//! `obtain_backup` orders the backup from the source, and `order_restore` then loads it into the target. Each order is
//! a part of the procedure's job, and `advance_restore` takes the next stage when that part has ended. A managed
//! PostgreSQL needs no backup: its restore reads the archive or the server itself.

use common::api::backups::BackupReason;
use common::id::{ApplicationId, JobId, ServiceName};
use common::job::{JobFailure, JobKind, StepName};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::data::archives::recovery::{self, OrderRecovery};
use crate::data::backups::{self, BackupTask, OrderBackup};
use crate::data::restores::side_copies::CopyBackup;
use crate::definition::transfer;
use crate::job_steps::abort::abort_procedure;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{copies, service_kinds};
use crate::procedures::{NewProcedure, begin_procedure, enter_step, has_last_part_succeeded};
use crate::records::applications::VersionTarget;
use crate::records::backups::{Backup, BackupLocation};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, wait_until};
use crate::records::procedures::{DataRestore, Progress, RestoreStage, Work};
use crate::records::services::ServiceReference;
use crate::state::State;
use crate::transition::Transition;

/// Gives the target the data that the source has now, or had at an earlier time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreData {
    /// The service that gets the data.
    pub target: ServiceReference,
    /// The service that has the data. It may be the target itself.
    pub source: ServiceReference,
    /// The time of the data; none for the present.
    pub to: Option<Timestamp>,
    /// Set if the data becomes a copy with this name next to the live data.
    pub copy: Option<ServiceName>,
}

impl LogCommand for RestoreData {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let service = &self.target.service;
        let source = state.application_argument(self.source.application);
        let mut text = match self.to {
            Some(to) if self.source == self.target => format!("restored `{service}` as of {to}"),
            Some(to) => format!("restored `{service}` from `{source}` as of {to}"),
            None => format!("cloned `{service}` from `{source}`"),
        };
        if let Some(name) = &self.copy {
            text.push_str(&format!(" as the copy `{name}`"));
        }

        Some(AuditMessage::application(self.target.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.target.application;
        let last_job = change.state.counters.job;
        self.check(change.state)?;

        let application = change.state.find_application(id)?;
        let version = application.current_or_newest().map(|version| version.number).unwrap_or_default();
        let target = VersionTarget::new(id, version);

        let mut work = DataRestore {
            target: self.target.clone(),
            source: self.source.clone(),
            to: self.to,
            copy: self.copy.clone(),
            stage: RestoreStage::Pending,
        };
        // The first stage begins at once, so that the request itself is refused for a time that the archive lacks. If
        // the source is only busy, the procedure stays pending and tries again.
        if let Err(rejection) = obtain_backup(change, &mut work)
            && rejection.code != RejectionCode::Busy
        {
            return Err(rejection);
        }

        let needs_backup =
            !service_kinds::is_copied_as_files(change.state, self.source.application, &self.source.service);
        Ok(begin_procedure(
            change,
            NewProcedure {
                kind: JobKind::Restore,
                steps: if needs_backup { &[StepName::BackUp, StepName::Restore] } else { &[StepName::Restore] },
                target,
                work: Work::Restore(work),
                last_job,
            },
        ))
    }
}

impl RestoreData {
    /// Refuses now what the restore would refuse after the backup has been made.
    fn check(&self, state: &State) -> Result<(), Rejection> {
        let target = &self.target;
        let source = &self.source;
        let application = state.find_application(target.application)?;

        copies::check_backed_up(state, application, &target.service)?;
        backups::check_restorable(state, application, &target.service)?;
        backups::check_same_kind(state, application, &target.service, source)?;

        let is_same_service = source == target;
        match &self.copy {
            Some(name) if is_same_service => copy_command(target, None, name).check_possible(state),
            Some(_) => {
                Err(RejectionCode::Invalid.with("a copy can only be made next to the service that has the data"))
            }
            None if is_same_service && self.to.is_none() => {
                Err(RejectionCode::Invalid.with("a service cannot be cloned into itself"))
            }
            None => Ok(()),
        }
    }
}

/// The command that restores a backup as a copy next to the live data of a service.
fn copy_command(service: &ServiceReference, backup: Option<u64>, name: &ServiceName) -> CopyBackup {
    CopyBackup { application: service.application, service: service.service.clone(), backup, name: name.clone() }
}

/// Fails as busy while a service has an order, such as its nightly backup.
fn wait_for_orders(state: &State, id: ApplicationId, service: &ServiceName) -> Result<(), Rejection> {
    wait_until(copies::backups_of(state, id, service).is_none_or(|backups| backups.wanted.is_none()))
}

/// Aborts the jobs that are about to replace data of an application, because they would overwrite a later restore.
pub(super) fn abort_restores_into(change: &mut Transition<'_>, id: ApplicationId) {
    let replaces_data =
        |work: &Work| matches!(work, Work::Restore(work) if work.target.application == id && work.copy.is_none());
    let restores: Vec<JobId> = change
        .state
        .procedures
        .iter()
        .filter(|(_, procedure)| replaces_data(&procedure.work))
        .map(|(job, _)| *job)
        .collect();

    for job in restores {
        // The abort fails only for a procedure that has already ended.
        abort_procedure(change, job).unwrap_or(Outcome::Done);
    }
}

/// Begins the next stage of a restore, or ends it. `failure` is the failure of the previous stage, or an abort.
pub(super) fn advance_restore(
    change: &mut Transition<'_>,
    job: JobId,
    work: &mut DataRestore,
    failure: Option<JobFailure>,
) -> Result<Progress, Rejection> {
    match work.stage {
        // The data is restored, so the job has succeeded, even if an abort came too late to stop it.
        RestoreStage::Restoring if has_last_part_succeeded(change.state, job) => {
            return Ok(Progress::Ended(None));
        }
        _ if failure.is_some() => return Ok(Progress::Ended(failure)),
        RestoreStage::Pending => obtain_backup(change, work)?,
        RestoreStage::BackingUp => order_restore(change, job, work)?,
        RestoreStage::Restoring => return Ok(Progress::Ended(None)),
    }
    Ok(Progress::Continued)
}

/// Orders the backup from the source: a replay of its archive for an earlier time, or else a new backup.
fn obtain_backup(change: &mut Transition<'_>, work: &mut DataRestore) -> Result<(), Rejection> {
    if let Some(source) = unlisted_source(change, work)? {
        return order_unlisted(change, work, source);
    }

    let ServiceReference { application, service } = work.source.clone();
    if let Some(to) = work.to {
        // A recovery that another job has ordered cannot be a part of this one.
        let backups = copies::backups_of(change.state, application, &service);
        wait_until(backups.is_none_or(|backups| backups.archive.pending_recovery().is_none()))?;
        OrderRecovery { application, service, to }.apply(change)?;
    } else {
        wait_for_orders(change.state, application, &service)?;
        let task = BackupTask::MakeFor(BackupReason::Clone);
        OrderBackup::new(application, service, task).apply(change)?;
    }

    work.stage = RestoreStage::BackingUp;
    Ok(())
}

/// The archive or the running server of the source, if it is a managed PostgreSQL.
fn unlisted_source(change: &Transition<'_>, work: &DataRestore) -> Result<Option<Backup>, Rejection> {
    let source = &work.source;
    let Some(to) = work.to else {
        return backups::running_server(change, source);
    };
    if !service_kinds::is_copied_as_files(change.state, source.application, &source.service) {
        return Ok(None);
    }

    let recovery = OrderRecovery { application: source.application, service: source.service.clone(), to };
    recovery.check_archived(change.state, change.now())?;
    let place =
        if *source == work.target { BackupLocation::Archive } else { BackupLocation::ArchiveOf(source.clone()) };
    Ok(Some(Backup::unlisted(to, place)))
}

/// Orders that an archive or a server is copied into the target, or into a copy next to it.
fn order_unlisted(change: &mut Transition<'_>, work: &mut DataRestore, source: Backup) -> Result<(), Rejection> {
    let target = &work.target;
    wait_for_orders(change.state, target.application, &target.service)?;

    if let Some(name) = &work.copy {
        copy_command(target, None, name).order(change, Some(source))?;
    } else {
        backups::order_unlisted(change, target, source)?;
    }

    work.stage = RestoreStage::Restoring;
    Ok(())
}

/// Orders that the obtained backup is loaded into the target, or into a copy next to it.
fn order_restore(change: &mut Transition<'_>, job: JobId, work: &mut DataRestore) -> Result<(), Rejection> {
    let source = &work.source;
    let target = &work.target;

    // The job records its backup, and uses the same one if this stage must wait and is tried again.
    let recorded_backup = change.state.jobs.get(&job).and_then(|record| record.story.as_ref()?.backup);
    let backup = recorded_backup.or_else(|| match work.to {
        Some(to) => recovery::recovered_backup(change.state, source.application, &source.service, to),
        None => transfer::backup_for(change.state, source.application, &source.service, BackupReason::Clone),
    });
    let backup = backup.ok_or_else(|| RejectionCode::Invalid.with("the new backup was deleted"))?;
    if let Some(record) = change.job(job) {
        record.story.get_or_insert_default().backup = Some(backup);
    }

    enter_step(change, job, StepName::Restore);
    wait_for_orders(change.state, target.application, &target.service)?;

    if let Some(name) = &work.copy {
        copy_command(target, Some(backup), name).apply(change)?;
    } else {
        let order = OrderBackup {
            application: target.application,
            service: target.service.clone(),
            task: BackupTask::Restore(Some(backup)),
            belongs_to: (source != target).then(|| source.clone()),
        };
        order.apply(change)?;
    }

    work.stage = RestoreStage::Restoring;
    Ok(())
}
