//! The meaning of each step of a job, in one place each: how it begins, when it is done, and what follows.
//!
//! To follow a deployment, read `services`, `start` and `switch`. `jobs` has the mechanism that all jobs share.
//!
//! `settle` runs at the end of every command that changed an application. Steps whose condition is in
//! the state succeed there, in the same entry of the log. Only steps that depend on reports of routers need
//! `Action::CompleteStep`.

pub mod abort;
mod carry_over;
mod handover;
mod run;
pub mod server_removal;
pub mod services;
pub mod start;
mod stop;
pub mod switch;
pub(crate) mod transfer;
mod waiting;

use common::id::{ApplicationId, JobId};
use common::job::{JobKind, JobState, StepName};

use crate::applications::delete;
use crate::definition::update::advance_update;
use crate::instances::progress::{self, Level};
use crate::job_steps::carry_over::{AwaitCarryOver, StopWriters};
use crate::job_steps::run::Run;
use crate::job_steps::services::{BackUp, BackUpFirst, CopyData, Provide, Remove};
use crate::job_steps::start::{Healthy, PlaceInstances, Prepare, Register, Release, Start};
use crate::job_steps::stop::{Abandon, AwaitRemoval, Deregister, Stop, Withdraw};
use crate::job_steps::switch::{Drain, Observe, Promote, Retire, Route};
use crate::jobs::lifecycle::{end_succeeded, touch_job};
use crate::kept_paths::record_stopped_writers;
use crate::lookups::kept_paths;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

/// The meaning of a step. `step_logic` finds it.
pub(crate) trait StepLogic: Sync {
    /// Begins the step.
    fn begin(&self, _change: &mut Transition<'_>, _target: VersionTarget) {}

    /// True if the state shows that the step is done.
    fn is_met(&self, context: &StepContext<'_>) -> bool;

    /// Makes the changes that follow when the step is done.
    fn end(&self, _change: &mut Transition<'_>, _target: VersionTarget) {}

    /// True if the step waits for routers, and the state allows it to end.
    fn may_complete(&self, _context: &StepContext<'_>) -> bool {
        false
    }
}

/// The meaning of a step in a job of this kind.
fn step_logic(kind: JobKind, step: StepName) -> &'static dyn StepLogic {
    match (step, kind) {
        (StepName::Prepare, _) => &Prepare,
        (StepName::Release, _) => &Release,
        (StepName::Place, _) => &PlaceInstances,
        (StepName::Register, _) => &Register,
        (StepName::Start, _) => &Start,
        (StepName::Healthy, JobKind::Delete) => &AwaitCarryOver,
        (StepName::Healthy, _) => &Healthy,
        (StepName::Route, _) => &Route,
        (StepName::Promote, _) => &Promote,
        (StepName::Drain, JobKind::Stop) => &Withdraw,
        (StepName::Drain, JobKind::Delete) => &Abandon,
        (StepName::Drain, _) => &Drain,
        (StepName::Retire, _) => &Retire,
        (StepName::Restore, _) => &CopyData,
        (StepName::Stop, JobKind::Start | JobKind::Delete) => &StopWriters,
        (StepName::Stop, _) => &Stop,
        (StepName::Deregister, JobKind::Delete) => &AwaitRemoval,
        (StepName::Deregister, _) => &Deregister,
        (StepName::Services, JobKind::Delete) => &Remove,
        (StepName::Services, _) => &Provide,
        (StepName::BackUp, JobKind::Delete) => &BackUp,
        (StepName::BackUp, JobKind::Deploy) => &BackUpFirst,
        (StepName::Run, _) => &Run,
        (StepName::Observe, _) => &Observe,
        (StepName::Source | StepName::Manifest | StepName::Package | StepName::BackUp | StepName::Move, _) => &NoOpStep,
    }
}

/// A step that only deployments of the first protocol version have, and that does nothing.
struct NoOpStep;

impl StepLogic for NoOpStep {
    fn is_met(&self, _: &StepContext<'_>) -> bool {
        true
    }
}

/// A job with its application and version.
#[derive(Clone, Copy, Debug)]
pub struct StepContext<'a> {
    /// The state that contains the job.
    pub state: &'a State,
    /// The job's application.
    pub application: &'a Application,
    /// The version that the job works on.
    pub version: &'a Version,
    /// The job.
    pub record: &'a JobRecord,
}

impl<'a> StepContext<'a> {
    /// True if the instances of the job's version have reached this level.
    fn has_reached(&self, level: Level) -> bool {
        progress::has_reached(self.state, self.application, self.version.number, level)
    }

