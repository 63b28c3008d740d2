//! Observing a deployment: a first start is corrected, its new databases are kept, and the first page is visited.
//!
//! ```text
//! Deploying ───────────────► Visiting ──► Keeping ──► the job ends
//!    └─► Correcting ⇄ Retrying ──┘
//! ```
//! The procedure continues the deployment's own job, so a caller who follows that job sees the whole result. The leader
//! reads output and manifests, whose rules change between releases, and records what it has decided in the log.

use common::application::keep::{self, KeptPath};
use common::id::JobId;
use common::job::{JobFailure, JobState, StepName};
use common::plan::PlanItem;
use serde::{Deserialize, Serialize};

use crate::definition::define::Define;
use crate::jobs::lifecycle::{self, waiting_step};
use crate::jobs::story;
use crate::kept_paths::{self, KeepPaths};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::jobs;
use crate::procedures::{enter_step, has_last_part_succeeded, within_procedure};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::procedures::{FirstStart, FirstStartStage, Progress, Work};
use crate::state::State;
use crate::transition::Transition;

/// The maximum number of further starts: one for the databases of the release commands, and the others for ports.
const RETRIES_MAX: usize = 3;

/// Records what the leader has found out about a deployment, and begins the remedy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ContinueFirstStart {
    /// The deployment.
    pub job: JobId,
    /// The notices and the warnings.
    pub findings: Vec<PlanItem>,
    /// The remedy to apply. `None` ends the job.
    pub remedy: Option<Remedy>,
}

/// A change that completes a first start.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Remedy {
    /// The release starts again with another definition.
    Retry(Box<Define>),
    /// The databases that the release has created are kept.
    Keep(KeepPaths),
}

impl LogCommand for ContinueFirstStart {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        match self.remedy.as_ref()? {
            Remedy::Retry(command) => command.audit(state),
            Remedy::Keep(command) => command.audit(state),
        }
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        within_procedure(change, self.job, |change, procedure| {
            let Work::FirstStart(work) = &mut procedure.work else {
                return Err(stale("the job is not a deployment"));
            };

            match (work.stage.clone(), &self.remedy) {
                (FirstStartStage::Correcting(failure), None) => {
                    story::add_findings(change, self.job, &self.findings);
                    Ok(Progress::Ended(Some(failure)))
                }
                (FirstStartStage::Correcting(failure), Some(Remedy::Retry(command))) => {
                    work.stage = FirstStartStage::Retrying;
                    Ok(self.retry(change, command, failure))
                }
                (FirstStartStage::Visiting, None) => {
                    story::add_findings(change, self.job, &self.findings);
                    Ok(Progress::Ended(None))
                }
                (FirstStartStage::Visiting, Some(Remedy::Keep(command))) => {
                    work.stage = FirstStartStage::Keeping;
                    Ok(self.apply_keep_paths(change, command))
                }
                _ => Err(stale("the deployment has already continued")),
            }
        })?;

        Ok(Outcome::Done)
    }
}

impl ContinueFirstStart {
    fn retry(&self, change: &mut Transition<'_>, command: &Define, failure: JobFailure) -> Progress {
        match command.apply(change) {
            Ok(outcome) => {
                story::add_findings(change, self.job, &self.findings);
                if let Outcome::Job { application, version, .. } = outcome {
                    lifecycle::retarget(change, self.job, version);
                    if command.wanted.keep != command.before.keep {
                        let cost = kept_paths::cost_of_keeping(change.state, application);
                        story::add_findings(change, self.job, &Vec::from_iter(cost.map(PlanItem::notice)));
                    }
                }
                Progress::Continued
            }
            Err(rejection) => {
                story::add_findings(change, self.job, &[not_corrected(&rejection)]);
                Progress::Ended(Some(failure))
            }
        }
    }

    fn apply_keep_paths(&self, change: &mut Transition<'_>, command: &KeepPaths) -> Progress {
        let mut findings = self.findings.clone();
        match command.apply(change) {
            Ok(_) => {
                findings.push(keeping_notice(&command.paths, &command.instead_of));
                let cost = kept_paths::cost_of_keeping(change.state, command.application);
                findings.extend(cost.map(PlanItem::notice));
            }
            Err(rejection) => findings.push(not_kept(&rejection.message)),
        }

        story::add_findings(change, self.job, &findings);
        Progress::Continued
    }
}

