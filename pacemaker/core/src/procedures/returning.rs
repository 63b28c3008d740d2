//! The return to a point, as one job.
//!
//! ```text
//! Defining ─► Recovering ─► Restoring ─► Starting          any failure ─► RevertingData ─► Reverting
//!    └─ it cannot start on today's data ─► DefiningStopped
//! ```
//! The definition comes first, so that a harmful release or cron does not get the restored data.

use std::collections::BTreeMap;

use common::api::backups::BackupSet;
use common::api::definitions::Stopped;
use common::id::{ApplicationId, JobId, ServiceName};
use common::job::{JobFailure, JobKind, JobState, StepName};
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_idle;
use crate::crons::assigned::interrupt_commands;
use crate::data::archives::recovery::{self, OrderRecovery};
use crate::data::backups;
use crate::data::backups::sets::restore_set;
use crate::definition::operations::with_changes;
use crate::definition::stopping::{self, SetStopped};
use crate::definition::{returning, transfer};
use crate::jobs::lifecycle::{self, end_and_undo, target_of};
use crate::jobs::run::end_runs;
use crate::jobs::story;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::definitions::definition_of;
use crate::lookups::{copies, losses, service_kinds};
use crate::procedures::{NewProcedure, begin_procedure, enter_step, restoring};
use crate::protection;
use crate::records::applications::{Application, VersionTarget};
use crate::records::backups::orders::BackupOrder;
use crate::records::backups::{Backup, BackupLocation};
use crate::records::definitions::Definition;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, wait_until};
use crate::records::procedures::{Progress, Return, ReturnStage, Work};
use crate::releases::warm::{stop_warm, watched_previous};
use crate::state::State;
use crate::transition::Transition;

/// Gives an application the definition of a point, and the data of that point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnToPoint {
    /// The protected application.
    pub application: ApplicationId,
    /// The number of the point.
    pub point: u64,
    /// True to leave the data as it is.
    pub keeps_data: bool,
}

impl LogCommand for ReturnToPoint {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let scope = if self.keeps_data { ", without its data" } else { "" };
        let text = format!("returned to point {}{scope}", self.point);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.application;
        let last_job = change.state.counters.job;
        let application = change.state.find_application(id)?;
        check_idle(application)?;
        let mut work = self.plan(change.state, application, change.now())?;

        // Nothing can start without its data, so the release cannot be tried first.
        let is_missing_data = restores_data(&work) && losses::is_missing_data(change.state, application);
        let version_before = application.current_or_newest().map(|version| version.number);
        let stopped = is_missing_data.then_some(Stopped::All);
        define_as_point(change, id, &work, stopped)?;
        returning::stop_other_releases(change, id);

        let mut steps = vec![StepName::Promote];
        if restores_data(&work) {
            restoring::abort_restores_into(change, id);
            steps.push(StepName::Restore);
        }
        if is_missing_data {
            work.stage = ReturnStage::Recovering;
        }

        let running_job = change.state.find_application(id)?.job;
        let new_version = running_job.and_then(|job| target_of(change, job)).map(|(_, version)| version);
        let target = VersionTarget::new(id, new_version.or(version_before).unwrap_or_default());
        let outcome = begin_procedure(
            change,
            NewProcedure {
                kind: JobKind::Restore,
                steps: &steps,
                target,
                work: Work::Return(Box::new(work)),
                last_job,
            },
        );

        if let Outcome::Job { job, .. } = outcome {
            if let Some(record) = change.job(job) {
                record.job.point = Some(self.point);
            }
            // The point's release is placed only when the data is back, so the procedure must not wait for it.
            if is_missing_data && let Some(procedure) = change.state.procedures.get_mut(&job) {
                procedure.awaited.clear();
            }
        }

        Ok(outcome)
    }
}

impl ReturnToPoint {
    /// Checks that the return is possible, and works out what it must change.
    fn plan(self, state: &State, application: &Application, now: Timestamp) -> Result<Return, Rejection> {
        let point = protection::find_point(state, application, self.point, now)?;
        let before = definition_of(state, application);
        let wanted = returning::definition_at(state, application, point);
        let sources = if self.keeps_data { BTreeMap::new() } else { point.services.clone() };

        let has_lost_data = !self.keeps_data && !point.deleted.is_empty();
        let is_incomplete = !point.has_definition || has_lost_data;
        let has_nothing_left = is_incomplete && sources.is_empty() && wanted == before;
        if application.current.is_none() || has_nothing_left {
            let reason = format!("point {} has no earlier release or data that still exists", self.point);
            return Err(RejectionCode::Invalid.with(reason));
        }

        for (service, backup) in &sources {
            backups::check_restorable(state, application, service)?;
            if backup.is_some() {
                copies::backup(state, application.id, service, *backup)?;
            }
        }

        // The point's release would wait forever for a lost service that the return does not restore.
        if !sources.is_empty() || returning::release_for(state, application, &wanted)?.is_some() {
            for service in wanted.code.iter().flat_map(|code| &code.spec.services) {
                if !sources.contains_key(&service.name) {
                    losses::check_not_lost(state, application, &service.name)?;
                }
            }
        }

        // Only the borrowed services that had another origin at the point change their lender.
        let stored = application.protection.as_ref().and_then(|protection| protection.definition_at(self.point));
        let mut wanted_lenders = stored.map(|stored| stored.lenders.clone()).unwrap_or_default();
        wanted_lenders.retain(|name, origin| application.borrowed.get(name) != Some(origin));
        let mut lenders_before = application.borrowed.clone();
        lenders_before.retain(|name, _| wanted_lenders.contains_key(name));

        Ok(Return {
            point: self.point,
            at: point.at,
            before,
            wanted,
            lenders_before,
            wanted_lenders,
            sources,
            stage: ReturnStage::Defining,
            cause: None,
        })
    }
}

