//! The cluster as outsiders see it: its firewall, the public addresses of its nodes, and its records in the DNS.

use std::collections::BTreeMap;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Endpoint, Json, NoQuery, Watch, WatchQuery};
use crate::id::NodeId;
use crate::mesh::{Mesh, TunnelStatus};
use crate::network::Network;

/// Show the firewall, the encryption and the address records.
pub const VIEW: Endpoint<(), NoQuery, (), Json<NetworkView>> = Endpoint::get(
    "/v1/cluster/network",
    "read the settings of the network",
    "Show the firewall, the encryption and the address records",
)
.linearizable();

/// Change the firewall, the encryption or the address records.
pub const CHANGE: Endpoint<(), NoQuery, Json<NetworkChange>, ()> = Endpoint::post(
    "/v1/cluster/network",
    "change the settings of the network",
    "Change the firewall, the encryption or the address records",
);

/// Set the addresses at which visitors and users reach a node.
pub const SET_ADDRESSES: Endpoint<NodeId, NoQuery, Json<PublicAddresses>, ()> = Endpoint::put(
    "/v1/nodes/{node}/addresses",
    "set the public addresses of the node",
    "Set the addresses at which visitors and users reach a node",
);

/// Watch the tunnels of all nodes.
pub const MESH: Endpoint<(), WatchQuery, (), Watch<Mesh>> =
    Endpoint::get("/v1/tunnels", "watch the tunnels", "Watch the tunnels of all nodes")
        .access(Access::Node)
        .long_running();

/// Report the state of a node's tunnel.
pub const REPORT_TUNNEL: Endpoint<NodeId, NoQuery, Json<TunnelStatus>, ()> =
    Endpoint::put("/v1/nodes/{node}/tunnel", "report the tunnel", "Report the state of a node's tunnel")
        .access(Access::Node);

/// The application that `pm cluster check` deploys for a moment. It gets no certificate.
pub const TRIAL_APPLICATION: &str = "paasmaker-check";

/// The firewall and the address records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkView {
    /// True if only nodes and the allowed networks may reach the ports of instances and databases.
    pub is_closed: bool,
    /// The allowed networks.
    pub allowed: Vec<Network>,
    /// The wildcard whose address records follow the live routers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_name: Option<String>,
    /// True if the traffic of applications between machines is encrypted.
    pub is_encrypted: bool,
    /// The nodes that have not applied that setting yet.
    pub pending_nodes: Vec<String>,
    /// The problems, one sentence each.
    pub problems: Vec<String>,
    /// The nodes that could not close their ports, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<NodeId, String>,
}

/// A change of the firewall, the encryption or the address records. Omitted settings stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NetworkChange {
    /// Closes or opens the ports of instances and databases.
    pub is_closed: Option<bool>,
    /// Networks that may reach them from now on.
    pub allow: Vec<Network>,
    /// Networks that no longer may.
    pub remove: Vec<Network>,
    /// Whether the address records of the cluster's hostname follow the live routers.
    pub manages_records: Option<bool>,
    /// Whether the traffic of applications between machines is encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_encrypted: Option<bool>,
}

/// The public addresses of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublicAddresses {
    /// At most one address of each IP family. If the list is empty, the address that the node's peers connect to is
    /// used.
    pub addresses: Vec<IpAddr>,
}
