//! Records what a node reports about its tunnel.

use common::id::NodeId;
use common::mesh::TunnelStatus;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records the state of a node's tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportTunnel {
    /// The node.
    pub node: NodeId,
    /// The state.
    pub status: TunnelStatus,
}

impl LogCommand for ReportTunnel {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let Self { node, status } = self;
        if !change.state.is_node(*node) {
            return Ok(Outcome::Done);
        }

        let before = change.state.network.tunnels.insert(*node, status.clone()).unwrap_or_default();
        if before.ports != status.ports || before.is_encrypting != status.is_encrypting {
            change.renew_firewalls();
        } else if before.addresses != status.addresses {
            change.renew_isolation();
        }

        Ok(Outcome::Done)
    }
}