/// The number of the backup that holds the data of a service that a job has replaced.
fn replaced_by(state: &State, job: JobId, service: &ServiceName) -> Option<u64> {
    let job = state.job(job)?;
    let backups = copies::backups_of(state, job.application, service)?;
    let replaced = backups.kept.iter().rfind(|backup| backup.at > job.created && backup.is_replaced_data())?;
    Some(replaced.number)
}

/// Fails if the last release that a job has begun has not become current.
fn check_released(state: &State, job: JobId) -> Result<(), Rejection> {
    let parts = state.job(job).into_iter().flat_map(|job| &job.parts);
    let release = parts.filter_map(|id| state.job(*id)).rfind(|part| part.kind == JobKind::Rollback);
    if let Some(part) = release
        && part.state != JobState::Succeeded
    {
        return Err(RejectionCode::VersionState
            .with(format!("the release of the point has not become current: `pm why job:{}` says why", part.id)));
    }
    Ok(())
}

/// True if an instance did not start. The promotion counts too, because exclusive types start during it.
const fn is_failed_start(failure: &JobFailure) -> bool {
    failure.instance.is_some()
        && matches!(
            failure.step,
            StepName::Register | StepName::Start | StepName::Healthy | StepName::Route | StepName::Promote
        )
}

/// Begins the next stage of a return, or ends it. `failure` is the failure of the previous stage, or an abort.
pub(super) fn advance_return(
    change: &mut Transition<'_>,
    job: JobId,
    work: &mut Return,
    failure: Option<JobFailure>,
) -> Result<Progress, Rejection> {
    let Some((id, _)) = target_of(change, job).filter(|(id, _)| change.state.applications.contains_key(id)) else {
        return Ok(Progress::Ended(failure));
    };

    match (work.stage, failure) {
        (ReturnStage::Defining, Some(failure)) if is_failed_start(&failure) && restores_data(work) => {
            work.stage = ReturnStage::DefiningStopped;
            let text = format!(
                "the earlier release did not start on the present data, so the application is stopped until that \
                 is restored: {}",
                failure.message
            );
            story::add_notice(change, job, &text);
            adopt_changes(change, id, work)?;
            define_as_point(change, id, work, Some(Stopped::All))?;
        }
        (ReturnStage::Defining | ReturnStage::DefiningStopped, None) => {
            work.stage = ReturnStage::Recovering;
        }
        (ReturnStage::Recovering, None) if !restores_data(work) => {
            work.stage = ReturnStage::Restoring;
        }
        (ReturnStage::Recovering, None) => restore_point(change, job, id, work)?,
        (ReturnStage::Restoring, None) => restore_running_state(change, job, id, work)?,
        (ReturnStage::Starting, None) => return Ok(Progress::Ended(None)),
        (ReturnStage::Restoring | ReturnStage::Starting, Some(failure)) => {
            wait_until(change.state.find_application(id)?.orders().next().is_none())?;
            work.stage = ReturnStage::RevertingData;
            work.cause = Some(failure);
            let replaced: BTreeMap<_, _> = work
                .sources
                .keys()
                .filter_map(|service| Some((service.clone(), Some(replaced_by(change.state, job, service)?))))
                .collect();
            restore_together(change, id, work.at, &replaced)?;
        }
        (ReturnStage::Defining | ReturnStage::DefiningStopped | ReturnStage::Recovering, failure) => {
            work.stage = ReturnStage::RevertingData;
            work.cause = failure;
        }
        (ReturnStage::RevertingData, failure) => {
            add_to_cause(work, failure);
            revert_definition(change, id, work)?;
        }
        (ReturnStage::Reverting, failure) => {
            add_to_cause(work, failure);
            // The return's own stop ends, even if the earlier release could not come back.
            stopping::set_stopped(change, id, work.before.stopped);
            return Ok(Progress::Ended(work.cause.take()));
        }
    }

    Ok(Progress::Continued)
}

