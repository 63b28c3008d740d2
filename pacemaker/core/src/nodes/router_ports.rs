//! The public ports of the routers, which URLs contain.

use common::assignment::RouterReport;
use common::id::NodeId;
use common::public_url::RouterPorts;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::describe::node_not_found;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records the ports that a router has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRouterPorts {
    /// The router's node.
    pub node: NodeId,
    /// The router's ports.
    pub ports: RouterPorts,
    /// The TCP ports of applications on which it listens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tcp_ports: Vec<u16>,
}

impl LogCommand for RecordRouterPorts {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if !change.state.is_node(self.node) {
            return Err(node_not_found(self.node));
        }

        if let Some(node) = change.node(self.node) {
            node.router_ports = Some(self.ports);
            node.tcp_ports.clone_from(&self.tcp_ports);
        }
        change.renew_isolation();
        Ok(Outcome::Done)
    }
}

impl RecordRouterPorts {
    /// The command for a router's report, if its ports have changed.
    pub fn if_new(state: &State, node: NodeId, report: &RouterReport) -> Option<Self> {
        let record = state.nodes.get(&node)?;
        let ports = report.ports?;
        let tcp_ports = report.tcp_ports.clone();
        let is_new = record.router_ports != Some(ports) || record.tcp_ports != tcp_ports;
        is_new.then_some(Self { node, ports, tcp_ports })
    }
}
