//! Marks the role of a node as silent, or as heard again. `pacemaker_views::nodes::silence` decides when.

use common::id::{InstanceId, NodeId};
use common::node::{NodeState, Role};
use common::time::Timestamp;

use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Rejection, stale};
use crate::transition::Transition;

/// Marks a role as silent. The instances of a silent heart are lost.
pub(crate) fn mark_silent(
    change: &mut Transition<'_>,
    id: NodeId,
    role: Role,
    reported: Option<Timestamp>,
) -> Result<(), Rejection> {
    let Some(node) = change.state.nodes.get(&id) else {
        return Err(stale(format!("there is no node {id}")));
    };
    if !node.is_reporting(role) {
        return Err(stale(format!("node {id} is already marked as silent")));
    }

    if role == Role::Heart {
        for instance in instances_on(change, id) {
            change.mark_lost(instance);
        }
    }

    if let Some(node) = change.node(id) {
        if role == Role::Heart {
            node.silent_since = reported;
        }
        node.silent.insert(role);
        refresh_node_state(node);
    }
    Ok(())
}

/// Marks a silent role as heard. Observations then report the state of its instances.
pub(crate) fn mark_heard(change: &mut Transition<'_>, id: NodeId, role: Role) -> Result<(), Rejection> {
    let is_silent = |node: &NodeRecord| node.silent.contains(&role);
    if !change.state.nodes.get(&id).is_some_and(is_silent) {
        return Err(stale(format!("node {id} is not silent")));
    }

    if let Some(node) = change.node(id) {
        node.silent.remove(&role);
        refresh_node_state(node);
    }
    Ok(())
}

pub(crate) fn instances_on(change: &Transition<'_>, node: NodeId) -> Vec<InstanceId> {
    change.state.placed_on(node).copied().collect()
}

/// Derives the state in which a node is shown. A node with any silent reporting role is shown as down. Decisions depend
/// on the role instead.
pub(crate) fn refresh_node_state(node: &mut NodeRecord) {
    node.node.state = match node.node.state {
        NodeState::Stopped => NodeState::Stopped,
        NodeState::Active | NodeState::Draining | NodeState::Down => {
            if !node.silent.is_empty() {
                NodeState::Down
            } else if node.is_draining {
                NodeState::Draining
            } else {
                NodeState::Active
            }
        }
    };
}
