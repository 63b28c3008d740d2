//! Adds the installation of software on a node to the audit log.

use common::id::NodeId;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Adds the installation of software to the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordInstallation {
    /// The node.
    pub node: NodeId,
    /// The packages.
    pub packages: Vec<String>,
}

impl LogCommand for RecordInstallation {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(format!(
            "installed {} on {}",
            self.packages.join(" "),
            state.describe_node(self.node)
        )))
    }

    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Ok(Outcome::Done)
    }
}
