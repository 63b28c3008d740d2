//! Completes the steps of a job that depend on reports of routers. `pacemaker_core::job_steps` has the other steps.

use common::id::InstanceId;
use common::job::StepName;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::job_steps::{StepContext, may_complete};
use pacemaker_core::records::applications::{Application, Version};

use crate::plan_builder::PlanBuilder;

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
    is_overdue || previous_instances(context).into_iter().all(|instance| new_plan.is_drained(instance))
}

/// When a switch stops waiting for requests in flight.
pub(crate) fn switch_deadline(state: &State, application: &Application) -> Option<Timestamp> {
    let limit = state.settings().drain_limit;
    Some(application.switch?.since.after(limit))
}

/// The version that the switch replaces.
pub(crate) fn previous_version<'a>(context: &StepContext<'a>) -> Option<&'a Version> {
    let number = context.application.switch?.from?;
    context.application.versions.get(&number)
}

/// The instances of the version that the switch replaces.
pub(crate) fn previous_instances(context: &StepContext<'_>) -> Vec<InstanceId> {
    previous_version(context).into_iter().flat_map(|version| &version.instances).copied().collect()
}
