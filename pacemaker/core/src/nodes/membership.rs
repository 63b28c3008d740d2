//! Decides which nodes vote in the Raft group: pure rules for the leader's membership task.
//!
//! The number of voters should be odd (1, 3, 5). An even number tolerates no more failures than the odd number below
//! it, and needs one more disk for each write. So learners wait until enough of them have caught up for the next odd
//! number. These rules never demote a voter.

use common::id::NodeId;
use common::protocol::Feature;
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
    const NEEDS: Option<Feature> = Some(Feature::RemovedMembers);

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