/// The notice that the paths at which data was found are now kept.
pub fn keeping_notice(paths: &[KeptPath], instead_of: &[KeptPath]) -> PlanItem {
    PlanItem::notice(keep::describe_found(paths, instead_of))
}

/// The notice that the correction of a first start was refused.
pub fn not_corrected(rejection: &Rejection) -> PlanItem {
    PlanItem::notice(format!("could not correct the first start: {}", rejection.message))
}

/// The warning for databases that a deployment has found, but could not keep.
pub fn not_kept(reason: &str) -> PlanItem {
    PlanItem::warning(format!("could not keep its data, which the next deployment replaces: {reason}"))
}

pub(super) fn advance_first_start(
    change: &mut Transition<'_>,
    job: JobId,
    work: &mut FirstStart,
    failure: Option<JobFailure>,
    is_aborted: bool,
) -> Result<Progress, Rejection> {
    let waiting = || Err(RejectionCode::Busy.with(""));
    let (Some(record), Some(_)) = (change.state.jobs.get(&job), jobs::release_of(change.state, job)) else {
        return Ok(Progress::Ended(None));
    };

    let failure = match &work.stage {
        FirstStartStage::Deploying => match (&record.job.failure, record.step()) {
            (Some(failure), _) => Some(failure.clone()),
            (None, Some(StepName::Observe)) => None,
            (None, Some(_)) => return waiting(),
            (None, None) => return Ok(Progress::Ended(None)),
        },
        FirstStartStage::Retrying => {
            adopt_steps(change, job);
            if has_last_part_succeeded(change.state, job) { None } else { failure }
        }
        FirstStartStage::Correcting(_) | FirstStartStage::Visiting if !is_aborted => {
            return waiting();
        }
        FirstStartStage::Correcting(_) => return Ok(Progress::Ended(failure)),
        // The release is current, so the deployment has succeeded, whatever happens now.
        FirstStartStage::Visiting => return Ok(Progress::Ended(None)),
        FirstStartStage::Keeping => {
            // Keeping makes another release, whose number and URL are the result.
            if let Some(current) = jobs::release_of(change.state, job).and_then(|(application, _)| application.current)
            {
                lifecycle::retarget(change, job, current);
            }
            let failure = if has_last_part_succeeded(change.state, job) { None } else { failure };
            story::add_findings(change, job, &Vec::from_iter(failure.map(|failure| not_kept(&failure.message))));
            return Ok(Progress::Ended(None));
        }
    };

    let Some(failure) = failure else {
        enter_step(change, job, StepName::Observe);
        work.stage = FirstStartStage::Visiting;
        return Ok(Progress::Continued);
    };

    let has_retries_left = change.state.job(job).is_some_and(|job| job.parts.len() < RETRIES_MAX);
    let correction_may_help = failure.instance.is_some() || !failure.fields.new_databases.is_empty();
    let may_retry = work.is_first && has_retries_left && correction_may_help;
    if !may_retry || is_aborted {
        return Ok(Progress::Ended(Some(failure)));
    }

    reopen_job(change, job);
    work.stage = FirstStartStage::Correcting(failure);
    Ok(Progress::Continued)
}

/// Resumes a job at its failed step. No reader has seen the job end, because it ended in this same command.
fn reopen_job(change: &mut Transition<'_>, job: JobId) {
    let Some(job) = change.job(job).map(|record| &mut record.job) else {
        return;
    };

    job.state = JobState::Running;
    job.failure = None;
    job.finished = None;

    for step in job.steps.iter_mut().filter(|step| step.state != JobState::Succeeded) {
        if step.state == JobState::Failed {
            step.state = JobState::Running;
            step.ended = None;
        } else {
            *step = waiting_step(step.name);
        }
    }
}

/// Gives the unfinished steps of a job the results that they have had in its last part.
fn adopt_steps(change: &mut Transition<'_>, job: JobId) {
    let last_part = change.state.job(job).and_then(|job| change.state.job(*job.parts.last()?));
    let results = last_part.map(|part| part.steps.clone()).unwrap_or_default();

    let steps = change.job(job).into_iter().flat_map(|record| &mut record.job.steps);
    for step in steps.filter(|step| step.name != StepName::Observe) {
        match results.iter().find(|result| result.name == step.name) {
            Some(result) if (result.state, step.state) != (JobState::Succeeded, JobState::Succeeded) => {
                step.clone_from(result);
            }
            Some(_) | None => step.state = JobState::Succeeded,
        }
    }
}
