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
    /// Creates a running job. Its steps are settled when the command is.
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
        let by = self.by.clone();
        let version = if target.application == CLUSTER {
            Some((VersionId(0), VersionGoal::Absent, VersionState::New))
        } else {
            let version = self.version(target.application, target.version);
            version.map(|version| (version.id, version.goal, version.state))
        };
        let Some((version, goal_before, state_before)) = version else {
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
            (record.job.version, record.job.version_number) = (version, number);
        }
    }

    /// Marks the job's application, so that it is settled.
    pub(crate) fn touch_job(&mut self, id: JobId) {
        if let Some((application, _)) = self.target_of(id) {
            self.application(application);
        }
    }

    pub(crate) fn target_of(&self, id: JobId) -> Option<(ApplicationId, VersionNumber)> {
        let job = &self.state.jobs.get(&id)?.job;
        Some((job.application, job.version_number))
    }

    /// Ends a job that did not succeed, and undoes what it started.
    pub(crate) fn end_and_undo(&mut self, id: JobId, failure: Option<JobFailure>) {
        self.release_builder(id);
        let now = self.now();
        let Some(record) = self.job(id) else {
            return;
        };
        let (goal, state) = (record.goal_before, record.state_before);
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
                step.ended = step.started.map(|_| now);
                step.state = JobState::Aborted;
            }
        }
        job.finished = Some(now);
        job.failure = failure;
        let (application, number) = (job.application, job.version_number);
        if let Some(version) = self.version(application, number) {
            version.goal = goal;
            version.state =
                if state == VersionState::New && version.package.is_some() { VersionState::Prepared } else { state };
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
        for earlier in
            record.job.steps.iter_mut().take_while(|earlier| earlier.name != step).filter(|earlier| earlier.name < step)
        {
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
        self.release_application(application);
    }

    /// Makes an application idle, because its job has done all that could be undone.
    pub(crate) fn release_application(&mut self, id: ApplicationId) {
        let job = self.application(id).and_then(|application| {
            application.switch = None;
            application.job.take()
        });
        if let Some(record) = job.and_then(|job| self.job(job)) {
            record.undo = None;
        }
        self.share_credentials(id);
    }

    /// Drops the oldest finished jobs beyond the limits.
    fn prune_jobs(&mut self, application: ApplicationId) {
        let finished = |record: &&JobRecord| record.job.state.is_final();
        let mut app_jobs: Vec<JobId> = self
            .state
            .jobs
            .values()
            .filter(finished)
            .filter(|record| record.job.application == application)
            .map(|record| record.job.id)
            .collect();
        app_jobs.truncate(app_jobs.len().saturating_sub(JOBS_PER_APPLICATION_MAX));
        for id in app_jobs {
            self.state.jobs.remove(&id);
        }
        let excess = self.state.jobs.len().saturating_sub(JOBS_MAX);
        let oldest: Vec<JobId> =
            self.state.jobs.values().filter(finished).map(|record| record.job.id).take(excess).collect();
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
        let mut steps = record.job.steps.iter();
        self.supports(Feature::Definitions)
            && (record.job.kind == JobKind::Start
                || steps.any(|step| step.name == StepName::Restore && step.started.is_some()))
    }

    /// True if an application's job concerns this version, or all of them.
    pub(crate) fn is_busy_with(&self, application: &Application, version: VersionNumber) -> bool {
        self.running_job(application)
            .is_some_and(|job| job.job.kind == JobKind::Delete || job.job.version_number == version)
    }
}
