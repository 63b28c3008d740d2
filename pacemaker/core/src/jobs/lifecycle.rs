//! How a job begins and ends, and how many are kept.

use common::api::VersionState;
use common::id::{ApplicationId, JobId, VersionId, VersionNumber};
use common::job::{CLUSTER, Job, JobFailure, JobKind, JobState, Step, StepName};
use common::protocol::Feature;

use crate::limits::{JOBS_MAX, JOBS_PER_APPLICATION_MAX};
use crate::records::applications::{Application, VersionGoal, VersionTarget};
use crate::records::jobs::JobRecord;
use crate::records::outcome::Outcome;
use crate::state::State;
use crate::transition::Transition;

impl Transition<'_> {
    /// Creates a running job. Its steps advance when the command is settled.
    pub(crate) fn begin_job(&mut self, kind: JobKind, target: VersionTarget, steps: &[StepName]) -> Outcome {
        let outcome = self.add_job(kind, target, steps);
        if let Outcome::Job { job, .. } = outcome
            && let Some(application) = self.application(target.application)
        {
            application.job = Some(job);
        }
        outcome
    }

    /// Records a job that runs from now on.
    pub(crate) fn add_job(&mut self, kind: JobKind, target: VersionTarget, steps: &[StepName]) -> Outcome {
        let created = self.now();
        let counter = &mut self.state.counters.job;
        *counter = counter.saturating_add(1);
        let id = JobId(*counter);

        let index = self.index();
        let by = self.author.clone();

        let (version, goal_before, state_before) = if target.application == CLUSTER {
            (VersionId(0), VersionGoal::Absent, VersionState::New)
        } else if let Some(version) = self.version(target.application, target.version) {
            (version.id, version.goal, version.state)
        } else {
            return Outcome::Done;
        };

        let record = JobRecord {
            job: Job {
                id,
                kind,
                application: target.application,
                version,
                version_number: target.version,
                state: JobState::Running,
                steps: steps.iter().copied().map(waiting_step).collect(),
                created,
                finished: None,
                failure: None,
                by,
                parts: Vec::new(),
                parent: None,
                point: None,
            },
            generation: index,
            goal_before,
            state_before,
            builder: None,
            run: None,
            undo: None,
            story: None,
        };

        self.state.jobs.insert(id, record);
        self.prune_jobs(target.application);
        Outcome::Job { job: id, application: target.application, version: target.version }
    }

    /// Makes a job concern another release of its application.
    pub(crate) fn retarget(&mut self, id: JobId, number: VersionNumber) {
        let application = self.target_of(id).and_then(|(application, _)| self.state.applications.get(&application));
        let version = application.and_then(|application| Some(application.versions.get(&number)?.id));
        if let Some((version, record)) = version.zip(self.job(id)) {
            record.job.version = version;
            record.job.version_number = number;
        }
    }

    /// Marks the job's application, so that it is settled.
    pub(crate) fn touch_job(&mut self, id: JobId) {
        if let Some((application, _)) = self.target_of(id) {
            self.touch_application(application);
        }
    }

    pub(crate) fn target_of(&self, id: JobId) -> Option<(ApplicationId, VersionNumber)> {
        let job = &self.state.jobs.get(&id)?.job;
        Some((job.application, job.version_number))
    }

    /// Ends a job that did not succeed, and undoes what it started.
    pub(crate) fn end_and_undo(&mut self, id: JobId, failure: Option<JobFailure>) {
        self.unassign_builder(id);
        let now = self.now();
        let Some(record) = self.job(id) else {
            return;
        };

        let goal_before = record.goal_before;
        let state_before = record.state_before;
        let undo = record.undo.take();
        let failed_step = failure.as_ref().map(|failure| failure.step);

        let job = &mut record.job;
        job.state = match failure {
            Some(_) => JobState::Failed,
            None => JobState::Aborted,
        };
        for step in &mut job.steps {
            if Some(step.name) == failed_step {
                step.state = JobState::Failed;
                step.started.get_or_insert(now);
                step.ended = Some(now);
            } else if !step.state.is_final() {
                step.ended = step.started.is_some().then_some(now);
                step.state = JobState::Aborted;
            }
        }
        job.finished = Some(now);
        job.failure = failure;

        let application = job.application;
        let number = job.version_number;
        if let Some(version) = self.version(application, number) {
            version.goal = goal_before;
            let was_built = state_before == VersionState::New && version.package.is_some();
            version.state = if was_built { VersionState::Prepared } else { state_before };
        }

        if let Some(application) = self.application(application) {
            application.job = None;
            application.switch = None;
            application.exclusive_owner = application.current;
            application.page_check = None;
            if application.current != Some(number)
                && let Some(undo) = undo
            {
                application.undo_definition(*undo);
            }
        }

        // A release that could not be started or promoted must not keep its visitors.
        let canary = self.state.applications.get(&application).and_then(|application| application.rules.trial);
        if canary.is_some_and(|canary| canary.version == number) {
            self.end_canary(application);
        }
    }

    /// Marks the steps before `step` as succeeded, because a failure was reported later than they ended.
    pub(crate) fn pass_steps_before(&mut self, id: JobId, step: StepName) {
        let now = self.now();
        let Some(record) = self.job(id) else {
            return;
        };

        let earlier_steps = record
            .job
            .steps
            .iter_mut()
            .take_while(|earlier| earlier.name != step)
            .filter(|earlier| earlier.name < step);
        for earlier in earlier_steps {
            if earlier.state != JobState::Succeeded {
                earlier.state = JobState::Succeeded;
                earlier.started.get_or_insert(now);
                earlier.ended = Some(now);
            }
        }
    }

    /// Ends a job whose steps have all succeeded.
    pub(crate) fn end_succeeded(&mut self, id: JobId) {
        let now = self.now();
        let Some(record) = self.job(id) else {
            return;
        };

        record.job.state = JobState::Succeeded;
        record.job.finished = Some(now);
        let application = record.job.application;
        self.make_idle(application);
    }

    /// Makes an application idle, because its job has done all that could be undone.
    pub(crate) fn make_idle(&mut self, id: ApplicationId) {
        if let Some(application) = self.application(id) {
            application.switch = None;
            let job = application.job.take();
            if let Some(record) = job.and_then(|job| self.job(job)) {
                record.undo = None;
            }
        }
        self.share_credentials(id);
    }

    /// Drops the oldest finished jobs beyond the limits.
    fn prune_jobs(&mut self, application: ApplicationId) {
        let is_finished = |record: &&JobRecord| record.job.state.is_final();
        let mut oldest_of_application: Vec<JobId> = self
            .state
            .jobs
            .values()
            .filter(is_finished)
            .filter(|record| record.job.application == application)
            .map(|record| record.job.id)
            .collect();
        oldest_of_application.truncate(oldest_of_application.len().saturating_sub(JOBS_PER_APPLICATION_MAX));
        for id in oldest_of_application {
            self.state.jobs.remove(&id);
        }

        let excess = self.state.jobs.len().saturating_sub(JOBS_MAX);
        let oldest: Vec<JobId> =
            self.state.jobs.values().filter(is_finished).map(|record| record.job.id).take(excess).collect();
        for id in oldest {
            self.state.jobs.remove(&id);
        }
    }
}

pub(crate) fn waiting_step(name: StepName) -> Step {
    Step { name, state: JobState::Waiting, started: None, ended: None }
}

impl State {
    /// The job that an application is busy with.
    pub(crate) fn running_job(&self, application: &Application) -> Option<&JobRecord> {
        self.jobs.get(&application.job?)
    }

    /// True for a job that starts a stopped application, or copies data. Its release stays current if it ends early.
    pub(crate) fn is_abortable_when_current(&self, record: &JobRecord) -> bool {
        let has_begun_restore =
            record.job.steps.iter().any(|step| step.name == StepName::Restore && step.started.is_some());
        let keeps_release = record.job.kind == JobKind::Start || has_begun_restore;
        self.supports(Feature::Definitions) && keeps_release
    }

    /// True if an application's job concerns this version, or all of them.
    pub(crate) fn is_busy_with(&self, application: &Application, version: VersionNumber) -> bool {
        self.running_job(application)
            .is_some_and(|record| record.job.kind == JobKind::Delete || record.job.version_number == version)
    }
}
