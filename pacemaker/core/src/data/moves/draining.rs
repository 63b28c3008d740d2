//! The nodes that files can go to, and the files that a drain moves there.

use common::id::{ApplicationId, NodeId};
use common::protocol::Feature;

use super::MoveFiles;
use crate::nodes::suits;
use crate::records::applications::Application;
use crate::records::users::PLATFORM;
use crate::state::State;

impl State {
    /// True if this node could run an application whose files are on another node.
    pub(crate) fn can_take_files(&self, owner: &Application, node: NodeId) -> bool {
        let Some((node, version)) = self.nodes.get(&node).zip(owner.current_version()) else {
            return false;
        };

        node.takes_instances()
            && version.types().all(|spec| {
                let mut spec = spec.clone();
                spec.placement.node = None;
                suits(&node.node.description, &spec)
            })
    }

    /// The other nodes that can get the files of an application, best first: the node of its standby, then the nodes
    /// with the fewest instances. If a standby is wanted, being in another zone counts more than having few instances.
    pub fn nodes_for_files(&self, id: ApplicationId) -> Vec<NodeId> {
        let Some(owner) = self.applications.get(&id) else {
            return Vec::new();
        };

        let record = &owner.file_standby;
        let mut nodes: Vec<_> = self
            .nodes
            .values()
            .filter(|node| {
                let id = node.node.id;
                Some(id) != owner.data_node && !record.former.contains_key(&id) && self.can_take_files(owner, id)
            })
            .collect();

        let primary = owner.data_node.and_then(|node| self.nodes.get(&node));
        let primary_zone = primary.map(|node| &node.node.description.zone);
        nodes.sort_by_key(|node| {
            let lacks_copy = record.complete.is_none_or(|(copy, _)| copy.node != node.node.id);
            let shares_zone = record.is_wanted && Some(&node.node.description.zone) == primary_zone;
            (lacks_copy, shares_zone, node.instances.len())
        });

        nodes.into_iter().map(|node| node.node.id).collect()
    }

    /// The node that is being drained, if the files of an application must leave it. A PostgreSQL with a standby moves
    /// by itself.
    pub fn drained_node_of(&self, owner: &Application) -> Option<NodeId> {
        owner.data_node.filter(|node| {
            self.is_being_emptied(*node)
                && self.supports(Feature::LiveMoves)
                && owner.replication.is_none()
                && self.node_of_steady_files(owner).is_some()
        })
    }

    /// The command that moves the files of an application.
    pub fn move_of(&self, owner: ApplicationId, node: NodeId) -> Option<MoveFiles> {
        let (application, service) = self.service_with_files(owner)?;
        Some(MoveFiles { application, service: service.clone(), node })
    }

    /// True while a user moves files from a node.
    pub fn has_manual_move_from(&self, node: NodeId) -> bool {
        self.applications.values().flat_map(Application::orders).any(|order| {
            order.moves().is_some_and(|moves| moves.from == node) && order.requested_by.as_deref() != Some(PLATFORM)
        })
    }

    /// True while files are leaving a node, or its drain has files or standbys that can leave.
    pub fn is_moving_data_from(&self, node: NodeId) -> bool {
        self.applications.values().any(|owner| {
            if owner.orders().filter_map(|order| order.moves()).any(|moves| moves.from == node) {
                return true;
            }

            let standby = self.active_standby(owner.id).and_then(|(_, record)| record.complete);
            let must_move_standby = standby.is_some_and(|(copy, _)| copy.node == node) && self.is_being_emptied(node);
            let must_move = must_move_standby || self.drained_node_of(owner) == Some(node);
            must_move && !self.nodes_for_files(owner.id).is_empty()
        })
    }
}
