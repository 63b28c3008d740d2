//! Procedures: jobs that consist of other jobs, such as the return to a point.
//!
//! ```text
//! a stage begins its parts ─► they end ─► the next stage, or one that goes back ─► … ─► the job ends
//! ```
//! A procedure advances at the end of every command, so it needs neither a client nor a particular leader. Its parts
//! are ordinary jobs, which it begins with ordinary commands. Between them, nothing else may begin a job of its
//! application.
//!
//! To add a procedure, write its record in `records::procedures`, its stages in a file here, and its line in
//! `next_stage_of`.

pub mod first_start;
pub(crate) mod rebalancing;
pub(crate) mod restoring;
pub(crate) mod returning;

use std::collections::BTreeSet;

use common::id::JobId;
use common::job::{JobFailure, JobKind, JobState, StepName};

use crate::jobs::abort::AbortJob;
use crate::jobs::waiting_step;
use crate::log_command::LogCommand as _;
use crate::records::applications::VersionTarget;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::procedures::{FirstStartStage, Procedure, Progress, Work};
use crate::state::State;
use crate::transition::Transition;

impl Procedure {
    const fn new(work: Work) -> Self {
        Self { work, awaited: BTreeSet::new(), failure: None, is_aborted: false }
    }

    /// True if nothing else may change the application while the procedure runs.
    const fn is_exclusive(&self) -> bool {
        match &self.work {
            Work::Return(_) => true,
            Work::FirstStart(work) => work.is_first && !matches!(work.stage, FirstStartStage::Deploying),
            Work::Restore(_) | Work::Rebalance(_) => false,
        }
    }

    /// True while a failed return puts back what it has replaced.
    pub(crate) fn is_going_back(&self) -> bool {
        matches!(&self.work, Work::Return(work) if work.cause.is_some())
    }

    /// Stops waiting for the parts that have ended, and remembers the first failure among them.
    fn collect_parts(&mut self, state: &State) {
        self.awaited.retain(|id| {
            let Some(part) = state.job(*id) else {
                return false;
            };

            if self.failure.is_none() {
                let was_aborted = part.state == JobState::Aborted;
                self.failure = part.failure.clone().or_else(|| was_aborted.then(|| aborted(*id)));
            }
            !part.state.is_final()
        });
    }
}

fn aborted(job: JobId) -> JobFailure {
    JobFailure::new(StepName::Stop, "aborted", format!("job {job} was aborted"))
}

/// The failure of a stage that was refused. Its step is set when the job ends.
fn refused(rejection: Rejection) -> JobFailure {
    JobFailure::new(StepName::Stop, "refused", rejection.message)
}

/// A procedure that is about to begin, and its job.
struct NewProcedure<'a> {
    kind: JobKind,
    steps: &'a [StepName],
    target: VersionTarget,
    work: Work,
    /// The job counter from before the command. The jobs that the command has begun since then become parts.
    last_job: u64,
}

