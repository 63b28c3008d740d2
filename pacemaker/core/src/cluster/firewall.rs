//! Decides who may reach the ports of instances and databases. Each heart enforces it on its machine.

use std::collections::BTreeMap;

use common::api::network::{NetworkChange, NetworkView};
use common::id::NodeId;
use common::network::{self, Network};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// The most allowed networks. Each is a rule on every node.
const ALLOWED_MAX: usize = 256;

/// Changes the firewall, the encryption, or whether the cluster manages its address records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeNetwork {
    /// The change.
    pub change: NetworkChange,
}

impl LogCommand for ChangeNetwork {
    const NEEDS: Option<Feature> = Some(Feature::Firewall);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let NetworkChange { is_closed, allow, remove, manages_records, is_encrypted } = &self.change;
        let describe_networks = |verb, networks: &[Network]| {
            (!networks.is_empty()).then(|| format!("{verb} {} in the firewall", network::list(networks)))
        };
        let parts = [
            is_closed
                .map(|is_closed| format!("{} the ports of instances", if is_closed { "closed" } else { "opened" })),
            is_encrypted
                .map(|is_on| format!("turned the encryption between machines {}", if is_on { "on" } else { "off" })),
            describe_networks("allowed", allow),
            describe_networks("removed", remove),
            manages_records.map(|is_on| format!("turned managed address records {}", if is_on { "on" } else { "off" })),
        ];

        let parts: Vec<String> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| AuditMessage::cluster(parts.join(", ")))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let NetworkChange { is_closed, allow, remove, manages_records, is_encrypted } = &self.change;
        let mut settings = change.state.network.clone();
        if let Some(unknown) = remove.iter().find(|network| !settings.allowed.contains(network)) {
            return Err(RejectionCode::Invalid
                .with(format!("{unknown} is not among the allowed networks: `pm cluster firewall` lists them")));
        }

        settings.allowed.retain(|network| !remove.contains(network));
        for network in allow {
            if !settings.allowed.contains(network) {
                settings.allowed.push(*network);
            }
            if settings.allowed.len() > ALLOWED_MAX {
                return Err(
                    RejectionCode::LimitExceeded.with(format!("the firewall allows at most {ALLOWED_MAX} networks"))
                );
            }
        }

        settings.is_closed = is_closed.or(settings.is_closed);
        settings.is_encrypted = is_encrypted.or(settings.is_encrypted);
        if let Some(is_on) = manages_records {
            settings.records = is_on.then(|| change.state.records_to_manage()).transpose()?;
        }

        // Hearts must learn of the change if the ports are closed either before or after it.
        change.renew_firewalls();
        change.state.network = settings;
        change.renew_firewalls();
        Ok(Outcome::Done)
    }
}

impl Transition<'_> {
    /// Renews the mesh after a change of nodes or networks, and all assignments unless the ports are open.
    pub(crate) fn renew_firewalls(&mut self) {
        self.renew_isolation();
        if self.state.supports(Feature::Firewall) {
            self.state.network.generation = self.index();
        }
        if !self.state.has_closed_ports() {
            return;
        }

        let index = self.index();
        for node in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            if let Some(node) = self.node(node) {
                node.assignment_generation = index;
            }
        }
    }
}

impl State {
    fn has_closed_ports(&self) -> bool {
        self.network.is_closed == Some(true)
    }

    /// The networks that may reach the instances of a node without its tunnel; empty if all may.
    pub(crate) fn admitted_networks(&self, node: NodeId) -> Vec<Network> {
        let has_tunnel =
            self.is_encrypted() && self.network.tunnels.get(&node).is_some_and(|tunnel| tunnel.ports.is_some());
        self.networks_with(|other| other == node || !has_tunnel || !self.is_encrypting(other))
    }

    /// The allowed networks and the addresses of some nodes; empty if the ports are open. Public addresses are not
    /// among them: behind NAT, strangers may share a public address.
    pub(super) fn networks_with(&self, is_admitted: impl Fn(NodeId) -> bool) -> Vec<Network> {
        if !self.has_closed_ports() {
            return Vec::new();
        }

        self.nodes
            .values()
            .filter(|record| is_admitted(record.node.id))
            .flat_map(|record| record.node.description.peer_addresses())
            .map(Network::from)
            .chain(self.network.allowed.iter().copied())
            .collect()
    }

    /// The firewall and the address records, with their problems.
    pub fn network_view(&self, reports: &NodeReports) -> NetworkView {
        let mut problems = self.open_ports(reports);
        problems.extend(self.unencrypted_traffic(reports));
        problems.extend(self.problem_of_address_records());

        NetworkView {
            is_encrypted: self.is_encrypted(),
            pending_nodes: self.pending_tunnels(),
            is_closed: self.has_closed_ports(),
            allowed: self.network.allowed.clone(),
            managed_name: self.network.records.as_ref().map(|records| records.name.clone()),
            problems,
            failures: self.firewall_failures(reports),
        }
    }

    /// Describes the ports that are open although no administrator has chosen that.
    fn open_ports(&self, reports: &NodeReports) -> Vec<String> {
        let has_exposed_node = self.nodes.values().any(|record| !record.node.description.address.is_loopback());
        if self.network.is_closed.is_none() && self.supports(Feature::Firewall) && has_exposed_node {
            return vec![
                "The ports of instances and databases are open to everyone who reaches the machines, past the \
                 passwords at the routers. `pm cluster firewall close` admits only the nodes; \
                 if another firewall does that, `pm cluster firewall open` ends this message."
                    .to_owned(),
            ];
        }

        self.firewall_failures(reports)
            .into_iter()
            .map(|(node, reason)| {
                let node = self.describe_node(node);
                format!("The ports of instances on {node} are open: {reason}.")
            })
            .collect()
    }

    /// The nodes that should have closed their ports, each with the reason why it has not.
    fn firewall_failures(&self, reports: &NodeReports) -> BTreeMap<NodeId, String> {
        if !self.has_closed_ports() {
            return BTreeMap::new();
        }

        self.nodes
            .values()
            .map(|record| &record.node)
            .filter(|node| !node.description.address.is_loopback())
            .filter_map(|node| {
                let report = &reports.hearts.get(&node.id)?.report;
                let reason = if report.protocol.supports(Feature::Firewall) {
                    report.isolation.as_ref()?.firewall_failure.as_ref()?
                } else {
                    "its pm is too old to close them: run `pm cluster upgrade`"
                };
                Some((node.id, reason.to_owned()))
            })
            .collect()
    }
}
