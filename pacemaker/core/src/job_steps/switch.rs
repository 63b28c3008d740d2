//! The steps from running instances to a current version, in their order: `Route`, `Promote`, `Drain` and
//! `Retire`. The first three wait until the routers have acknowledged the routing table of their [`SwitchPhase`].
//!
//! A switch does not wait for the requests in flight to the old version, because nothing interrupts them: that version
//! has hostnames of its own, so routers keep it among their backends, and do not report its requests. With the step
//! `retire`, its instances are withdrawn, and have the drain limit before they are stopped. For a version that is kept
//! warm, that begins when the watch window ends.
//!
//! So the step `drain` of a switch only waits for requests to instances that left the table entirely. If it waited for
//! all requests, each deployment of an application with long-lived connections would take as long as the drain limit,
//! and the wait would protect nothing.

use crate::instances::progress::Level;
use crate::job_steps::handover::{self, begin_handover};
use crate::job_steps::{StepContext, StepLogic};
use crate::jobs::lifecycle::make_idle;
use crate::kept_paths;
use crate::records::applications::{SwitchPhase, VersionTarget};
use crate::releases::warm;
use crate::transition::Transition;

/// True if the job's application is in this phase of a switch.
pub fn is_in_phase(context: &StepContext<'_>, phase: SwitchPhase) -> bool {
    context.application.switch.is_some_and(|switch| switch.phase == phase)
}

/// True if the switch replaces no version. The routing tables of all phases are then the same, so only the step
/// `promote` waits for the routers.
fn is_first_version(context: &StepContext<'_>) -> bool {
    context.application.switch.and_then(|switch| switch.from).is_none()
}

/// Waits until every live router sends requests to both versions.
pub(crate) struct Route;

impl StepLogic for Route {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        handover::begin_switch(change, target.application, target.version);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        is_first_version(context)
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        // All instances of the new version must still serve, so that the table always has enough instances.
        is_in_phase(context, SwitchPhase::Both) && context.has_reached(Level::Healthy)
    }
}

/// Makes the version current, and waits until every live router sends requests only to it.
///
/// `handover::hand_over` makes the version current as soon as its exclusive types run. The step succeeds when the
/// routers have acknowledged the routing table that follows.
pub(crate) struct Promote;

impl StepLogic for Promote {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        kept_paths::begin_carry_over(change, target);
        begin_handover(change, target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        // The state alone never completes this step: it always waits for the routers.
        false
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        is_in_phase(context, SwitchPhase::OnlyNew)
    }
}

/// Waits until no request is in flight that a stop could interrupt.
pub(crate) struct Drain;

impl StepLogic for Drain {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        handover::enter_phase(change, target.application, SwitchPhase::Draining);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        is_first_version(context)
    }

    fn may_complete(&self, context: &StepContext<'_>) -> bool {
        is_in_phase(context, SwitchPhase::Draining)
    }
}

/// Stops the old version, or keeps it warm until the end of the watch window.
pub(crate) struct Retire;

impl StepLogic for Retire {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        warm::retire_previous_version(change, target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        // `begin` has done everything: the job waits neither for the watch window nor for a finishing worker.
        true
    }
}

/// The last step of an observed deployment. It frees the application, and `procedures::first_start` ends the step.
pub(super) struct Observe;

impl StepLogic for Observe {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        make_idle(change, target.application);
    }

    fn is_met(&self, _: &StepContext<'_>) -> bool {
        false
    }
}
