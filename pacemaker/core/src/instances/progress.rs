//! Read-only questions about the progress of a version's instances.

use common::application::InstanceTypeSpec;
use common::id::VersionNumber;
use common::instance::{InstanceGoal, InstanceState};

use crate::instances::desired::is_met;
use crate::instances::desired_state;
use crate::records::applications::{Application, Version};
use crate::records::instances::Instance;
use crate::state::State;

/// How far an instance must be for a step to succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// The instance is assigned to a node.
    Placed,
    /// The instance is installed.
    Registered,
    /// The instance has a process.
    Started,
    /// The instance has passed its start check.
    Healthy,
}

/// True if enough instances of every type of a version have come this far.
pub fn has_reached(state: &State, application: &Application, number: VersionNumber, level: Level) -> bool {
    let Some(version) = application.versions.get(&number) else {
        return false;
    };

    version.types().all(|spec| {
        let goal = desired_state::goal_of_type(state, application, version, spec);
        let quantity = usize::try_from(version.quantity(&spec.name)).unwrap_or(usize::MAX);
        let reached_count = state
            .assigned_of_type(version, spec)
            .filter(|instance| match goal {
                None => true,
                Some(InstanceGoal::Registered) => {
                    // A version that only waits for a restore has not shown that it starts.
                    let is_installed = is_met(instance, InstanceGoal::Registered) && !application.has_holding_order();
                    level == Level::Placed || is_installed
                }
                Some(InstanceGoal::Running) => has_reached_level(instance, level),
            })
            .count();
        reached_count >= quantity || version.untouched.contains(&spec.name)
    })
}

fn has_reached_level(instance: &Instance, level: Level) -> bool {
    match level {
        Level::Placed => true,
        Level::Registered => level_of(instance.seen.state) >= Some(Level::Registered),
        Level::Started => level_of(instance.seen.state) >= Some(Level::Started),
        Level::Healthy => is_met(instance, InstanceGoal::Running),
    }
}

/// How far an instance in this state is. None if it is not making progress.
fn level_of(state: InstanceState) -> Option<Level> {
    match state {
        InstanceState::Allocated => Some(Level::Placed),
        InstanceState::Registered | InstanceState::Stopped => Some(Level::Registered),
        InstanceState::Starting => Some(Level::Started),
        InstanceState::Running => Some(Level::Healthy),
        InstanceState::Stopping | InstanceState::Failed | InstanceState::Lost => None,
    }
}

/// True if an exclusive type has started, or has evidently failed to.
pub fn is_type_settled(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
    desired_state::goal_of_type(state, application, version, spec) != Some(InstanceGoal::Running)
        || state.assigned_of_type(version, spec).all(|instance| match instance.seen.state {
            InstanceState::Failed | InstanceState::Lost => true,
            InstanceState::Running => is_met(instance, InstanceGoal::Running),
            InstanceState::Allocated
            | InstanceState::Registered
            | InstanceState::Starting
            | InstanceState::Stopping
            | InstanceState::Stopped => false,
        })
}