/// Gives an application the definition of the point. If it is stopped, it stays so until the data is back.
fn define_as_point(
    change: &mut Transition<'_>,
    id: ApplicationId,
    work: &Return,
    stopped: Option<Stopped>,
) -> Result<(), Rejection> {
    let wanted = Definition { stopped: stopped.or(work.before.stopped).or(work.wanted.stopped), ..work.wanted.clone() };
    returning::reinstate(change, id, &wanted, &work.wanted_lenders, format!("returned to point {}", work.point))
}

/// Gives both definitions of a return the rules that users have changed since it began, such as a new password.
fn adopt_changes(change: &Transition<'_>, id: ApplicationId, work: &mut Return) -> Result<(), Rejection> {
    let present = definition_of(change.state, change.state.find_application(id)?);
    work.before = with_changes(work.before.clone(), &work.wanted, present.clone());
    work.wanted = with_changes(work.wanted.clone(), &work.wanted, present);
    Ok(())
}

/// Restores the data of all services.
fn restore_point(
    change: &mut Transition<'_>,
    job: JobId,
    id: ApplicationId,
    work: &mut Return,
) -> Result<(), Rejection> {
    enter_step(change, job, StepName::Restore);
    if watched_previous(change.state, change.state.find_application(id)?).is_some() {
        stop_warm(change, id);
    }

    let mut backups = BTreeMap::new();
    for (service, backup) in &mut work.sources {
        *backup = backup.or_else(|| recovery::recovered_backup(change.state, id, service, work.at));
        if backup.is_none() {
            let recovery = OrderRecovery { application: id, service: service.clone(), to: work.at };
            if !service_kinds::is_copied_as_files(change.state, id, service) {
                recovery.apply(change)?;
                return wait_until(false);
            }
            recovery.check_archived(change.state, change.now())?;
        }
        backups.insert(service.clone(), *backup);
    }

    let application = change.state.find_application(id)?;
    let has_no_orders = application.orders().next().is_none();
    let mut other_versions =
        application.versions.values().filter(|version| application.current != Some(version.number));
    wait_until(has_no_orders && other_versions.all(|version| transfer::has_no_writers(change.state, version)))?;

    restore_together(change, id, work.at, &backups)?;
    // A command that was started after the point would write to the restored data.
    end_runs(change, id);
    interrupt_commands(change, id);
    work.stage = ReturnStage::Restoring;
    Ok(())
}

/// Restores backups as a set: no service's data is replaced until all backups are loaded. A service without a number
/// is recovered from its archive, as it was `at` that time.
fn restore_together(
    change: &mut Transition<'_>,
    id: ApplicationId,
    at: Timestamp,
    backups: &BTreeMap<ServiceName, Option<u64>>,
) -> Result<(), Rejection> {
    let set = Some(BackupSet { number: 0, size: backups.len(), is_for_cluster: false });
    let mut orders = Vec::new();
    for (service, number) in backups {
        let backup = match number {
            Some(_) => copies::backup(change.state, id, service, *number)?,
            None => Backup::unlisted(at, BackupLocation::Archive),
        };
        orders.push((service.clone(), BackupOrder { set, ..BackupOrder::restore(backup) }));
    }
    restore_set(change, id, orders)
}

/// Starts or stops the application, depending on whether it was running at the point.
fn restore_running_state(
    change: &mut Transition<'_>,
    job: JobId,
    id: ApplicationId,
    work: &mut Return,
) -> Result<(), Rejection> {
    let application = change.state.find_application(id)?;
    wait_until(application.job.is_none())?;
    check_released(change.state, job)?;

    // With a database on a new server, the application can start only in the release that follows this job.
    let must_start = application.stopped.is_some() && work.wanted.stopped.is_none() && !application.needs_release;
    let current = application.current;

    work.stage = ReturnStage::Starting;
    if let Some(version) = current {
        lifecycle::retarget(change, job, version);
    }

    if must_start {
        enter_step(change, job, StepName::Start);
        SetStopped { application: id, is_stopped: false }.apply(change)?;
    }
    stopping::set_stopped(change, id, work.wanted.stopped);
    Ok(())
}

fn revert_definition(change: &mut Transition<'_>, id: ApplicationId, work: &mut Return) -> Result<(), Rejection> {
    adopt_changes(change, id, work)?;
    // A release that waits for missing data would never start.
    if let Some(job) = change.state.find_application(id)?.job {
        end_and_undo(change, job, None);
    }

    work.stage = ReturnStage::Reverting;
    let summary = format!("went back after the return to point {} had failed", work.point);
    returning::reinstate(change, id, &work.before, &work.lenders_before, summary)
}

/// True if the return replaces the data of at least one service.
pub fn restores_data(returning: &Return) -> bool {
    !returning.sources.is_empty()
}

/// Appends a failure on the way back to the failure that made the return go back.
fn add_to_cause(returning: &mut Return, failure: Option<JobFailure>) {
    // An abort is the cause itself, not a second failure.
    if let Some(failure) = failure
        && failure.code != "aborted"
        && let Some(cause) = &mut returning.cause
    {
        cause.message =
            format!("{}. Going back has failed too: {}", cause.message.trim_end_matches('.'), failure.message);
    }
}
