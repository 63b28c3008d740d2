//! Drains a node whose machine shuts down, until its agent registers again.

use common::id::NodeId;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::drain::set_draining;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Drains a node until it registers again, which its agent does at every start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrainForShutdown {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for DrainForShutdown {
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

        let outcome = set_draining(change, self.node, true)?;
        if let Some(node) = change.node(self.node) {
            node.is_shutting_down = true;
        }
        Ok(outcome)
    }
}
