//! The tunnels between nodes, which carry the connections of applications over TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::id::{Generation, NodeId};
use crate::network::Network;

/// All nodes with their tunnels. Each node keeps a copy on its disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Mesh {
    /// The log index of its last change.
    pub generation: Generation,
    /// True if all connections to the instances of other nodes use tunnels. After encryption was turned off, that
    /// lasts until all nodes accept other connections again.
    pub is_encrypted: bool,
    /// The setting of the cluster.
    pub wants_encryption: bool,
    /// The nodes. Tunnels refuse the certificates of all others.
    pub nodes: BTreeMap<NodeId, MeshNode>,
    /// The only networks that may reach the port of a tunnel; empty if it is open.
    pub admitted: Vec<Network>,
}

/// A node in the mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshNode {
    /// The address of the node's instances and of its tunnel.
    pub address: IpAddr,
    /// The node's ports, if it has a tunnel.
    pub ports: Option<TunnelPorts>,
}

/// The ports of a tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TunnelPorts {
    /// The tunnel's listening port. It is in the instances' port range, which firewalls between the nodes already
    /// allow.
    pub tunnel: u16,
    /// The ports to which it leads.
    pub instances: RangeInclusive<u16>,
}

/// The state of a tunnel, as its node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TunnelStatus {
    /// The tunnel's ports, unless it could not listen.
    pub ports: Option<TunnelPorts>,
    /// True if all new connections from this node to the instances of others are encrypted.
    pub is_encrypting: bool,
    /// The reason why they cannot be.
    pub failure: Option<String>,
    /// The ports of instances that still have unencrypted connections from other nodes.
    pub plain_ports: BTreeSet<u16>,
    /// All addresses of the node's interfaces, which confined networks must not reach.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub addresses: BTreeSet<IpAddr>,
}

/// The tunnel of a node on another machine.
#[derive(Clone, Copy, Debug)]
pub struct RemoteTunnel<'a> {
    /// The node that runs the tunnel.
    pub node: NodeId,
    /// The address of that node.
    pub address: IpAddr,
    /// The ports of the tunnel.
    pub ports: &'a TunnelPorts,
}

impl Mesh {
    /// True if an address is behind a tunnel.
    pub fn leads_to(&self, target: SocketAddr) -> bool {
        self.nodes
            .values()
            .filter(|node| node.address == target.ip())
            .flat_map(|node| &node.ports)
            .any(|ports| ports.leads_to(target.port()))
    }

    /// The tunnels on all machines except the machine of `own_node`.
    pub fn remote_tunnels(&self, own_node: NodeId) -> impl Iterator<Item = RemoteTunnel<'_>> {
        let own_address = self.nodes.get(&own_node).map(|node| node.address);
        self.nodes.iter().filter(move |(_, node)| Some(node.address) != own_address).filter_map(|(id, node)| {
            Some(RemoteTunnel { node: *id, address: node.address, ports: node.ports.as_ref()? })
        })
    }

    /// The ports of a node's tunnel.
    pub fn ports_of(&self, node: NodeId) -> Option<&TunnelPorts> {
        self.nodes.get(&node)?.ports.as_ref()
    }
}

impl TunnelPorts {
    /// True if the tunnel accepts connections for this port.
    pub fn leads_to(&self, port: u16) -> bool {
        port != self.tunnel && self.instances.contains(&port)
    }
}
