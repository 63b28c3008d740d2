//! Rehearsals: a release is tried in a temporary application that has a copy of production's data.
//!
//! ```text
//! Building ─► Planning ─► Creating ─► Restoring ─► Starting ─► VisitingBefore ─►
//! [ Migrating ─► VisitingMigrated ─► Switching ─► VisitingNew ─► ]     not in a proof of recovery
//! [ PlacingCommand ─► RunningCommand ─► ]                              only with a user's command
//! [ RollingBack ─► ]                                                   only for a new release with data
//! Concluding ─► Deleting
//! ```
//! Any failure leads to `Concluding`, so every rehearsal gets a verdict and deletes its copy.
//!
//! This file orders the stages. `checks` refuses what cannot be rehearsed, `release` derives the releases of the copy,
//! and `copy` begins its jobs, which are ordinary deployments, restores and a deletion. The leader makes all judgments
//! (`pacemaker_views::rehearsals`), and records them with [`ContinueRehearsal`].

pub mod checks;
mod copy;
pub mod login;
pub mod release;

use common::api::rehearsals::{Rehearsal, Verdict};
use common::id::{ApplicationId, JobId, VersionNumber};
use common::job::{JobFailure, JobKind, StepName};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_prepared;
use crate::job_steps::abort::AbortJob;
use crate::jobs::run::StartRun;
use crate::limits::REHEARSALS_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::rehearsals::rehearsal_with_copy;
use crate::lookups::verdicts;
use crate::procedures::{ABORTED_CODE, NewProcedure, REFUSED_CODE, begin_procedure, enter_step, within_procedure};
use crate::records::applications::VersionTarget;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale, wait_until};
use crate::records::procedures::{Progress, Work};
use crate::records::rehearsals::{RehearsalOrder, RehearsalStage, RunningRehearsal, StageFailure};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// Rehearses a release that is built, or proves the recovery of the current release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rehearse {
    /// The application in production.
    pub application: ApplicationId,
    /// The release. None, or the current release, asks for a proof of recovery.
    pub release: Option<VersionNumber>,
    /// The user's choices.
    pub order: RehearsalOrder,
}

/// Records the leader's work in a stage, and begins the next stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContinueRehearsal {
    /// The rehearsal.
    pub job: JobId,
    /// Fence: the stage that the leader has worked on.
    pub stage: RehearsalStage,
    /// The results so far, with those of this stage.
    pub report: Box<Rehearsal>,
    /// The user's command, in the stage that places it.
    pub run: Option<StartRun>,
}

/// Ends the trial of a rehearsal early. It still gets a verdict, and deletes its copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InterruptRehearsal {
    /// The rehearsal.
    pub job: JobId,
    /// The reason, for users.
    pub reason: String,
}

impl LogCommand for Rehearse {
    fn needs(&self) -> Option<Feature> {
        self.order.needs()
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let subject = self.release.map_or_else(|| "its recovery".to_owned(), |number| format!("release {number}"));
        let text = format!("rehearsed {subject} on a copy of the data{}", describe_command(&self.order));
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let application = state.find_application(self.application)?;
        let release = self.release.filter(|number| application.current != Some(*number));
        let version = release.map(|number| release::find_release(application, number)).transpose()?;

        checks::check_request(state, application, &self.order)?;
        if let Some(version) = version {
            check_prepared(application, version)?;
            checks::check_release(state, application, version)?;
        }

        let last_job = state.counters.job;
        Ok(Self { release, ..self.clone() }.begin(change, last_job))
    }
}

impl Rehearse {
    /// Begins a rehearsal that has been checked. A job that was begun after `last_job` builds its release.
    pub(crate) fn begin(&self, change: &mut Transition<'_>, last_job: u64) -> Outcome {
        let application = change.state.applications.get(&self.application);
        let current = application.and_then(|application| application.current).unwrap_or_default();
        let version = application.zip(self.release).and_then(|(application, number)| application.versions.get(&number));

        let mut steps = Vec::new();
        if version.is_some_and(|version| version.package.is_none()) {
            steps.push(StepName::Prepare);
        }
        steps.extend([StepName::Restore, StepName::Start]);
        if version.is_some_and(release::runs_release_commands) {
            steps.push(StepName::Release);
        }
        steps.push(StepName::Observe);

        let report = Rehearsal {
            job: JobId(change.state.counters.job.saturating_add(1)),
            release: self.release,
            current,
            started: change.now(),
            ..Rehearsal::default()
        };
        let work = Work::Rehearsal(Box::new(RunningRehearsal {
            original: self.application,
            order: self.order.clone(),
            stage: RehearsalStage::Building,
            copy: None,
            unrestored: Vec::new(),
            failure: None,
            report,
        }));

        let target = VersionTarget::new(self.application, self.release.unwrap_or(current));
        begin_procedure(change, NewProcedure { kind: JobKind::Rehearse, steps: &steps, target, work, last_job })
    }
}

