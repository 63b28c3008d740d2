//! Adds the removal of a pacemaker from the Raft group to the audit log.

use common::id::NodeId;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records who removed a pacemaker from the Raft group, which the state itself does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordMemberRemoved {
    /// The node.
    pub node: NodeId,
}

impl LogCommand for RecordMemberRemoved {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(format!(
            "removed the pacemaker of {} from the Raft group",
            state.describe_node(self.node)
        )))
    }

    /// Only adds an entry to the audit log.
    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Ok(Outcome::Done)
    }
}
