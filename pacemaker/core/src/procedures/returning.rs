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
use common::protocol::Feature;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use super::NewProcedure;
use crate::applications::check_idle;
use crate::data::archives::recovery::OrderRecovery;
use crate::definition::stopping::SetStopped;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::{Application, VersionTarget};
use crate::records::backups::orders::BackupOrder;
use crate::records::definitions::Definition;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, wait_until};
use crate::records::procedures::{Progress, Return, ReturnStage, Work};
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
    const NEEDS: Option<Feature> = Some(Feature::WholePoints);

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
        let is_missing_data = work.restores_data() && change.state.is_missing_data(application);
        let version_before = application.current_or_newest().map(|version| version.number);
        let stopped = is_missing_data.then_some(Stopped::All);
        change.define_as_point(id, &work, stopped)?;
        change.stop_other_releases(id);

        let mut steps = vec![StepName::Promote];
        if work.restores_data() {
            change.abort_restores_into(id);
            steps.push(StepName::Restore);
        }
        if is_missing_data {
            work.stage = ReturnStage::Recovering;
        }

        let running_job = change.state.find_application(id)?.job;
        let new_version = running_job.and_then(|job| change.target_of(job)).map(|(_, version)| version);
        let target = VersionTarget::new(id, new_version.or(version_before).unwrap_or_default());
        let outcome = change.begin_procedure(NewProcedure {
            kind: JobKind::Restore,
            steps: &steps,
            target,
            work: Work::Return(Box::new(work)),
            last_job,
        });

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
        let point = state.find_point(application, self.point, now)?;
        let before = state.definition_of(application);
        let wanted = state.definition_at(application, point);
        let sources = if self.keeps_data { BTreeMap::new() } else { point.services.clone() };

        let has_lost_data = !self.keeps_data && !point.deleted.is_empty();
        let is_incomplete = !point.has_definition || has_lost_data;
        let has_nothing_left = is_incomplete && sources.is_empty() && wanted == before;
        if application.current.is_none() || has_nothing_left {
            let reason = format!("point {} has no earlier release or data that still exists", self.point);
            return Err(RejectionCode::Invalid.with(reason));
        }

        for (service, backup) in &sources {
            state.check_restorable(application, service)?;
            if backup.is_some() {
                state.backup(application.id, service, *backup)?;
            }
        }

        // The point's release would wait forever for a lost service that the return does not restore.
        if !sources.is_empty() || state.release_for(application, &wanted)?.is_some() {
            for service in wanted.code.iter().flat_map(|code| &code.spec.services) {
                if !sources.contains_key(&service.name) {
                    state.check_not_lost(application, &service.name)?;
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

impl State {
    /// The return that is in progress for an application.
    pub(crate) fn return_of(&self, application: &Application) -> Option<&Return> {
        let Work::Return(work) = &self.procedures.get(&application.procedure?)?.work else {
            return None;
        };
        Some(work.as_ref())
    }

    /// The definition of an application, without the stop that a return ends by itself.
    pub(crate) fn lasting_definition(&self, application: &Application) -> Definition {
        let mut definition = self.definition_of(application);
        if let Some(work) = self.return_of(application) {
            definition.stopped = work.wanted.stopped;
        }
        definition
    }

    /// The number of the backup that holds the data of a service that a job has replaced.
    fn replaced_by(&self, job: JobId, service: &ServiceName) -> Option<u64> {
        let job = self.job(job)?;
        let replaced = self.backups_of(job.application, service)?.kept.iter().rfind(|backup| {
            let is_replaced_data = backup.expires.is_some() && backup.occasion.is_none() && backup.copy.is_none();
            backup.at > job.created && is_replaced_data
        })?;
        Some(replaced.number)
    }

    /// Fails if the last release that a job has begun has not become current.
    fn check_released(&self, job: JobId) -> Result<(), Rejection> {
        let parts = self.job(job).into_iter().flat_map(|job| &job.parts);
        let release = parts.filter_map(|id| self.job(*id)).rfind(|part| part.kind == JobKind::Rollback);
        if let Some(part) = release
            && part.state != JobState::Succeeded
        {
            return Err(RejectionCode::VersionState
                .with(format!("the release of the point has not become current: `pm why job:{}` says why", part.id)));
        }
        Ok(())
    }
}

/// True if an instance did not start. The promotion counts too, because exclusive types start during it.
const fn is_failed_start(failure: &JobFailure) -> bool {
    failure.instance.is_some()
        && matches!(
            failure.step,
            StepName::Register | StepName::Start | StepName::Healthy | StepName::Route | StepName::Promote
        )
}

impl Transition<'_> {
    /// Begins the next stage of a return, or ends it. `failure` is the failure of the previous stage, or an abort.
    pub(super) fn advance_return(
        &mut self,
        job: JobId,
        work: &mut Return,
        failure: Option<JobFailure>,
    ) -> Result<Progress, Rejection> {
        let Some((id, _)) = self.target_of(job).filter(|(id, _)| self.state.applications.contains_key(id)) else {
            return Ok(Progress::Ended(failure));
        };

        match (work.stage, failure) {
            (ReturnStage::Defining, Some(failure)) if is_failed_start(&failure) && work.restores_data() => {
                work.stage = ReturnStage::DefiningStopped;
                let text = format!(
                    "the earlier release did not start on the present data, so the application is stopped until that \
                     is restored: {}",
                    failure.message
                );
                self.add_notice(job, &text);
                self.adopt_changes(id, work)?;
                self.define_as_point(id, work, Some(Stopped::All))?;
            }
            (ReturnStage::Defining | ReturnStage::DefiningStopped, None) => {
                work.stage = ReturnStage::Recovering;
            }
            (ReturnStage::Recovering, None) if !work.restores_data() => {
                work.stage = ReturnStage::Restoring;
            }
            (ReturnStage::Recovering, None) => self.restore_point(job, id, work)?,
            (ReturnStage::Restoring, None) => self.restore_running_state(job, id, work)?,
            (ReturnStage::Starting, None) => return Ok(Progress::Ended(None)),
            (ReturnStage::Restoring | ReturnStage::Starting, Some(failure)) => {
                wait_until(self.state.find_application(id)?.orders().next().is_none())?;
                work.stage = ReturnStage::RevertingData;
                work.cause = Some(failure);
                let replaced: BTreeMap<_, _> = work
                    .sources
                    .keys()
                    .filter_map(|service| Some((service.clone(), self.state.replaced_by(job, service)?)))
                    .collect();
                self.restore_together(id, &replaced)?;
            }
            (ReturnStage::Defining | ReturnStage::DefiningStopped | ReturnStage::Recovering, failure) => {
                work.stage = ReturnStage::RevertingData;
                work.cause = failure;
            }
            (ReturnStage::RevertingData, failure) => {
                work.add_to_cause(failure);
                self.revert_definition(id, work)?;
            }
            (ReturnStage::Reverting, failure) => {
                work.add_to_cause(failure);
                // The return's own stop ends, even if the earlier release could not come back.
                self.set_stopped(id, work.before.stopped);
                return Ok(Progress::Ended(work.cause.take()));
            }
        }

        Ok(Progress::Continued)
    }

    /// Gives an application the definition of the point. If it is stopped, it stays so until the data is back.
    fn define_as_point(&mut self, id: ApplicationId, work: &Return, stopped: Option<Stopped>) -> Result<(), Rejection> {
        let wanted =
            Definition { stopped: stopped.or(work.before.stopped).or(work.wanted.stopped), ..work.wanted.clone() };
        self.reinstate(id, &wanted, &work.wanted_lenders, format!("returned to point {}", work.point))
    }

    /// Gives both definitions of a return the rules that users have changed since it began, such as a new password.
    fn adopt_changes(&self, id: ApplicationId, work: &mut Return) -> Result<(), Rejection> {
        let present = self.state.definition_of(self.state.find_application(id)?);
        work.before = work.before.clone().with_changes(&work.wanted, present.clone());
        work.wanted = work.wanted.clone().with_changes(&work.wanted, present);
        Ok(())
    }

    /// Replays one archive after the other, and then restores all backups.
    fn restore_point(&mut self, job: JobId, id: ApplicationId, work: &mut Return) -> Result<(), Rejection> {
        self.enter_step(job, StepName::Restore);
        if self.state.find_application(id)?.warm.is_some() {
            self.stop_warm(id);
        }

        let mut backups = BTreeMap::new();
        for (service, backup) in &mut work.sources {
            *backup = backup.or_else(|| self.state.recovered_backup(id, service, work.at));
            let Some(number) = *backup else {
                let order = OrderRecovery { application: id, service: service.clone(), to: work.at };
                order.apply(self)?;
                return wait_until(false);
            };
            backups.insert(service.clone(), number);
        }

        let application = self.state.find_application(id)?;
        let has_no_orders = application.orders().next().is_none();
        let mut other_versions =
            application.versions.values().filter(|version| application.current != Some(version.number));
        wait_until(has_no_orders && other_versions.all(|version| self.state.has_no_writers(version)))?;

        self.restore_together(id, &backups)?;
        // A command that was started after the point would write to the restored data.
        self.end_runs(id);
        work.stage = ReturnStage::Restoring;
        Ok(())
    }

    /// Restores backups as a set: no service's data is replaced until all backups are loaded.
    fn restore_together(&mut self, id: ApplicationId, backups: &BTreeMap<ServiceName, u64>) -> Result<(), Rejection> {
        let set = Some(BackupSet { number: 0, size: backups.len(), is_for_cluster: false });
        let mut orders = Vec::new();
        for (service, number) in backups {
            let backup = self.state.backup(id, service, Some(*number))?;
            orders.push((service.clone(), BackupOrder { set, ..BackupOrder::restore(backup) }));
        }
        self.restore_set(id, orders)
    }

    /// Starts or stops the application, depending on whether it was running at the point.
    fn restore_running_state(&mut self, job: JobId, id: ApplicationId, work: &mut Return) -> Result<(), Rejection> {
        let application = self.state.find_application(id)?;
        wait_until(application.job.is_none())?;
        self.state.check_released(job)?;

        // With a database on a new server, the application can start only in the release that follows this job.
        let must_start = application.stopped.is_some() && work.wanted.stopped.is_none() && !application.needs_release;
        let current = application.current;

        work.stage = ReturnStage::Starting;
        if let Some(version) = current {
            self.retarget(job, version);
        }

        if must_start {
            self.enter_step(job, StepName::Start);
            SetStopped { application: id, is_stopped: false }.apply(self)?;
        }
        self.set_stopped(id, work.wanted.stopped);
        Ok(())
    }

    fn revert_definition(&mut self, id: ApplicationId, work: &mut Return) -> Result<(), Rejection> {
        self.adopt_changes(id, work)?;
        // A release that waits for missing data would never start.
        if let Some(job) = self.state.find_application(id)?.job {
            self.end_and_undo(job, None);
        }

        work.stage = ReturnStage::Reverting;
        let summary = format!("went back after the return to point {} had failed", work.point);
        self.reinstate(id, &work.before, &work.lenders_before, summary)
    }
}

impl Return {
    /// True if the return replaces the data of at least one service.
    pub(crate) fn restores_data(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Appends a failure on the way back to the failure that made the return go back.
    fn add_to_cause(&mut self, failure: Option<JobFailure>) {
        // An abort is the cause itself, not a second failure.
        if let Some(failure) = failure
            && failure.code != "aborted"
            && let Some(cause) = &mut self.cause
        {
            cause.message =
                format!("{}. Going back has failed too: {}", cause.message.trim_end_matches('.'), failure.message);
        }
    }
}
