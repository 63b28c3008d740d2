//! The public ports of the routers, which URLs contain, and the proxies that routers trust.

use common::assignment::RouterReport;
use common::id::NodeId;
use common::network::Network;
use common::node::Role;
use common::protocol::Feature;
use common::public_url::RouterPorts;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::describe::node_not_found;
use crate::records::nodes::NodeRecord;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records the ports and the proxies that a router has reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRouterPorts {
    /// The router's node.
    pub node: NodeId,
    /// The router's ports.
    pub ports: RouterPorts,
    /// The TCP ports of applications on which it listens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tcp_ports: Vec<u16>,
    /// The proxies on other machines that the node's configuration lists, if they have changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_clients: Option<Vec<Network>>,
}

impl LogCommand for RecordRouterPorts {
    fn needs(&self) -> Option<Feature> {
        self.trusted_clients.is_some().then_some(Feature::SharedProxies)
    }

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
        if let Some(proxies) = &self.trusted_clients {
            record_proxies(change, self.node, proxies);
        }
        change.renew_isolation();
        Ok(Outcome::Done)
    }
}

impl RecordRouterPorts {
    /// The command for a router's report, if its ports or its proxies have changed.
    pub fn if_new(state: &State, node: NodeId, report: &RouterReport) -> Option<Self> {
        let record = state.nodes.get(&node)?;
        let ports = report.ports?;
        let tcp_ports = report.tcp_ports.clone();
        let trusted_clients = changed_proxies(state, record, report);
        let is_new = record.router_ports != Some(ports) || record.tcp_ports != tcp_ports || trusted_clients.is_some();
        is_new.then_some(Self { node, ports, tcp_ports, trusted_clients })
    }
}

/// The proxies that a router reports, if they differ from its record. A web server on the router's own machine does
/// not count, because it forwards nothing to the other routers.
fn changed_proxies(state: &State, record: &NodeRecord, report: &RouterReport) -> Option<Vec<Network>> {
    if !state.supports(Feature::SharedProxies) || !record.has_role(Role::Router) {
        return None;
    }

    let reported = report.trusted_clients.as_ref()?;
    let proxies: Vec<Network> = reported.iter().copied().filter(|network| !network.is_loopback()).collect();
    (record.trusted_clients.as_ref() != Some(&proxies)).then_some(proxies)
}

/// Records a node's proxies, and gives the cluster those of all nodes. Only an edited list changes what the cluster
/// trusts, so its list outlives the node that brought it.
fn record_proxies(change: &mut Transition<'_>, id: NodeId, proxies: &[Network]) {
    let Some(node) = change.node(id) else { return };
    let previous = node.trusted_clients.replace(proxies.to_vec()).unwrap_or_default();

    if previous != proxies {
        let mut shared = Vec::new();
        for network in change.state.nodes.values().filter_map(|node| node.trusted_clients.as_ref()).flatten() {
            if !shared.contains(network) {
                shared.push(*network);
            }
        }
        change.state.network.trusted_clients = shared;
    }

    // The first report after an upgrade also replaces the tables that routers got from older pacemakers.
    change.state.routes_generation = change.index();
}
