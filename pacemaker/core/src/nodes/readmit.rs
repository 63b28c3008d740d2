//! Readmitting a node that was removed with the only copy of some data, because its machine runs again.

use std::collections::BTreeSet;

use common::id::NodeId;
use common::node::{Node, NodeState};
use serde::{Deserialize, Serialize};

use crate::data::lost::{check_not_restoring, reinstate_data};
use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::describe;
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Readmits a removed node with its ID, its key and its data. Its pacemaker stays out of the Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadmitNode {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for ReadmitNode {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let text = format!("readmitted {}", state.describe_node(self.node));
        Some(AuditMessage::cluster(text))
    }

    /// Repeating it changes nothing.
    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let id = self.node;
        if change.state.is_node(id) {
            return Ok(Outcome::Done);
        }

        let Some(record) = change.state.removed_nodes.get(&id).cloned() else {
            let reason = format!(
                "node {id} cannot come back, because it was not removed with the only copy of some data: \
                 let its machine join with a new data directory (`pm cluster token`)"
            );
            return Err(RejectionCode::NodeNotFound.with(reason));
        };
        if let Some(other) = change.state.node_by_key(&record.node.description.key) {
            let reason = format!("the machine of node {id} has joined again as node {other}");
            return Err(RejectionCode::Invalid.with(reason));
        }
        check_not_restoring(change.state, id)?;
        describe::check_node_limit(change)?;

        describe::add_node_record(
            change,
            NodeRecord {
                node: Node { state: NodeState::Active, ..record.node },
                registered: change.now(),
                silent: BTreeSet::new(),
                is_draining: false,
                is_shutting_down: false,
                ..record
            },
        );
        change.state.removed_nodes.remove(&id);
        reinstate_data(change, id);
        Ok(Outcome::Done)
    }
}
