//! The steps from a source to running instances.

use common::api::VersionState;
use common::application::InstanceTypeSpec;
use common::job::waiting_for_builds;

use super::{StepContext, StepLogic};
use crate::instances::{Level, stands};
use crate::jobs::build::builds_ahead;
use crate::node_reports::Sightings;
use crate::records::applications::{VersionGoal, VersionTarget};
use crate::transition::Transition;

/// Runs the prepare commands on a builder.
pub(crate) struct Prepare;

impl StepLogic for Prepare {
    fn is_met(&self, work: &StepContext<'_>) -> bool {
        work.version.package.is_some()
    }

    fn waits(&self, work: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        let ahead = work
            .record
            .builder
            .map(|node| builds_ahead(work.state, work.record.job.id, node));
        let ahead = ahead.unwrap_or_default();
        vec![match work.record.builder {
            Some(node) if !ahead.is_empty() => {
                waiting_for_builds(&work.state.node_in_words(node), &ahead)
            }
            Some(node) => format!(
                "{} runs the prepare commands; follow them with `pm job follow {}`",
                work.state.node_in_words(node),
                work.record.job.id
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

    fn is_met(&self, work: &StepContext<'_>) -> bool {
        work.version.is_released
    }

    fn waits(&self, work: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        vec![match work.record.builder {
            Some(node) => format!(
                "{} runs the release commands; follow them with `pm job follow {}`",
                work.state.node_in_words(node),
                work.record.job.id
            ),
            None => "no live node can run the release commands: start a heart".to_owned(),
        }]
    }
}

/// Chooses nodes for the instances.
pub(crate) struct PlaceInstances;

impl PlaceInstances {
    fn is_missing(work: &StepContext<'_>, spec: &InstanceTypeSpec) -> bool {
        let desire = work.state.desire(work.application, work.version, spec);
        desire.missing > 0
    }
}

impl StepLogic for PlaceInstances {
    fn begin(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.want(target.application, target.version, VersionGoal::Running);
        // Exclusive types only start at the handover.
        let version = change.version(target.application, target.version);
        if version.is_some_and(|one| one.spec.instance_types.iter().any(|spec| !spec.exclusive)) {
            change.begin_carry_over(target);
        }
    }

    fn is_met(&self, work: &StepContext<'_>) -> bool {
        let mut types = work.version.spec.instance_types.iter();
        !types.any(|spec| Self::is_missing(work, spec))
    }

    fn waits(&self, work: &StepContext<'_>, _: &Sightings) -> Vec<String> {
        let types = work.version.spec.instance_types.iter();
        types
            .filter(|spec| Self::is_missing(work, spec))
            .flat_map(|spec| {
                work.state
                    .nodes_in_words(work.application, work.version, spec)
            })
            .collect()
    }
}

/// Waits until the instances are installed on their nodes.
pub(crate) struct Register;

impl StepLogic for Register {
    fn is_met(&self, work: &StepContext<'_>) -> bool {
        stands(
            work.state,
            work.application,
            work.version.number,
            Level::Registered,
        )
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        let version = change.version(target.application, target.version);
        if let Some(version) = version.filter(|one| one.state == VersionState::Prepared) {
            version.state = VersionState::Ready;
        }
    }

    fn waits(&self, work: &StepContext<'_>, sightings: &Sightings) -> Vec<String> {
        work.state.waits_for_instances(work.version, sightings)
    }
}

/// Waits until the processes have started.
pub(crate) struct Start;

impl StepLogic for Start {
    fn is_met(&self, work: &StepContext<'_>) -> bool {
        stands(
            work.state,
            work.application,
            work.version.number,
            Level::Started,
        )
    }

    fn waits(&self, work: &StepContext<'_>, sightings: &Sightings) -> Vec<String> {
        work.state.waits_for_instances(work.version, sightings)
    }
}

/// Waits until the start checks have passed.
pub(crate) struct Healthy;

impl StepLogic for Healthy {
    fn is_met(&self, work: &StepContext<'_>) -> bool {
        stands(
            work.state,
            work.application,
            work.version.number,
            Level::Healthy,
        )
    }

    fn end(&self, change: &mut Transition<'_>, target: VersionTarget) {
        change.reach(target.application, target.version, VersionState::Running);
    }

    fn waits(&self, work: &StepContext<'_>, sightings: &Sightings) -> Vec<String> {
        work.state.waits_for_instances(work.version, sightings)
    }
}