/// The end of an entry of the audit log, which names the program that gets to see the data.
pub(crate) fn describe_command(order: &RehearsalOrder) -> String {
    order.command.as_ref().map(|command| format!(", and ran `{:.100}` there", command.program)).unwrap_or_default()
}

impl LogCommand for ContinueRehearsal {
    fn needs(&self) -> Option<Feature> {
        let mut downgraded = self.report.clone();
        downgraded.downgrade();
        (downgraded != self.report).then_some(Feature::RehearsalEvidence)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        within_procedure(change, self.job, |change, procedure| {
            let Work::Rehearsal(work) = &mut procedure.work else {
                return Err(stale("the job is not a rehearsal"));
            };
            if work.stage != self.stage || !self.is_complete() {
                return Err(stale("the rehearsal does not wait for these results"));
            }
            if self.stage == RehearsalStage::Planning && rehearsal_with_copy(change.state).is_some() {
                return Err(stale("another rehearsal has made its copy first"));
            }

            // The leader's results count even if the next stage is refused.
            work.report.clone_from(&self.report);
            if let Err(rejection) = self.begin_next_stage(change, work) {
                conclude_early(work, StageFailure::Interrupted(truncate_message(&rejection.message)));
            }
            Ok(Progress::Continued)
        })?;

        Ok(Outcome::Done)
    }
}

impl ContinueRehearsal {
    /// True if the stage is the leader's, and the command has what the stage must bring.
    const fn is_complete(&self) -> bool {
        match self.stage {
            RehearsalStage::Planning
            | RehearsalStage::VisitingBefore
            | RehearsalStage::VisitingMigrated
            | RehearsalStage::VisitingNew => true,
            RehearsalStage::PlacingCommand => self.run.is_some(),
            RehearsalStage::Concluding => self.report.verdict.is_some(),
            RehearsalStage::Building
            | RehearsalStage::Creating
            | RehearsalStage::Restoring
            | RehearsalStage::Starting
            | RehearsalStage::Migrating
            | RehearsalStage::Switching
            | RehearsalStage::RunningCommand
            | RehearsalStage::RollingBack
            | RehearsalStage::Deleting => false,
        }
    }

    fn begin_next_stage(&self, change: &mut Transition<'_>, work: &mut RunningRehearsal) -> Result<(), Rejection> {
        work.stage = match (self.stage, work.report.release, &self.run) {
            (RehearsalStage::Planning, _, _) => {
                copy::create(change, work)?;
                RehearsalStage::Creating
            }
            (RehearsalStage::VisitingBefore, Some(release), _) => {
                let has_commands = copy::migrate(change, work, release)?;
                enter_step(change, self.job, if has_commands { StepName::Release } else { StepName::Observe });
                RehearsalStage::Migrating
            }
            (RehearsalStage::VisitingMigrated, Some(release), _) => {
                copy::switch(change, work, release)?;
                RehearsalStage::Switching
            }
            (RehearsalStage::PlacingCommand, _, Some(run)) => {
                run.apply(change)?;
                RehearsalStage::RunningCommand
            }
            (RehearsalStage::Concluding, _, _) => RehearsalStage::Deleting,
            _ => {
                enter_step(change, self.job, StepName::Observe);
                if work.order.command.is_some() { RehearsalStage::PlacingCommand } else { end_trial(change, work)? }
            }
        };
        Ok(())
    }
}

impl LogCommand for InterruptRehearsal {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        within_procedure(change, self.job, |change, procedure| {
            let Work::Rehearsal(work) = &mut procedure.work else {
                return Err(stale("the job is not a rehearsal"));
            };
            if work.stage >= RehearsalStage::Concluding {
                return Err(stale("the rehearsal is already ending"));
            }

            for part in std::mem::take(&mut procedure.awaited) {
                // The deletion of the copy ends a part that refuses the abort.
                AbortJob { job: part }.apply(change).unwrap_or(Outcome::Done);
            }
            conclude_early(work, StageFailure::Interrupted(truncate_message(&self.reason)));
            Ok(Progress::Continued)
        })?;

        Ok(Outcome::Done)
    }
}

