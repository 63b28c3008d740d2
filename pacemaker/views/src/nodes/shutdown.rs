//! Finds out whether other nodes can take over the work of a machine that shuts down.

use common::id::NodeId;
use common::instance::InstanceState;
use common::node::{NodeState, Role};
use pacemaker_core::State;
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::records::replication::StandbyPhase;

/// True if another machine with a heart or a router is up.
///
/// A machine that is being drained counts too. If all machines shut down together, the last machine is then drained
/// as well, and the others do not wait for it to take their instances.
pub fn has_other_serving_node(state: &State, id: NodeId) -> bool {
    state.node_records().values().any(|other| {
        let serves = other.has_role(Role::Heart) || other.has_role(Role::Router);
        other.node.id != id && other.node.state != NodeState::Down && serves
    })
}

/// The number of instances that run on a node and could run on another. Instances with data there cannot, unless
/// they have a standby.
pub fn movable_instances_on(state: &State, id: NodeId) -> usize {
    let can_move = |instance: &&Instance| {
        let application = state.applications().get(&instance.application);
        if let Some(server) = application
            && let Some(replication) = server.replication.as_deref()
        {
            // A primary waits until it has handed over, and a standby until commits no longer wait for it.
            return if server.data_node == Some(id) {
                replication.successor().is_some_and(|node| !state.is_draining(node))
            } else {
                replication.standby == Some(id) && replication.phase != StandbyPhase::Joining
            };
        }

        application
            .and_then(|application| application.versions.get(&instance.version))
            .and_then(|version| version.instance_type(&instance.instance_type))
            .is_some_and(|spec| suitable_nodes::has_feasible_node(state, spec, &[id]))
    };

    let runs = |instance: &&Instance| matches!(instance.seen.state, InstanceState::Running | InstanceState::Stopping);

    state.placed_on(id).filter_map(|instance| state.instances().get(instance)).filter(runs).filter(can_move).count()
}
