//! The files that must leave a node that is being drained, and the commands that move them.

use common::id::{ApplicationId, NodeId};
use pacemaker_core::State;
use pacemaker_core::command::MoveFiles;
use pacemaker_core::data::standbys::files::{active_standby, node_of_steady_files};
use pacemaker_core::lookups::{data_owners, file_nodes, takeovers};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::users::PLATFORM;

/// The node that is being drained, if the files of an application must leave it. A PostgreSQL with a standby moves
/// by itself.
pub fn drained_node_of(state: &State, owner: &Application) -> Option<NodeId> {
    owner.data_node.filter(|node| {
        takeovers::is_being_emptied(state, *node)
            && owner.replication.is_none()
            && node_of_steady_files(state, owner).is_some()
    })
}

/// The command that moves the files of an application.
pub fn move_of(state: &State, owner: ApplicationId, node: NodeId) -> Option<MoveFiles> {
    let (application, service) = data_owners::service_with_files(state, owner)?;
    Some(MoveFiles { application, service: service.clone(), node })
}

/// True while a user moves files from a node.
pub fn has_manual_move_from(state: &State, node: NodeId) -> bool {
    state.applications().values().flat_map(Application::orders).any(|order| {
        order.moves().is_some_and(|moves| moves.from == node) && order.requested_by.as_deref() != Some(PLATFORM)
    })
}

/// True while files are leaving a node, or its drain has files or standbys that can leave.
pub fn is_moving_data_from(state: &State, node: NodeId) -> bool {
    state.applications().values().any(|owner| {
        if owner.orders().filter_map(|order| order.moves()).any(|moves| moves.from == node) {
            return true;
        }

        let standby = active_standby(state, owner.id).and_then(|(_, record)| record.complete);
        let must_move_standby =
            standby.is_some_and(|(copy, _)| copy.node == node) && takeovers::is_being_emptied(state, node);
        let must_move = must_move_standby || drained_node_of(state, owner) == Some(node);
        must_move && !file_nodes::nodes_for_files(state, owner.id).is_empty()
    })
}
