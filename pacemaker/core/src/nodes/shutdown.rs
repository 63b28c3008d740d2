//! Drains a node whose machine shuts down, until its agent registers again.

use common::id::NodeId;
use common::instance::InstanceState;
use common::node::{NodeState, Role};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::instances::Instance;
use crate::records::outcome::{Outcome, Rejection};
use crate::records::replication::StandbyPhase;
use crate::state::State;
use crate::transition::Transition;

/// Drains a node until it registers again, which its agent does at every start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainForShutdown {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for DrainForShutdown {
    const NEEDS: Option<Feature> = Some(Feature::ShutdownDrains);

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let node = state.describe_node(self.node);
        let text = format!("drained {node} for a shutdown of its machine");
        Some(AuditMessage::cluster(text))
    }

    /// A drain that an administrator ordered stays as it is, and outlasts the reboot.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if change.state.is_draining(self.node) {
            return Ok(Outcome::Done);
        }

        let outcome = change.set_draining(self.node, true)?;
        if let Some(node) = change.node(self.node) {
            node.is_shutting_down = true;
        }
        Ok(outcome)
    }
}

impl State {
    /// True if another machine with a heart or a router is up.
    ///
    /// A machine that is being drained counts too. If all machines shut down together, the last machine is then drained
    /// as well, and the others do not wait for it to take their instances.
    pub fn has_other_serving_node(&self, id: NodeId) -> bool {
        self.nodes.values().any(|other| {
            let serves = other.has_role(Role::Heart) || other.has_role(Role::Router);
            other.node.id != id && other.node.state != NodeState::Down && serves
        })
    }

    /// The number of instances that run on a node and could run on another. Instances with data there cannot, unless
    /// they have a standby.
    pub fn movable_instances_on(&self, id: NodeId) -> usize {
        let can_move = |instance: &&Instance| {
            let application = self.applications.get(&instance.application);
            if let Some(server) = application
                && let Some(replication) = server.replication.as_deref()
            {
                // A primary waits until it has handed over, and a standby until commits no longer wait for it.
                return if server.data_node == Some(id) {
                    replication.successor().is_some_and(|node| !self.is_draining(node))
                } else {
                    replication.standby == Some(id) && replication.phase != StandbyPhase::Joining
                };
            }

            application
                .and_then(|application| application.versions.get(&instance.version))
                .and_then(|version| version.instance_type(&instance.instance_type))
                .is_some_and(|spec| self.has_feasible_node(spec, &[id]))
        };

        let runs =
            |instance: &&Instance| matches!(instance.seen.state, InstanceState::Running | InstanceState::Stopping);

        self.placed_on(id).filter_map(|instance| self.instances.get(instance)).filter(runs).filter(can_move).count()
    }
}
