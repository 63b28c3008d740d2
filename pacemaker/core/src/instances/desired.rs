//! The types that describe the desired state of instances, and the conditions from which `desired_state` derives it.

use common::application::InstanceTypeSpec;
use common::id::{InstanceId, NodeId};
use common::instance::{InstanceGoal, InstanceState};
use common::node::Role;

use crate::limits::RESTARTS_ON_ONE_NODE;
use crate::lookups::{losses, previews};
use crate::records::applications::{Application, Version};
use crate::records::instances::{Exposure, Instance};
use crate::state::State;

/// The desired state of one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DesiredInstance {
    /// The instance should have a process.
    Running,
    /// The instance should have a directory, but no process.
    Registered,
    /// The instance should be removed.
    Gone,
}

/// The desired state of the instances of one type of one version.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredType<'a> {
    /// Every assigned instance, by ID.
    pub wanted: Vec<(&'a Instance, DesiredInstance)>,
    /// How many instances are missing.
    pub missing: u32,
    /// Nodes on which an instance keeps crashing or cannot be reached. No other instance is tried there.
    pub failing: Vec<NodeId>,
    /// True while some instances are on nodes that are down, drained or unreachable, or where they crash, or while a
    /// stopping instance needs a successor. Then a change of any node may change the desired state.
    pub is_moving: bool,
}

impl DesiredType<'_> {
    /// The desired state of one instance. An instance that is not assigned should be gone.
    pub fn of(&self, id: InstanceId) -> DesiredInstance {
        self.wanted
            .binary_search_by_key(&id, |(instance, _)| instance.id)
            .ok()
            .and_then(|position| self.wanted.get(position))
            .map_or(DesiredInstance::Gone, |(_, wanted)| *wanted)
    }
}

/// True if a type must have no processes, although the goal of its version is to run.
pub fn must_not_run(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
    let is_stopped =
        || application.has_stopped(spec) && !previews::runs_although_stopped(state, application, version, spec);
    application.is_held
        || is_stopped()
        || application.waits_for_update(version, spec)
        || application.is_missing_data(version)
        || losses::is_held_for_restore(state, application, version)
        || application.must_stop(version)
}

/// True if an instance in this state has no process, provided that its heart knows that no process is wanted.
pub fn has_no_process(state: InstanceState) -> bool {
    match state {
        InstanceState::Allocated | InstanceState::Registered | InstanceState::Stopped | InstanceState::Failed => true,
        InstanceState::Starting | InstanceState::Running | InstanceState::Stopping | InstanceState::Lost => false,
    }
}

/// True if another node should be tried: the instance has been restarted too often, or requests do not reach it.
///
/// Its heart resets the restarts when it has run well for a while.
pub fn keeps_failing(instance: &Instance) -> bool {
    let is_unreachable = instance.seen.unreachable.as_ref().is_some_and(|unreachable| unreachable.is_replaced);
    instance.seen.restarts >= RESTARTS_ON_ONE_NODE || is_unreachable
}

/// True if an instance has reached the goal of its type.
pub(crate) fn is_met(instance: &Instance, goal: InstanceGoal) -> bool {
    match goal {
        InstanceGoal::Running => {
            instance.seen.state == InstanceState::Running
                && instance.goal == InstanceGoal::Running
                && instance.exposure == Exposure::In
        }
        InstanceGoal::Registered => match instance.seen.state {
            InstanceState::Allocated | InstanceState::Lost | InstanceState::Failed => false,
            InstanceState::Registered
            | InstanceState::Starting
            | InstanceState::Running
            | InstanceState::Stopping
            | InstanceState::Stopped => true,
        },
    }
}

/// True if no heart can report an instance, because its node has no heart or is silent.
pub fn is_silent(state: &State, instance: &Instance) -> bool {
    state.nodes.get(&instance.node).is_none_or(|node| !node.is_reporting(Role::Heart))
}
