//! The tunnels of the nodes, and the progress of turning encryption on.
//!
//! Tunnels always listen, so a node can begin to use them at any time. The other nodes refuse its unencrypted
//! connections only after it has reported that it uses the tunnels.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use common::id::{ApplicationId, Generation, NodeId};
use common::mesh::{Mesh, MeshNode, TunnelStatus};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::nodes::NodeRecord;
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
    fn needs(&self) -> Option<Feature> {
        Some(if self.status.addresses.is_empty() { Feature::Tunnels } else { Feature::Isolation })
    }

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

impl State {
    /// The generation of the mesh; none until all pacemakers support tunnels.
    pub fn mesh_generation(&self) -> Option<Generation> {
        self.supports(Feature::Tunnels).then(|| self.network.generation.max(Generation(1)))
    }

    /// All nodes with their tunnels.
    pub fn mesh(&self) -> Option<Mesh> {
        let nodes = self.nodes.iter().map(|(id, record)| {
            let ports = self.tunnel_of(*id).and_then(|tunnel| tunnel.ports.clone());
            (*id, MeshNode { address: record.node.description.address, ports })
        });

        Some(Mesh {
            generation: self.mesh_generation()?,
            is_encrypted: self.is_encrypted() || self.network.tunnels.values().any(|tunnel| tunnel.is_encrypting),
            wants_encryption: self.is_encrypted(),
            nodes: nodes.collect(),
            admitted: self.networks_with(|_| true),
        })
    }

    /// The last report of a node's tunnel.
    pub fn tunnel_of(&self, node: NodeId) -> Option<&TunnelStatus> {
        self.network.tunnels.get(&node)
    }

    /// True if the instance at an address of a node has connections from before the encryption.
    pub fn has_plain_connections(&self, node: NodeId, address: SocketAddr) -> bool {
        self.tunnel_of(node).is_some_and(|tunnel| tunnel.plain_ports.contains(&address.port()))
    }

    /// True if all new connections of a node are encrypted.
    pub fn is_encrypting(&self, node: NodeId) -> bool {
        self.tunnel_of(node).is_some_and(|tunnel| tunnel.is_encrypting)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.network.is_encrypted == Some(true)
    }

    /// The nodes that need a tunnel: none unless there are several machines.
    fn tunnel_nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.values().filter(|record| self.nodes.len() > 1 && !record.node.description.address.is_loopback())
    }

    /// The names of the nodes that have neither followed the setting nor reported a failure.
    pub(super) fn pending_tunnels(&self) -> Vec<String> {
        self.tunnel_nodes()
            .map(|record| record.node.id)
            .filter(|node| self.is_encrypting(*node) != self.is_encrypted())
            .filter(|node| self.tunnel_of(*node).is_none_or(|tunnel| tunnel.failure.is_none()))
            .map(|node| self.describe_node(node))
            .collect()
    }

    /// Describes the traffic that is not encrypted although no administrator has chosen that.
    pub(super) fn unencrypted_traffic(&self, reports: &NodeReports) -> Vec<String> {
        match self.network.is_encrypted {
            None if self.mesh_generation().is_some() && self.tunnel_nodes().next().is_some() => vec![
                "Requests and queries between the machines are not encrypted. `pm cluster encrypt` turns that on; \
                 on a network that you trust, `pm cluster encrypt --off` ends this message."
                    .to_owned(),
            ],
            None | Some(false) => Vec::new(),
            Some(true) => self.tunnel_nodes().filter_map(|node| self.tunnel_problem(node, reports)).collect(),
        }
    }

    fn tunnel_problem(&self, record: &NodeRecord, reports: &NodeReports) -> Option<String> {
        let id = record.node.id;
        let name = self.describe_node(id);
        let Some(tunnel) = self.tunnel_of(id) else {
            let protocol = reports.hearts.get(&id)?.report.protocol;
            let is_old = !protocol.supports(Feature::Tunnels);
            return is_old
                .then(|| format!("The pm of {name} is too old to encrypt traffic: run `pm cluster upgrade`."));
        };

        if let Some(reason) = &tunnel.failure {
            return Some(format!("Not all traffic of {name} is encrypted: {reason}."));
        }

        let commands: BTreeSet<String> = self
            .instances_of_node(record)
            .filter(|instance| instance.seen.port.is_some_and(|port| tunnel.plain_ports.contains(&port)))
            .filter_map(|instance| self.restart_command(instance.application))
            .collect();
        (!commands.is_empty()).then(|| {
            format!(
                "Some connections to {name} are older than the encryption. To replace them, run {}.",
                Vec::from_iter(commands).join(" and ")
            )
        })
    }

    /// The command that restarts an application, or the owner of a managed server.
    fn restart_command(&self, id: ApplicationId) -> Option<String> {
        let owner = self.applications.get(&self.owner_or_self(id))?;
        let workspace = &self.workspaces.get(&owner.workspace)?.stub;
        Some(format!("`pm restart {} --workspace {workspace}`", owner.name))
    }
}
