//! The tunnels of the nodes, and the progress of turning encryption on.
//!
//! Tunnels always listen, so a node can begin to use them at any time. The other nodes refuse its unencrypted
//! connections only after it has reported that it uses the tunnels.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use common::id::{ApplicationId, Generation, NodeId};
use common::mesh::{Mesh, MeshNode, TunnelStatus};
use common::network::Network;
use pacemaker_core::State;
use pacemaker_core::records::nodes::NodeRecord;

/// The generation of the mesh. It is never 0, which a node sends when it has no mesh yet.
pub fn mesh_generation(state: &State) -> Generation {
    state.network().generation.max(Generation(1))
}

/// All nodes with their tunnels.
pub fn mesh(state: &State) -> Mesh {
    let nodes = state.node_records().iter().map(|(id, record)| {
        let ports = tunnel_of(state, *id).and_then(|tunnel| tunnel.ports.clone());
        (*id, MeshNode { address: record.node.description.address, ports })
    });

    Mesh {
        generation: mesh_generation(state),
        is_encrypted: is_encrypted(state) || state.network().tunnels.values().any(|tunnel| tunnel.is_encrypting),
        wants_encryption: is_encrypted(state),
        nodes: nodes.collect(),
        admitted: networks_with(state, |_| true),
    }
}

/// The last report of a node's tunnel.
pub fn tunnel_of(state: &State, node: NodeId) -> Option<&TunnelStatus> {
    state.network().tunnels.get(&node)
}

/// True if the instance at an address of a node has connections from before the encryption.
pub fn has_plain_connections(state: &State, node: NodeId, address: SocketAddr) -> bool {
    tunnel_of(state, node).is_some_and(|tunnel| tunnel.plain_ports.contains(&address.port()))
}

/// True if all new connections of a node are encrypted.
pub fn is_encrypting(state: &State, node: NodeId) -> bool {
    tunnel_of(state, node).is_some_and(|tunnel| tunnel.is_encrypting)
}

pub(super) fn is_encrypted(state: &State) -> bool {
    state.network().is_encrypted == Some(true)
}

/// The nodes that need a tunnel: none unless there are several machines.
fn tunnel_nodes(state: &State) -> impl Iterator<Item = &NodeRecord> {
    state
        .node_records()
        .values()
        .filter(|record| state.node_records().len() > 1 && !record.node.description.address.is_loopback())
}

/// The names of the nodes that have neither followed the setting nor reported a failure.
pub(super) fn pending_tunnels(state: &State) -> Vec<String> {
    tunnel_nodes(state)
        .map(|record| record.node.id)
        .filter(|node| is_encrypting(state, *node) != is_encrypted(state))
        .filter(|node| tunnel_of(state, *node).is_none_or(|tunnel| tunnel.failure.is_none()))
        .map(|node| state.describe_node(node))
        .collect()
}

/// Describes the traffic that is not encrypted although no administrator has chosen that.
pub(super) fn unencrypted_traffic(state: &State) -> Vec<String> {
    match state.network().is_encrypted {
        None if tunnel_nodes(state).next().is_some() => vec![
            "Requests and queries between the machines are not encrypted. `pm cluster encrypt` turns that on; \
             on a network that you trust, `pm cluster encrypt --off` ends this message."
                .to_owned(),
        ],
        None | Some(false) => Vec::new(),
        Some(true) => tunnel_nodes(state).filter_map(|node| tunnel_problem(state, node)).collect(),
    }
}

fn tunnel_problem(state: &State, record: &NodeRecord) -> Option<String> {
    let id = record.node.id;
    let name = state.describe_node(id);
    let tunnel = tunnel_of(state, id)?;

    if let Some(reason) = &tunnel.failure {
        return Some(format!("Not all traffic of {name} is encrypted: {reason}."));
    }

    let commands: BTreeSet<String> = state
        .instances_of_node(record)
        .filter(|instance| instance.seen.port.is_some_and(|port| tunnel.plain_ports.contains(&port)))
        .filter_map(|instance| restart_command(state, instance.application))
        .collect();
    (!commands.is_empty()).then(|| {
        format!(
            "Some connections to {name} are older than the encryption. To replace them, run {}.",
            Vec::from_iter(commands).join(" and ")
        )
    })
}

/// The command that restarts an application, or the owner of a managed server.
fn restart_command(state: &State, id: ApplicationId) -> Option<String> {
    let owner = state.applications().get(&state.owner_or_self(id))?;
    let workspace = &state.workspace_records().get(&owner.workspace)?.stub;
    Some(format!("`pm restart {} --workspace {workspace}`", owner.name))
}

/// The allowed networks and the addresses of some nodes; empty if the ports are open. Public addresses are not
/// among them: behind NAT, strangers may share a public address.
pub(super) fn networks_with(state: &State, is_admitted: impl Fn(NodeId) -> bool) -> Vec<Network> {
    if !state.has_closed_ports() {
        return Vec::new();
    }

    state
        .node_records()
        .values()
        .filter(|record| is_admitted(record.node.id))
        .flat_map(|record| record.node.description.peer_addresses())
        .map(Network::from)
        .chain(state.network().allowed.iter().copied())
        .collect()
}
