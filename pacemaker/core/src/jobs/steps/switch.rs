//! The steps from running instances to a current version.
//!
//! A switch does not wait for the requests in flight to the old version. Nothing interrupts them: the version stays
//! warm and has hostnames of its own, so routers keep it among their backends, and do not report its requests. When
//! the watch window ends, its instances are withdrawn, and have the drain limit before they are stopped. So the step
//! `drain` of a switch only waits for requests to instances that left the table entirely. If it waited for all, each
//! deployment of an application with long-lived connections would take as long as the drain limit, and protect
//! nothing.

use common::id::InstanceId;
use common::time::Timestamp;

use super::{StepContext, StepLogic};
use crate::instances::Level;
use crate::node_reports::NodeReports;
use crate::plan_builder::PlanBuilder;
use crate::records::applications::{Application, SwitchPhase, VersionTarget};
use crate::state::State;
use crate::transition::Transition;

/// When a switch stops waiting for requests in flight.
pub(crate) fn switch_deadline(state: &State, application: &Application) -> Option<Timestamp> {
    let limit = state.settings().drain_limit;
    Some(application.switch?.since.after(limit))
}

fn is_in_phase(context: &StepContext<'_>, phase: SwitchPhase) -> bool {
    let switch = context.application.switch;
    switch.is_some_and(|switch| switch.phase == phase)
}

/// True without a previous version: both tables are the same, so one acknowledgment is enough.
fn is_first(context: &StepContext<'_>) -> bool {
    let switch = context.application.switch;
    switch.and_then(|switch| switch.from).is_none()
}

fn waits_for_routers(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let switch = context.application.switch;
    switch.map(|switch| context.state.waits_for_routers(switch.generation, reports)).unwrap_or_default()
}

/// Waits until every live router sends requests to both versions.
pub(crate) struct Route;

impl StepLogic for Route {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.begin_switch(target.application, target.version);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        is_first(context)
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        // The new version must still be complete, so that there are always enough instances in the table.
        is_in_phase(context, SwitchPhase::Both) && context.has_reached(Level::Healthy)
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        let mut lines = context.state.waits_for_instances(context.version, reports);
        lines.extend(waits_for_routers(context, reports));
        lines
    }
}

/// Makes the version current, and waits until every live router sends requests only to it.
///
/// [`Transition::hand_over`] makes it current as soon as its exclusive types run. The step succeeds when the routers
/// have followed.
pub(crate) struct Promote;

impl StepLogic for Promote {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.begin_carry_over(target);
        change.begin_handover(target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        is_in_phase(context, SwitchPhase::OnlyNew)
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        if !is_in_phase(context, SwitchPhase::Handover) {
            return waits_for_routers(context, reports);
        }
        let before = context.application.switch.and_then(|switch| switch.from);
        let before = before.and_then(|number| context.application.versions.get(&number));
        let changing = before.into_iter().chain([context.version]).flat_map(|version| {
            context
                .state
                .instances_of(version)
                .filter(|instance| context.state.is_exclusive(instance))
                .map(|instance| context.state.instance_sentence(instance))
        });
        std::iter::once("the new release is taking over the exclusive types, and requests to them wait".to_owned())
            .chain(changing)
            .collect()
    }
}

/// Waits until no request is in flight that a stop could interrupt.
pub(crate) struct Drain;

impl Drain {
    fn old(context: &StepContext<'_>) -> Vec<InstanceId> {
        let before = context.application.switch.and_then(|switch| switch.from);
        let before = before.and_then(|number| context.application.versions.get(&number));
        let instances = before.into_iter().flat_map(|version| &version.instances);
        instances.copied().collect()
    }
}

impl StepLogic for Drain {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.enter_phase(target.application, SwitchPhase::Draining);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        is_first(context)
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        is_in_phase(context, SwitchPhase::Draining)
    }

    fn is_confirmed(&self, context: &StepContext<'_>, new_plan: &PlanBuilder<'_>) -> bool {
        let until = switch_deadline(context.state, context.application);
        until.is_some_and(|until| new_plan.now >= until)
            || Self::old(context).into_iter().all(|instance| new_plan.is_drained(instance))
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        let Some(switch) = context.application.switch else {
            return Vec::new();
        };
        let state = context.state;
        let mut lines = state.waits_for_drain(&Self::old(context), switch.since, reports);
        lines.extend(waits_for_routers(context, reports));
        lines
    }
}

/// Keeps the old version warm, until it is stopped at the end of the watch window.
pub(crate) struct Retire;

impl StepLogic for Retire {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.retire(target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        true
    }

    fn waits(&self, _: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        Vec::new()
    }
}

/// The last step of an observed deployment. It frees the application, and `procedures::first_start` ends it.
pub(super) struct Observe;

impl StepLogic for Observe {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.release_application(target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }

    fn waits(&self, _: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        vec!["the leader loads the first page, and looks for new databases".to_owned()]
    }
}
