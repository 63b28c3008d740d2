//! Moves an instance to another node: a replacement starts there, and the instance stops once that replacement serves.

use common::application::InstanceTypeSpec;
use common::id::{InstanceId, NodeId};
use common::instance::InstanceGoal;
use serde::{Deserialize, Serialize};

use crate::instances::desired::is_met;
use crate::instances::{desired_state, placing};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::suitable_nodes;
use crate::records::applications::{Application, Version};
use crate::records::instances::{Exposure, Instance};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Replaces an instance by one on another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveInstance {
    /// The instance.
    pub instance: InstanceId,
    /// The node for its replacement.
    pub to: NodeId,
}

impl LogCommand for MoveInstance {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let instance = state.instances.get(&self.instance)?;
        let from = state.describe_node(instance.node);
        let to = state.describe_node(self.to);
        let text = format!("moved instance {} from {from} to {to}", instance.id);
        Some(AuditMessage::application(instance.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let instance = check_move(change.state, *self)?.clone();
        if let Some(instance) = change.instance(instance.id) {
            instance.is_moving = true;
        }

        placing::place(change, instance.application, instance.version, &instance.instance_type, self.to)?;
        Ok(Outcome::Done)
    }
}

/// Checks everything that placing the replacement needs, so that a refusal leaves no trace.
fn check_move(state: &State, command: MoveInstance) -> Result<&Instance, Rejection> {
    let MoveInstance { instance: id, to } = command;
    let refuse = |reason: &str| {
        let text = format!("instance {id} cannot move to node {to}: {reason}");
        RejectionCode::Invalid.with(text)
    };

    let find_current = || {
        let instance = state.instances.get(&id).filter(|instance| instance.assigned)?;
        let application = state.applications.get(&instance.application)?;
        let version = application.current_version()?;
        let spec = version.instance_type(&instance.instance_type)?;
        (version.number == instance.version).then_some((instance, application, version, spec))
    };
    let (instance, application, version, spec) =
        find_current().ok_or_else(|| refuse("it is not an instance of a current release"))?;

    if let Some(job) = application.busy_with() {
        return Err(refuse(&format!("job {job} of its application is still running")));
    }
    if spec.exclusive {
        return Err(refuse("its type is exclusive, so it would have to stop first"));
    }
    if !is_steady(state, application, version, spec) {
        return Err(refuse("other instances of its type are starting or stopping"));
    }
    if to == instance.node || !suitable_nodes::feasible_nodes(state, spec).any(|node| node.node.id == to) {
        return Err(refuse("that is not another node that can run it"));
    }

    Ok(instance)
}

/// True if a type has exactly the wanted instances, and all of them serve.
pub fn is_steady(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
    let desired = desired_state::desired_type(state, application, version, spec);
    !desired.is_moving
        && u32::try_from(desired.wanted.len()) == Ok(version.quantity(&spec.name))
        && desired_state::goal_of_type(state, application, version, spec) == Some(InstanceGoal::Running)
        && desired.wanted.iter().all(|(instance, _)| is_met(instance, InstanceGoal::Running))
}

/// The progress of an instance's move.
pub fn move_progress(state: &State, instance: InstanceId) -> MoveProgress {
    match state.instances.get(&instance).filter(|instance| instance.assigned) {
        None => MoveProgress::Moved,
        Some(instance) if instance.is_moving => MoveProgress::Moving,
        Some(_) => MoveProgress::Staying,
    }
}

/// The state of an instance that was told to move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveProgress {
    /// The instance waits for its replacement, or for its last requests.
    Moving,
    /// The original instance is gone.
    Moved,
    /// The instance's replacement has failed.
    Staying,
}

/// Cancels the moves of the other instances of a type after an instance has failed. The failed instance is
/// probably a replacement, and then becomes surplus.
pub(super) fn cancel_sibling_moves(change: &mut Transition<'_>, failed: &Instance) {
    let application = change.state.applications.get(&failed.application);
    let version = application.and_then(|application| application.versions.get(&failed.version));
    let moving: Vec<InstanceId> = version
        .into_iter()
        .flat_map(|version| change.state.instances_of(version))
        .filter(|other| other.is_moving && other.instance_type == failed.instance_type)
        .filter(|other| other.id != failed.id)
        // An instance that has left the table must return first, or it would count as the surplus.
        .filter(|other| other.exposure != Exposure::Withdrawn)
        .map(|other| other.id)
        .collect();

    for id in moving {
        if let Some(instance) = change.instance(id) {
            instance.is_moving = false;
        }
    }
}
