//! The steps from a source to running instances, in their order: `Prepare`, `Release`, `PlaceInstances`,
//! `Register`, `Start` and `Healthy`. The steps in `switch` then make the version current.
//!
//! These steps mostly set a goal, and wait until the state shows that it is reached. The planner does the work: in
//! `pacemaker_views`, `jobs::build` gives the commands to a node, and `instances::placement` places and starts the
//! instances.

use common::api::VersionState;
use common::application::InstanceTypeSpec;

use crate::definition::previews;
use crate::health::pages::begin_page_check;
use crate::instances::desired_state;
use crate::instances::progress::Level;
use crate::job_steps::{StepContext, StepLogic};
use crate::kept_paths;
use crate::records::applications::{VersionGoal, VersionTarget};
use crate::records::health::PageCheck;
use crate::releases::untouched::mark_untouched;
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::transition::Transition;

/// Waits until a builder has run the prepare commands, and the version has its package.
pub(crate) struct Prepare;

impl StepLogic for Prepare {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.version.package.is_some()
    }
}

/// Waits until a node has run the release commands.
pub(crate) struct Release;

impl StepLogic for Release {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        kept_paths::begin_carry_over(change, target);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.version.is_released
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        previews::end_scrubbing(change, target);
    }
}

/// Sets the version's goal to running, and waits until the planner has chosen a node for every instance.
pub(crate) struct PlaceInstances;

/// True while a type of the job's version has fewer instances than it needs.
pub fn lacks_instances(context: &StepContext<'_>, spec: &InstanceTypeSpec) -> bool {
    desired_state::desired_type(context.state, context.application, context.version, spec).missing > 0
}

impl StepLogic for PlaceInstances {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        set_version_goal(change, target.application, target.version, VersionGoal::Running);
        mark_untouched(change, target);
        begin_page_check(change, target);

        // Exclusive types only start at the handover. If the version has no other type, the step `promote` carries the
        // files over.
        let starts_instances_now = change
            .version(target.application, target.version)
            .is_some_and(|version| version.types().any(|spec| !spec.exclusive));
        if starts_instances_now {
            kept_paths::begin_carry_over(change, target);
        }
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        !context.version.types().any(|spec| lacks_instances(context, spec))
    }
}

/// Waits until the instances are installed on their nodes.
pub(crate) struct Register;

impl StepLogic for Register {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.has_reached(Level::Registered)
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        if let Some(version) = change.version(target.application, target.version)
            && version.state == VersionState::Prepared
        {
            version.state = VersionState::Ready;
        }
    }
}

/// Waits until the processes have started.
pub(crate) struct Start;

impl StepLogic for Start {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.has_reached(Level::Started)
    }
}

/// Waits until the start checks have passed, and any comparison of pages before the switch has ended.
pub(crate) struct Healthy;

impl StepLogic for Healthy {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        let is_comparing_pages = context.application.page_check == Some(PageCheck::BeforeSwitch);
        context.has_reached(Level::Healthy) && !is_comparing_pages
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        set_version_state(change, target.application, target.version, VersionState::Running);
    }
}