impl Transition<'_> {
    /// Creates the job of a procedure, and begins its first step.
    fn begin_procedure(&mut self, procedure: NewProcedure<'_>) -> Outcome {
        let NewProcedure { kind, steps, target, work, last_job } = procedure;

        let outcome = self.add_job(kind, target, steps);
        if let Outcome::Job { job, .. } = outcome {
            if let Some(first) = steps.first() {
                self.enter_step(job, *first);
            }
            self.store_procedure(job, Procedure::new(work), last_job);
        }
        outcome
    }

    /// Advances all procedures as far as the state allows.
    pub(crate) fn advance_procedures(&mut self) {
        for job in Vec::from_iter(self.state.procedures.keys().copied()) {
            while self.advance_procedure(job) {}
        }
    }

    /// Returns true if the procedure has made progress or has begun a job.
    fn advance_procedure(&mut self, job: JobId) -> bool {
        let last_job = self.state.counters.job;
        let result = self.within_procedure(job, |change, procedure| {
            procedure.collect_parts(change.state);
            if !procedure.awaited.is_empty() {
                return Err(RejectionCode::Busy.with(""));
            }

            change.next_stage_of(job, procedure).or_else(|rejection| {
                if rejection.code == RejectionCode::Busy {
                    return Err(rejection);
                }
                procedure.failure = Some(refused(rejection));
                Ok(Progress::Continued)
            })
        });

        let has_advanced = result.is_ok() || self.state.counters.job != last_job;
        if let Some((application, _)) = self.target_of(job)
            && has_advanced
        {
            self.settle(application);
            self.end_resuming(application);
            self.settle_data_jobs();
        }
        has_advanced
    }

    /// Begins the next stage, or fails as busy if it must wait. A refusal comes back to the stage as a failure, so a
    /// stage that is given a failure must not be refused again.
    fn next_stage_of(&mut self, job: JobId, procedure: &mut Procedure) -> Result<Progress, Rejection> {
        if procedure.is_aborted {
            procedure.failure.get_or_insert_with(|| aborted(job));
        }

        let failure = procedure.failure.clone();
        let is_aborted = procedure.is_aborted;
        let progress = match &mut procedure.work {
            Work::Return(work) => self.advance_return(job, work, failure),
            Work::Restore(work) => self.advance_restore(job, work, failure),
            Work::Rebalance(work) => self.advance_rebalancing(job, work, failure),
            Work::FirstStart(work) => self.advance_first_start(job, work, failure, is_aborted),
        }?;

        procedure.failure = None;
        Ok(progress)
    }

    /// Lets a procedure act, in the name of its author, and as if its application were idle.
    fn within_procedure(
        &mut self,
        job: JobId,
        act: impl FnOnce(&mut Self, &mut Procedure) -> Result<Progress, Rejection>,
    ) -> Result<(), Rejection> {
        let mut procedure = self.state.procedures.remove(&job).ok_or_else(|| stale(format!("job {job} has ended")))?;
        let last_job = self.state.counters.job;

        let application = self.state.job(job).map(|job| job.application);
        let author = self.state.job(job).and_then(|job| job.by.clone());
        let previous_author = std::mem::replace(&mut self.author, author);
        if let Some(id) = application
            && let Some(application) = self.state.applications.get_mut(&id)
            && application.procedure == Some(job)
        {
            application.procedure = None;
        }

        let result = act(self, &mut procedure);
        self.author = previous_author;

        if let Ok(Progress::Ended(failure)) = result {
            self.end_procedure(job, &procedure, failure);
            return Ok(());
        }
        self.store_procedure(job, procedure, last_job);
        result.map(drop)
    }

    /// Stores a procedure, and adds the jobs that were begun after `last_job` to its parts.
    fn store_procedure(&mut self, job: JobId, mut procedure: Procedure, last_job: u64) {
        let new_jobs = self.state.jobs.range(JobId(last_job.saturating_add(1))..);
        for part in Vec::from_iter(new_jobs.map(|(id, _)| *id).filter(|id| *id != job)) {
            procedure.awaited.insert(part);
            if let Some(record) = self.job(part) {
                record.job.parent = Some(job);
            }
            if let Some(record) = self.job(job) {
                record.job.parts.push(part);
            }
        }

        let id = self.state.job(job).map(|job| job.application);
        // Waiting is no change of the application, so the planner is not woken.
        if let Some(application) = id.and_then(|id| self.state.applications.get_mut(&id))
            && procedure.is_exclusive()
        {
            application.procedure = Some(job);
        }

        self.state.procedures.insert(job, procedure);
    }

    /// Ends the running step of a procedure, and begins the step with this name.
    fn enter_step(&mut self, job: JobId, name: StepName) {
        let now = self.now();
        let Some(steps) = self.job(job).map(|record| &mut record.job.steps) else {
            return;
        };

        if steps.iter().all(|step| step.name != name) {
            steps.push(waiting_step(name));
        }

        for step in steps {
            step.started.get_or_insert(now);
            if step.name == name {
                step.state = JobState::Running;
                return;
            }
            step.state = JobState::Succeeded;
            step.ended.get_or_insert(now);
        }
    }

    fn end_procedure(&mut self, job: JobId, procedure: &Procedure, failure: Option<JobFailure>) {
        let now = self.now();
        if procedure.is_exclusive() {
            self.touch_job(job);
        }

        let Some(record) = self.job(job).filter(|record| !record.job.state.is_final()) else {
            return;
        };
        let state = match failure {
            None => JobState::Succeeded,
            Some(_) if procedure.is_aborted => JobState::Aborted,
            Some(_) => JobState::Failed,
        };
        let running_step = record.step();

        let job = &mut record.job;
        job.state = state;
        job.finished = Some(now);
        job.failure = if state == JobState::Failed {
            failure.map(|failure| JobFailure { step: running_step.unwrap_or(failure.step), ..failure })
        } else {
            None
        };

        for step in job.steps.iter_mut().filter(|step| !step.state.is_final()) {
            let is_skipped = state != JobState::Succeeded && Some(step.name) != running_step;
            step.state = if is_skipped { JobState::Aborted } else { state };
            step.ended = step.started.is_some().then_some(now);
        }
    }

    /// Aborts the parts of a procedure, which then goes back. A part that can no longer be aborted ends first.
    pub(crate) fn abort_procedure(&mut self, job: JobId) -> Result<Outcome, Rejection> {
        let procedure = self.state.procedures.get_mut(&job).ok_or_else(|| stale(format!("job {job} has ended")))?;
        // A second abort must not interrupt the way back.
        if procedure.is_aborted {
            return Ok(Outcome::Done);
        }

        procedure.is_aborted = true;
        for part in procedure.awaited.clone() {
            // A part that refuses the abort is still awaited.
            AbortJob { job: part }.apply(self).unwrap_or(Outcome::Done);
        }
        Ok(Outcome::Done)
    }
}

impl State {
    fn has_last_part_succeeded(&self, job: JobId) -> bool {
        let last_part = self.job(job).and_then(|job| self.job(*job.parts.last()?));
        last_part.is_some_and(|part| part.state == JobState::Succeeded)
    }

    /// The parts that a procedure waits for; none for another job.
    pub(crate) fn awaited_parts(&self, job: JobId) -> Option<&BTreeSet<JobId>> {
        Some(&self.procedures.get(&job)?.awaited)
    }
}