/// Begins the rollback in the copy, if the new release may have changed any data. Returns the next stage.
///
/// A process that is running may survive a migration that its start would not, for example because it checks the
/// version of the schema there.
fn end_trial(change: &mut Transition<'_>, work: &RunningRehearsal) -> Result<RehearsalStage, Rejection> {
    let may_have_migrated = work.report.release.is_some() && !work.report.data.is_empty();
    if !may_have_migrated || !change.state.supports(Feature::RehearsalEvidence) {
        return Ok(RehearsalStage::Concluding);
    }

    copy::roll_back(change, work)?;
    Ok(RehearsalStage::RollingBack)
}

fn conclude_early(work: &mut RunningRehearsal, failure: StageFailure) {
    work.failure = Some(failure);
    work.stage = RehearsalStage::Concluding;
}

/// Begins the stage that follows a part, or ends the rehearsal. `failure` is the failure of that part, or an abort.
pub(super) fn advance_rehearsal(
    change: &mut Transition<'_>,
    job: JobId,
    work: &mut RunningRehearsal,
    failure: Option<JobFailure>,
) -> Result<Progress, Rejection> {
    if let Some(failure) = failure
        && work.stage < RehearsalStage::Concluding
    {
        let failure = if [ABORTED_CODE, REFUSED_CODE].contains(&failure.code.as_str()) {
            StageFailure::Interrupted(failure.message)
        } else {
            StageFailure::Failed(work.stage, Box::new(failure))
        };
        conclude_early(work, failure);
        return Ok(Progress::Continued);
    }

    work.stage = match work.stage {
        RehearsalStage::Building => {
            enter_step(change, job, StepName::Restore);
            RehearsalStage::Planning
        }
        RehearsalStage::Creating | RehearsalStage::Restoring if !work.unrestored.is_empty() => {
            copy::restore_next(change, work)?;
            RehearsalStage::Restoring
        }
        RehearsalStage::Creating | RehearsalStage::Restoring => {
            copy::start(change, work)?;
            enter_step(change, job, StepName::Start);
            RehearsalStage::Starting
        }
        RehearsalStage::Starting => RehearsalStage::VisitingBefore,
        RehearsalStage::Migrating => {
            enter_step(change, job, StepName::Observe);
            RehearsalStage::VisitingMigrated
        }
        RehearsalStage::Switching => RehearsalStage::VisitingNew,
        RehearsalStage::RunningCommand => end_trial(change, work)?,
        RehearsalStage::RollingBack => RehearsalStage::Concluding,
        RehearsalStage::Deleting => return delete_and_end(change, work),
        RehearsalStage::Planning
        | RehearsalStage::VisitingBefore
        | RehearsalStage::VisitingMigrated
        | RehearsalStage::VisitingNew
        | RehearsalStage::PlacingCommand
        | RehearsalStage::Concluding => return Err(RejectionCode::Busy.with("")),
    };
    Ok(Progress::Continued)
}

/// Deletes the copy. Once it is gone, keeps the results, and ends the job with the verdict.
fn delete_and_end(change: &mut Transition<'_>, work: &RunningRehearsal) -> Result<Progress, Rejection> {
    if let Some(id) = work.copy_id().filter(|id| change.state.applications.contains_key(id)) {
        // A refusal would come back to this stage at once, so it only makes the stage wait.
        wait_until(copy::delete(change, id).is_ok())?;
        return Ok(Progress::Continued);
    }

    let report = Rehearsal { finished: Some(change.now()), ..work.report.clone() };
    let message = report.problems.first().map(|problem| problem.message.clone()).unwrap_or_default();
    let failure = report.verdict.and_then(Verdict::failure_code);

    let keeps_warnings = change.state.supports(Feature::RehearsalEvidence);
    if let Some(application) = change.application(work.original) {
        application.rehearsals.push(report);
        let warnings = if keeps_warnings { verdicts::results_with_warnings(application) } else { Vec::new() };
        drop_old_results(&mut application.rehearsals, &warnings);
    }
    Ok(Progress::Ended(failure.map(|code| JobFailure::new(StepName::Observe, code, message))))
}

/// Drops the results beyond the limit. The last proof of a recovery and the results of these jobs stay.
fn drop_old_results(results: &mut Vec<Rehearsal>, needed: &[JobId]) {
    let last_proof = results.iter().rfind(|result| result.recovery_time.is_some()).map(|result| result.job);
    let oldest_kept = results.iter().rev().take(REHEARSALS_KEPT).map(|result| result.job).min();
    results.retain(|result| {
        Some(result.job) >= oldest_kept || Some(result.job) == last_proof || needed.contains(&result.job)
    });
}