    /// The context of a job. None if its application or version no longer exists.
    pub fn of(state: &'a State, record: &'a JobRecord) -> Option<Self> {
        let application = state.applications.get(&record.job.application)?;
        let version = application.versions.get(&record.job.version_number)?;
        Some(Self { state, application, version, record })
    }

    /// The instances of the job's version.
    pub fn instances(&self) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.state.instances_of(self.version)
    }

    /// The instances of all versions of the job's application.
    pub fn all_instances(&self) -> impl Iterator<Item = &'a Instance> + use<'a> {
        let state = self.state;
        self.application.versions.values().flat_map(|version| state.instances_of(version))
    }
}

/// True if a step waits for routers, and the state allows it to end.
pub fn may_complete(context: &StepContext<'_>, step: StepName) -> bool {
    step_logic(context.record.job.kind, step).may_complete(context)
}

/// Advances an application's job as far as the state alone allows.
pub(crate) fn settle(change: &mut Transition<'_>, id: ApplicationId) {
    // Each round ends the job, completes one step, or stops at a step that must wait.
    while let Some(record) = job_of(change, id) {
        let job = record.job.id;
        let kind = record.job.kind;
        let Some(name) = record.step() else {
            end_succeeded(change, job);
            if kind == JobKind::Delete {
                delete::remove_application(change, id);
            }
            continue;
        };

        if waiting::hold_for_restore(change, id, job)
            || waiting::awaits_backup(change.state, id)
            || kept_paths::due_search(change.state, job).is_some()
        {
            break;
        }

        let step = step_logic(kind, name);
        begin_step(change, job, name);
        advance_update(change, id);
        handover::hand_over(change, id);

        let context = job_of(change, id).and_then(|record| StepContext::of(change.state, record));
        if !context.is_some_and(|context| step.is_met(&context)) {
            break;
        }
        succeed_step(change, job, name, step);
    }

    advance_update(change, id);
    record_stopped_writers(change, id);
    handover::end_handover(change, id);
}

/// Advances the deployments that have waited for a restore, if it has ended.
pub(crate) fn resume_deployments(change: &mut Transition<'_>) {
    for id in waiting::take_resumable(change) {
        change.touch_application(id);
        settle(change, id);
    }
}

/// Completes a step whose outside condition has been met.
pub(crate) fn complete_step(change: &mut Transition<'_>, id: JobId, name: StepName) -> Result<(), Rejection> {
    let Some(record) = change.state.jobs.get(&id) else {
        return Err(stale(format!("there is no job {id}")));
    };
    if record.step() != Some(name) {
        return Err(stale(format!("job {id} is not at that step")));
    }

    let step = step_logic(record.job.kind, name);
    if !StepContext::of(change.state, record).is_some_and(|context| may_complete(&context, name)) {
        return Err(stale(format!("job {id} cannot complete that step yet")));
    }

    succeed_step(change, id, name, step);
    touch_job(change, id);
    Ok(())
}

fn job_of<'a>(change: &'a Transition<'_>, id: ApplicationId) -> Option<&'a JobRecord> {
    change.state.running_job(change.state.applications.get(&id)?)
}

/// Marks a step as running, and begins it, unless it has already begun.
pub(crate) fn begin_step(change: &mut Transition<'_>, id: JobId, name: StepName) {
    let now = change.now();
    let Some(record) = change.job(id) else {
        return;
    };

    let target = record.target();
    let step = step_logic(record.job.kind, name);
    if let Some(entry) = record.job.steps.iter_mut().find(|entry| entry.name == name)
        && entry.started.is_none()
    {
        entry.started = Some(now);
        entry.state = JobState::Running;
        step.begin(change, target);
    }
}

fn succeed_step(change: &mut Transition<'_>, id: JobId, name: StepName, step: &dyn StepLogic) {
    let now = change.now();
    let Some(record) = change.job(id) else {
        return;
    };

    let target = record.target();
    if let Some(entry) = record.job.steps.iter_mut().find(|entry| entry.name == name) {
        entry.state = JobState::Succeeded;
        entry.started.get_or_insert(now);
        entry.ended = Some(now);
    }
    step.end(change, target);
}
