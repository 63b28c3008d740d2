//! The steps from running instances to a current version, in their order: [`Route`], [`Promote`], [`Drain`] and
//! [`Retire`]. The first three wait until the routers have acknowledged the routing table of their [`SwitchPhase`].
//!
//! A switch does not wait for the requests in flight to the old version, because nothing interrupts them: that version
//! stays warm and has hostnames of its own, so routers keep it among their backends, and do not report its requests.
//! When the watch window ends, its instances are withdrawn, and have the drain limit before they are stopped.
//!
//! So the step `drain` of a switch only waits for requests to instances that left the table entirely. If it waited for
//! all requests, each deployment of an application with long-lived connections would take as long as the drain limit,
//! and the wait would protect nothing.

use common::id::InstanceId;
use common::time::Timestamp;

use super::{StepContext, StepLogic};
use crate::instances::Level;
use crate::node_reports::NodeReports;
use crate::plan_builder::PlanBuilder;
use crate::records::applications::{Application, SwitchPhase, Version, VersionTarget};
use crate::state::State;
use crate::transition::Transition;

/// When a switch stops waiting for requests in flight.
pub(crate) fn switch_deadline(state: &State, application: &Application) -> Option<Timestamp> {
    let limit = state.settings().drain_limit;
    Some(application.switch?.since.after(limit))
}

fn is_in_phase(context: &StepContext<'_>, phase: SwitchPhase) -> bool {
    context.application.switch.is_some_and(|switch| switch.phase == phase)
}

/// True if the switch replaces no version. The routing tables of all phases are then the same, so only the step
/// `promote` waits for the routers.
fn is_first_version(context: &StepContext<'_>) -> bool {
    context.application.switch.and_then(|switch| switch.from).is_none()
}

/// The version that the switch replaces.
fn previous_version<'a>(context: &StepContext<'a>) -> Option<&'a Version> {
    let number = context.application.switch?.from?;
    context.application.versions.get(&number)
}

/// Describes the routers that have not acknowledged the routing table of the current phase.
fn waits_for_routers(context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
    let Some(switch) = context.application.switch else {
        return Vec::new();
    };
    context.state.waits_for_routers(switch.generation, reports)
}

/// Waits until every live router sends requests to both versions.
pub(crate) struct Route;

impl StepLogic for Route {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.begin_switch(target.application, target.version);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        is_first_version(context)
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        // All instances of the new version must still serve, so that the table always has enough instances.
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
/// [`Transition::hand_over`] makes the version current as soon as its exclusive types run. The step succeeds when the
/// routers have acknowledged the routing table that follows.
pub(crate) struct Promote;

impl StepLogic for Promote {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.begin_carry_over(target);
        change.begin_handover(target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        // The state alone never completes this step: it always waits for the routers.
        false
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        is_in_phase(context, SwitchPhase::OnlyNew)
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        if !is_in_phase(context, SwitchPhase::Handover) {
            return waits_for_routers(context, reports);
        }

        let state = context.state;
        let mut lines =
            vec!["the new release is taking over the exclusive types, and requests to them wait".to_owned()];
        for version in previous_version(context).into_iter().chain([context.version]) {
            for instance in state.instances_of(version).filter(|instance| state.is_exclusive(instance)) {
                lines.push(state.instance_sentence(instance));
            }
        }
        lines
    }
}

/// Waits until no request is in flight that a stop could interrupt.
pub(crate) struct Drain;

impl Drain {
    fn previous_instances(context: &StepContext<'_>) -> Vec<InstanceId> {
        previous_version(context).into_iter().flat_map(|version| &version.instances).copied().collect()
    }
}

impl StepLogic for Drain {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.enter_phase(target.application, SwitchPhase::Draining);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        is_first_version(context)
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        is_in_phase(context, SwitchPhase::Draining)
    }

    fn is_confirmed(&self, context: &StepContext<'_>, new_plan: &PlanBuilder<'_>) -> bool {
        let is_overdue =
            switch_deadline(context.state, context.application).is_some_and(|deadline| new_plan.now >= deadline);
        is_overdue || Self::previous_instances(context).into_iter().all(|instance| new_plan.is_drained(instance))
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        let Some(switch) = context.application.switch else {
            return Vec::new();
        };

        let mut lines = context.state.waits_for_drain(&Self::previous_instances(context), switch.since, reports);
        lines.extend(waits_for_routers(context, reports));
        lines
    }
}

/// Keeps the old version warm, until it is stopped at the end of the watch window.
pub(crate) struct Retire;

impl StepLogic for Retire {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.retire_previous_version(target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        // `begin` has done everything: the job does not wait for the watch window.
        true
    }

    fn waits(&self, _: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        Vec::new()
    }
}

/// The last step of an observed deployment. It frees the application, and `procedures::first_start` ends the step.
pub(super) struct Observe;

impl StepLogic for Observe {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.make_idle(target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }

    fn waits(&self, _: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        vec!["the leader loads the first page, and looks for new databases".to_owned()]
    }
}
