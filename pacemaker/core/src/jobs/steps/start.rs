//! The steps from a source to running instances.

use common::api::VersionState;
use common::application::InstanceTypeSpec;
use common::job::waiting_for_builds;

use super::{StepContext, StepLogic};
use crate::instances::Level;
use crate::jobs::build::builds_ahead;
use crate::node_reports::NodeReports;
use crate::records::applications::{VersionGoal, VersionTarget};
use crate::records::health::PageCheck;
use crate::transition::Transition;

/// Runs the prepare commands on a builder.
pub(crate) struct Prepare;

impl StepLogic for Prepare {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.version.package.is_some()
    }

    fn waits(&self, context: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        let ahead = context.record.builder.map(|node| builds_ahead(context.state, context.record.job.id, node));
        let ahead = ahead.unwrap_or_default();
        vec![match context.record.builder {
            Some(node) if !ahead.is_empty() => waiting_for_builds(&context.state.describe_node(node), &ahead),
            Some(node) => format!(
                "{} runs the prepare commands; follow them with `pm job follow {}`",
                context.state.describe_node(node),
                context.record.job.id
            ),
            None => "no live node can run the prepare commands: start a heart".to_owned(),
        }]
    }
}

/// Runs the release commands on a node.
pub(crate) struct Release;

impl StepLogic for Release {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.begin_carry_over(target);
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.version.is_released
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.end_scrubbing(target);
    }

    fn waits(&self, context: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        vec![match context.record.builder {
            Some(node) => format!(
                "{} runs the release commands; follow them with `pm job follow {}`",
                context.state.describe_node(node),
                context.record.job.id
            ),
            None if context.state.awaits_scrub_servers(context.application, context.version) => {
                "the private images start, so that the scrubbing command can reach them".to_owned()
            }
            None => "no live node can run the release commands: start a heart".to_owned(),
        }]
    }
}

/// Chooses nodes for the instances.
pub(crate) struct PlaceInstances;

impl PlaceInstances {
    fn is_missing(context: &StepContext<'_>, spec: &InstanceTypeSpec) -> bool {
        let desired = context.state.desired_type(context.application, context.version, spec);
        desired.missing > 0
    }
}

impl StepLogic for PlaceInstances {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.set_version_goal(target.application, target.version, VersionGoal::Running);
        change.mark_untouched(target);
        change.begin_page_check(target);
        // Exclusive types only start at the handover.
        let version = change.version(target.application, target.version);
        let starts_now = |spec: &InstanceTypeSpec| !spec.exclusive;
        if version.is_some_and(|version| version.types().any(starts_now)) {
            change.begin_carry_over(target);
        }
    }

    fn is_met(&self, context: &StepContext<'_>) -> bool {
        let mut types = context.version.types();
        !types.any(|spec| Self::is_missing(context, spec))
    }

    fn waits(&self, context: &StepContext<'_>, _: &NodeReports) -> Vec<String> {
        let types = context.version.types();
        types
            .filter(|spec| Self::is_missing(context, spec))
            .flat_map(|spec| context.state.describe_nodes(context.application, context.version, spec))
            .collect()
    }
}

/// Waits until the instances are installed on their nodes.
pub(crate) struct Register;

impl StepLogic for Register {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.has_reached(Level::Registered)
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        let version = change.version(target.application, target.version);
        if let Some(version) = version.filter(|version| version.state == VersionState::Prepared) {
            version.state = VersionState::Ready;
        }
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        context.state.waits_for_instances(context.version, reports)
    }
}

/// Waits until the processes have started.
pub(crate) struct Start;

impl StepLogic for Start {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.has_reached(Level::Started)
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        context.state.waits_for_instances(context.version, reports)
    }
}

/// Waits until the start checks have passed.
pub(crate) struct Healthy;

impl StepLogic for Healthy {
    fn is_met(&self, context: &StepContext<'_>) -> bool {
        context.has_reached(Level::Healthy) && context.application.page_check != Some(PageCheck::BeforeSwitch)
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.set_version_state(target.application, target.version, VersionState::Running);
    }

    fn waits(&self, context: &StepContext<'_>, reports: &NodeReports) -> Vec<String> {
        let mut lines = context.state.waits_for_instances(context.version, reports);
        lines.extend(
            context
                .application
                .page_check
                .iter()
                .map(|_| "`GET /` must work if it does in the current release".to_owned()),
        );
        lines
    }
}
