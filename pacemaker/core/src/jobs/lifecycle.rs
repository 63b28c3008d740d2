//! Starts and ends jobs, and undoes the changes of those that fail.

use common::api::VersionState;
use common::assignment::ServiceCredentials;
use common::id::{ApplicationId, JobId, VersionId, VersionNumber};
use common::job::{CLUSTER, Job, JobFailure, JobKind, JobState, Step, StepName};
use common::manifest::service::serverless;
use serde_json::Value;

use crate::jobs::retention::prune_jobs;
use crate::records::applications::{Application, Version, VersionGoal, VersionTarget};
use crate::records::jobs::{JobRecord, add_backup_step};
use crate::records::outcome::Outcome;
use crate::records::updates::{Update, UpdateStage};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// Creates a running job. Its steps advance when the command is settled.
pub(crate) fn begin_job(
    change: &mut Transition<'_>,
    kind: JobKind,
    target: VersionTarget,
    steps: &[StepName],
) -> Outcome {
    let outcome = add_job(change, kind, target, steps);
    if let Outcome::Job { job, .. } = outcome
        && let Some(application) = change.application(target.application)
    {
        application.job = Some(job);
    }
    outcome
}

/// Creates a deployment that backs up the data before its release commands run: see `definition::update`.
pub(crate) fn begin_safe_update(
    change: &mut Transition<'_>,
    target: VersionTarget,
    mut steps: Vec<StepName>,
) -> Outcome {
    add_backup_step(&mut steps);
    let outcome = begin_job(change, JobKind::Deploy, target, &steps);

    if let Some(application) = change.application(target.application) {
        application.update = application.job.map(|job| Update {
            job,
            version: target.version,
            stage: UpdateStage::Preparing,
            set: None,
        });
    }
    outcome
}

/// Records a job that runs from now on.
pub(crate) fn add_job(
    change: &mut Transition<'_>,
    kind: JobKind,
    target: VersionTarget,
    steps: &[StepName],
) -> Outcome {
    let created = change.now();
    let counter = &mut change.state.counters.job;
    *counter = counter.saturating_add(1);
    let id = JobId(*counter);

    let index = change.index();
    let by = change.author.clone();

    let (version, goal_before, state_before) = if target.application == CLUSTER {
        (VersionId(0), VersionGoal::Absent, VersionState::New)
    } else if let Some(version) = change.version(target.application, target.version) {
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
        backup: None,
    };

    change.state.jobs.insert(id, record);
    prune_jobs(change, target.application);
    Outcome::Job { job: id, application: target.application, version: target.version }
}

/// Makes a job concern another release of its application.
pub(crate) fn retarget(change: &mut Transition<'_>, id: JobId, number: VersionNumber) {
    let application = target_of(change, id).and_then(|(application, _)| change.state.applications.get(&application));
    let version = application.and_then(|application| Some(application.versions.get(&number)?.id));
    if let Some((version, record)) = version.zip(change.job(id)) {
        record.job.version = version;
        record.job.version_number = number;
    }
}

/// Marks the job's application, so that it is settled.
pub(crate) fn touch_job(change: &mut Transition<'_>, id: JobId) {
    if let Some((application, _)) = target_of(change, id) {
        change.touch_application(application);
    }
}

pub(crate) fn target_of(change: &Transition<'_>, id: JobId) -> Option<(ApplicationId, VersionNumber)> {
    let job = &change.state.jobs.get(&id)?.job;
    Some((job.application, job.version_number))
}

