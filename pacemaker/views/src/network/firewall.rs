//! Decides who may reach the ports of instances and databases. Each heart enforces it on its machine.

use std::collections::BTreeMap;

use common::api::network::NetworkView;
use common::id::NodeId;
use common::network::Network;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;

use crate::network::address_records::problem_of_address_records;
use crate::network::tunnels::{self, pending_tunnels};

/// The networks that may reach the instances of a node without its tunnel; empty if all may.
pub(crate) fn admitted_networks(state: &State, node: NodeId) -> Vec<Network> {
    let has_tunnel =
        tunnels::is_encrypted(state) && state.network().tunnels.get(&node).is_some_and(|tunnel| tunnel.ports.is_some());
    tunnels::networks_with(state, |other| other == node || !has_tunnel || !tunnels::is_encrypting(state, other))
}

/// The firewall and the address records, with their problems.
pub fn network_view(state: &State, reports: &NodeReports) -> NetworkView {
    let mut problems = open_ports(state, reports);
    problems.extend(tunnels::unencrypted_traffic(state));
    problems.extend(problem_of_address_records(state));

    NetworkView {
        is_encrypted: tunnels::is_encrypted(state),
        pending_nodes: pending_tunnels(state),
        is_closed: state.has_closed_ports(),
        allowed: state.network().allowed.clone(),
        managed_name: state.network().records.as_ref().map(|records| records.name.clone()),
        problems,
        failures: firewall_failures(state, reports),
    }
}

/// Describes the ports that are open although no administrator has chosen that.
fn open_ports(state: &State, reports: &NodeReports) -> Vec<String> {
    let has_exposed_node = state.node_records().values().any(|record| !record.node.description.address.is_loopback());
    if state.network().is_closed.is_none() && has_exposed_node {
        return vec![
            "The ports of instances and databases are open to everyone who reaches the machines, past the \
             passwords at the routers. `pm cluster firewall close` admits only the nodes; \
             if another firewall does that, `pm cluster firewall open` ends this message."
                .to_owned(),
        ];
    }

    firewall_failures(state, reports)
        .into_iter()
        .map(|(node, reason)| {
            let node = state.describe_node(node);
            format!("The ports of instances on {node} are open: {reason}.")
        })
        .collect()
}

/// The nodes that should have closed their ports, each with the reason why it has not.
fn firewall_failures(state: &State, reports: &NodeReports) -> BTreeMap<NodeId, String> {
    if !state.has_closed_ports() {
        return BTreeMap::new();
    }

    state
        .node_records()
        .values()
        .map(|record| &record.node)
        .filter(|node| !node.description.address.is_loopback())
        .filter_map(|node| {
            let report = &reports.hearts.get(&node.id)?.report;
            let reason = report.isolation.as_ref()?.firewall_failure.clone()?;
            Some((node.id, reason))
        })
        .collect()
}
