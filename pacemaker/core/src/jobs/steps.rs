//! The meaning of each step of a job, in one place each: how it begins, when it is done, and what follows.
//!
//! [`Transition::settle`] runs at the end of every command that changed an application. Steps whose condition is in
//! the state succeed there, in the same entry of the log. Only steps that depend on reports of routers need
//! [`Action::CompleteStep`].

mod run;
pub(crate) mod services;
pub(crate) mod start;
mod stop;
pub(crate) mod switch;

use common::api::VersionState;
use common::application::VersionSpec;
use common::id::{ApplicationId, JobId};
use common::job::{JobKind, JobState, StepName};
use common::protocol::{Feature, ProtocolVersion};

use crate::action::Action;
use crate::instances::{Level, has_reached};
use crate::plan_builder::PlanBuilder;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::records::jobs::JobRecord;
use crate::records::outcome::{Rejection, stale};
use crate::state::State;
use crate::transition::Transition;

pub(crate) use self::switch::switch_deadline;

/// The meaning of a step. [`step_logic`] finds it.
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
        (StepName::Prepare, _) => &start::Prepare,
        (StepName::Release, _) => &start::Release,
        (StepName::Place, _) => &start::PlaceInstances,
        (StepName::Register, _) => &start::Register,
        (StepName::Start, _) => &start::Start,
        (StepName::Healthy, _) => &start::Healthy,
        (StepName::Route, _) => &switch::Route,
        (StepName::Promote, _) => &switch::Promote,
        (StepName::Drain, JobKind::Stop) => &stop::Withdraw,
        (StepName::Drain, JobKind::Delete) => &stop::Abandon,
        (StepName::Drain, _) => &switch::Drain,
        (StepName::Retire, _) => &switch::Retire,
        (StepName::Restore, _) => &services::CopyData,
        (StepName::Stop, _) => &stop::Stop,
        (StepName::Deregister, JobKind::Delete) => &stop::AwaitRemoval,
        (StepName::Deregister, _) => &stop::Deregister,
        (StepName::Services, JobKind::Delete) => &services::Remove,
        (StepName::Services, _) => &services::Provide,
        (StepName::BackUp, JobKind::Delete) => &services::BackUp,
        (StepName::BackUp, JobKind::Deploy) => &services::BackUpFirst,
        (StepName::Run, _) => &run::Run,
        (StepName::Observe, _) => &switch::Observe,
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

/// From a package to running instances.
pub(crate) const STARTING_STEPS: [StepName; 4] =
    [StepName::Place, StepName::Register, StepName::Start, StepName::Healthy];

/// From running instances to a current version.
const PROMOTING_STEPS: [StepName; 4] = [StepName::Route, StepName::Promote, StepName::Drain, StepName::Retire];

/// From a package to a current version.
pub(crate) fn switching_steps() -> Vec<StepName> {
    STARTING_STEPS.into_iter().chain(PROMOTING_STEPS).collect()
}

/// The steps of a deployment.
pub(crate) fn steps_of_deployment(spec: &VersionSpec, promote: bool, protocol: ProtocolVersion) -> Vec<StepName> {
    let has_idle_steps = !protocol.supports(Feature::ShortJobs);
    let mut steps = Vec::new();
    if has_idle_steps {
        steps.extend([StepName::Source, StepName::Manifest]);
    }
    if has_idle_steps || !spec.services.is_empty() {
        steps.push(StepName::Services);
    }
    if spec.prepare.is_some() {
        steps.push(StepName::Prepare);
    }
    if has_idle_steps {
        steps.push(StepName::Package);
    }

    // A version that is only being tried must not change what the current version uses.
    if spec.release.is_some() && promote {
        steps.push(StepName::Release);
    }

    steps.extend(STARTING_STEPS);
    if promote {
        steps.extend(PROMOTING_STEPS);
    }

    steps
}

/// The steps that start a version. Its services come first if an aborted deployment did not create them.
pub(crate) fn with_services(version: &Version, protocol: ProtocolVersion, steps: &[StepName]) -> Vec<StepName> {
    let needs_services = protocol.supports(Feature::Services)
        && version.state != VersionState::Running
        && version.credentials.is_none()
        && !version.spec.services.is_empty();
    let first = needs_services.then_some(StepName::Services);
    first.into_iter().chain(steps.iter().copied()).collect()
}

/// The steps that make a version current. Its release commands come first if they have not run yet.
pub(crate) fn with_release_commands(version: &Version, steps: &[StepName]) -> Vec<StepName> {
    let is_due = version.spec.release.is_some() && !version.is_released;
    let first = is_due.then_some(StepName::Release);
    first.into_iter().chain(steps.iter().copied()).collect()
}

/// A job with its application and version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StepContext<'a> {
    pub(crate) state: &'a State,
    pub(crate) application: &'a Application,
    pub(crate) version: &'a Version,
    pub(crate) record: &'a JobRecord,
}

impl<'a> StepContext<'a> {
    /// True if the instances of the job's version have reached this level.
    pub(crate) fn has_reached(&self, level: Level) -> bool {
        has_reached(self.state, self.application, self.version.number, level)
    }

    pub(crate) fn of(state: &'a State, record: &'a JobRecord) -> Option<Self> {
        let application = state.applications.get(&record.job.application)?;
        let version = application.versions.get(&record.job.version_number)?;
        Some(Self { state, application, version, record })
    }

    pub(crate) fn instances(&self) -> impl Iterator<Item = &'a Instance> + use<'a> {
        self.state.instances_of(self.version)
    }