/// Ends a job that did not succeed, and undoes what it started.
pub(crate) fn end_and_undo(change: &mut Transition<'_>, id: JobId, failure: Option<JobFailure>) {
    unassign_builder(change, id);
    let now = change.now();
    let Some(record) = change.job(id) else {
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
    if let Some(version) = change.version(application, number) {
        version.goal = goal_before;
        let was_built = state_before == VersionState::New && version.package.is_some();
        version.state = if was_built { VersionState::Prepared } else { state_before };
    }

    if let Some(application) = change.application(application) {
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
    let canary = change.state.applications.get(&application).and_then(|application| application.rules.trial);
    if canary.is_some_and(|canary| canary.version == number) {
        end_canary(change, application);
    }
}

/// Marks the steps before `step` as succeeded, because a failure was reported later than they ended.
pub(crate) fn pass_steps_before(change: &mut Transition<'_>, id: JobId, step: StepName) {
    let now = change.now();
    let Some(record) = change.job(id) else {
        return;
    };

    let earlier_steps =
        record.job.steps.iter_mut().take_while(|earlier| earlier.name != step).filter(|earlier| earlier.name < step);
    for earlier in earlier_steps {
        if earlier.state != JobState::Succeeded {
            earlier.state = JobState::Succeeded;
            earlier.started.get_or_insert(now);
            earlier.ended = Some(now);
        }
    }
}

/// Ends a job whose steps have all succeeded.
pub(crate) fn end_succeeded(change: &mut Transition<'_>, id: JobId) {
    let now = change.now();
    let Some(record) = change.job(id) else {
        return;
    };

    record.job.state = JobState::Succeeded;
    record.job.finished = Some(now);
    let application = record.job.application;
    make_idle(change, application);
}

/// Makes an application idle, because its job has done all that could be undone.
pub(crate) fn make_idle(change: &mut Transition<'_>, id: ApplicationId) {
    if let Some(application) = change.application(id) {
        application.switch = None;
        let job = application.job.take();
        if let Some(record) = job.and_then(|job| change.job(job)) {
            record.undo = None;
        }
    }
    share_credentials(change, id);
}

pub(crate) fn waiting_step(name: StepName) -> Step {
    Step { name, state: JobState::Waiting, started: None, ended: None }
}

/// True for a deletion that is still keeping found files or making final backups.
pub(crate) fn is_preparing_deletion(record: &JobRecord) -> bool {
    record.job.kind == JobKind::Delete
        && matches!(record.step(), Some(StepName::Stop | StepName::Start | StepName::Healthy | StepName::BackUp))
}

/// True for a job that starts a stopped application, or copies data. Its release stays current if it ends early.
pub(crate) fn is_abortable_when_current(state: &State, record: &JobRecord) -> bool {
    let has_begun_restore =
        record.job.steps.iter().any(|step| step.name == StepName::Restore && step.started.is_some());
    let keeps_release = record.job.kind == JobKind::Start || has_begun_restore;
    state.follows(ReplayRule::Definitions) && keeps_release
}

/// True if an application's job concerns this version, or all of them.
pub fn is_busy_with(state: &State, application: &Application, version: VersionNumber) -> bool {
    state
        .running_job(application)
        .is_some_and(|record| record.job.kind == JobKind::Delete || record.job.version_number == version)
}

/// Removes the weight of a release, and stops the release unless it is current.
pub(crate) fn end_canary(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.application(id) else {
        return;
    };

    application.rules.failed_trial = None;
    if let Some(canary) = application.rules.trial.take()
        && application.current != Some(canary.version)
        && let Some(version) = application.versions.get_mut(&canary.version)
        && version.goal == VersionGoal::Running
    {
        version.goal = VersionGoal::Registered;
        version.state = VersionState::Ready;
    }
}

pub(super) fn step_of(change: &Transition<'_>, id: JobId) -> Option<StepName> {
    change.state.jobs.get(&id)?.step()
}

pub(crate) fn unassign_builder(change: &mut Transition<'_>, id: JobId) {
    let Some(builder) = change.state.jobs.get(&id).and_then(|record| record.builder) else {
        return;
    };
    if let Some(node) = change.node(builder) {
        node.builds.remove(&id);
    }
    if let Some(record) = change.job(id) {
        record.builder = None;
    }
}

/// Copies the addresses and credentials of servers from the current version to all others, so that a rollback
/// finds the servers where they are now.
fn share_credentials(change: &mut Transition<'_>, id: ApplicationId) {
    let credentials = change
        .state
        .applications
        .get(&id)
        .and_then(Application::current_version)
        .filter(|version| !version.spec.services.is_empty())
        .and_then(|version| version.credentials.clone());
    let Some(credentials) = credentials else {
        return;
    };

    if let Some(application) = change.application(id) {
        for version in application.versions.values_mut() {
            adopt_credentials(version, &credentials);
        }
    }
}

/// Copies the credentials of servers that another version also uses.
fn adopt_credentials(version: &mut Version, newer: &ServiceCredentials) {
    let services_with_servers =
        version.spec.services.iter().filter(|service| serverless().all(|plugin| plugin != service.plugin.as_str()));

    for service in services_with_servers {
        let name = service.name.as_str();
        if let Some(old) = version.credentials.as_mut().and_then(|credentials| credentials.get_mut(name))
            && let Some(new) = newer.get(name)
            && new.reveal().get("provider").and_then(Value::as_str) == Some(service.plugin.as_str())
        {
            old.clone_from(new);
        }
    }
}