    pub(crate) fn all_instances(&self) -> impl Iterator<Item = &'a Instance> + use<'a> {
        let state = self.state;
        self.application.versions.values().flat_map(|version| state.instances_of(version))
    }
}

/// Completes the current step of an application's job if the reports of routers allow it.
pub(crate) fn plan_step(new_plan: &PlanBuilder<'_>, application: &Application) -> Option<Action> {
    let switch = application.switch?;
    let context = StepContext::of(new_plan.state, new_plan.state.running_job(application)?)?;
    let step = context.record.step()?;
    let is_due = new_plan.is_acknowledged(switch.generation)
        && may_complete(&context, step)
        && (step != StepName::Drain || has_drained(&context, new_plan));
    is_due.then_some(Action::CompleteStep { job: context.record.job.id, step })
}

/// True if the previous version has no requests in flight, or the switch has waited long enough for them.
fn has_drained(context: &StepContext<'_>, new_plan: &PlanBuilder<'_>) -> bool {
    let is_overdue =
        switch_deadline(context.state, context.application).is_some_and(|deadline| new_plan.now >= deadline);
    is_overdue || switch::previous_instances(context).into_iter().all(|instance| new_plan.is_drained(instance))
}

/// True if a step waits for routers, and the state allows it to end.
fn may_complete(context: &StepContext<'_>, step: StepName) -> bool {
    step_logic(context.record.job.kind, step).may_complete(context)
}

impl Transition<'_> {
    /// Advances an application's job as far as the state alone allows.
    pub(crate) fn settle(&mut self, id: ApplicationId) {
        // Each round ends the job, completes one step, or stops at a step that must wait.
        while let Some(record) = self.job_of(id) {
            let job = record.job.id;
            let kind = record.job.kind;
            let Some(name) = record.step() else {
                self.end_succeeded(job);
                if kind == JobKind::Delete {
                    self.remove_application(id);
                }
                continue;
            };

            if self.state.due_search(job).is_some() {
                break;
            }

            let step = step_logic(kind, name);
            self.begin_step(job, name);
            self.advance_update(id);
            self.hand_over(id);

            let context = self.job_of(id).and_then(|record| StepContext::of(self.state, record));
            if !context.is_some_and(|context| step.is_met(&context)) {
                break;
            }
            self.succeed_step(job, name, step);
        }

        self.advance_update(id);
        self.record_stopped_writers(id);
        self.end_handover(id);
    }

    /// Completes a step whose outside condition has been met.
    pub(crate) fn complete_step(&mut self, id: JobId, name: StepName) -> Result<(), Rejection> {
        let Some(record) = self.state.jobs.get(&id) else {
            return Err(stale(format!("there is no job {id}")));
        };
        if record.step() != Some(name) {
            return Err(stale(format!("job {id} is not at that step")));
        }

        let step = step_logic(record.job.kind, name);
        if !StepContext::of(self.state, record).is_some_and(|context| may_complete(&context, name)) {
            return Err(stale(format!("job {id} cannot complete that step yet")));
        }

        self.succeed_step(id, name, step);
        self.touch_job(id);
        Ok(())
    }

    fn job_of(&self, id: ApplicationId) -> Option<&JobRecord> {
        self.state.running_job(self.state.applications.get(&id)?)
    }

    /// Marks a step as running, and begins it, unless it has already begun.
    pub(crate) fn begin_step(&mut self, id: JobId, name: StepName) {
        let now = self.now();
        let Some(record) = self.job(id) else {
            return;
        };

        let target = record.target();
        let step = step_logic(record.job.kind, name);
        if let Some(entry) = record.job.steps.iter_mut().find(|entry| entry.name == name)
            && entry.started.is_none()
        {
            entry.started = Some(now);
            entry.state = JobState::Running;
            step.begin(self, target);
        }
    }

    fn succeed_step(&mut self, id: JobId, name: StepName, step: &dyn StepLogic) {
        let now = self.now();
        let Some(record) = self.job(id) else {
            return;
        };

        let target = record.target();
        if let Some(entry) = record.job.steps.iter_mut().find(|entry| entry.name == name) {
            entry.state = JobState::Succeeded;
            entry.started.get_or_insert(now);
            entry.ended = Some(now);
        }
        step.end(self, target);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use common::application::{PrepareSpec, ServiceSpec};
    use common::id::{ApplicationName, PluginName, ServiceName};

    use super::*;

    #[test]
    fn deployment_has_only_the_steps_that_it_needs() {
        let mut spec = VersionSpec {
            skips_comparison: false,
            standby: false,
            backs_up: false,
            recipe: None,
            application: ApplicationName::parse("shop").unwrap(),
            home: None,
            logs: None,
            keep: Vec::new(),
            prepare: None,
            release: None,
            instance_types: Vec::new(),
            services: Vec::new(),
        };
        let short_steps = steps_of_deployment(&spec, false, ProtocolVersion::CURRENT);
        assert_eq!(short_steps, STARTING_STEPS);

        spec.prepare = Some(PrepareSpec {
            apt: Vec::new(),
            runtime: None,
            scripts: Vec::new(),
            env: BTreeMap::new(),
            is_clean: false,
        });
        spec.services =
            vec![ServiceSpec::new(ServiceName::parse("db").unwrap(), PluginName::parse("example.database").unwrap())];
        let all_steps = steps_of_deployment(&spec, true, ProtocolVersion::CURRENT);
        assert!(all_steps.starts_with(&[StepName::Services, StepName::Prepare]));
        assert!(all_steps.ends_with(&[StepName::Retire]) && all_steps.is_sorted());
    }
}
