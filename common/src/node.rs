//! Nodes: the machines of the cluster and what they offer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::id::{NodeId, PluginName};

/// A role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Replicates the state, makes decisions, and serves the API.
    Pacemaker,
    /// Runs instances.
    Heart,
    /// Forwards requests.
    Router,
}

/// Whether a node is available for instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NodeState {
    /// Accepts new instances.
    Active,
    /// Accepts no new instances, and keeps the present ones until they have moved.
    Draining,
    /// Has not reported for longer than the TTL.
    Down,
    /// Was shut down properly.
    Stopped,
}

/// A node's description of itself when it registers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeDescription {
    /// A random key that the node generates at its first start and stores on its disk. It identifies the node.
    pub key: String,
    /// The name to display: the machine's hostname by default.
    pub name: String,
    /// The roles of the node.
    pub roles: BTreeSet<Role>,
    /// The address at which routers reach its instances.
    pub address: IpAddr,
    /// The URL of its API, as `http://host:port`, which serves the logs of its instances.
    pub api: String,
    /// Free-form tags, which applications receive in `PM_METADATA`, and which placement can require.
    #[serde(default)]
    pub tags: BTreeMap<String, Value>,
    /// The failure domain that it belongs to.
    #[serde(default)]
    pub zone: Option<String>,
    /// The runtime plugins, with the versions that the node has of each; empty for a node without a heart.
    #[serde(default)]
    pub runtimes: BTreeMap<PluginName, Vec<String>>,
    /// The node's capacity for builds.
    #[serde(default, skip_serializing_if = "BuildCapacity::is_default")]
    pub builds: BuildCapacity,
}

/// The part that a node has in builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BuildCapacity {
    /// The number of builds that the node runs at once; 0 excludes it from builds.
    pub at_once: u16,
    /// True if it is preferred for builds, and gets no instances.
    pub is_reserved: bool,
}

impl BuildCapacity {
    /// True unless the node's settings change the capacity.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Two builds at once: compilers use all cores, and instances need some.
impl Default for BuildCapacity {
    fn default() -> Self {
        Self { at_once: 2, is_reserved: false }
    }
}

/// A node in the cluster's state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Node {
    /// The ID, which is never reused for another machine.
    pub id: NodeId,
    /// The description from its last registration.
    pub description: NodeDescription,
    /// Whether it is available for instances.
    pub state: NodeState,
    /// The addresses at which visitors and users reach it, IPv4 first, if they were set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub public_addresses: Vec<IpAddr>,
}

impl Node {
    /// The node's public addresses, or else the address that other nodes use.
    pub fn visitor_addresses(&self) -> &[IpAddr] {
        if self.public_addresses.is_empty() {
            std::slice::from_ref(&self.description.address)
        } else {
            &self.public_addresses
        }
    }

    /// The URL of the node's API at its first public address.
    pub fn public_api(&self) -> Option<String> {
        let (scheme, rest) = self.description.api.split_once("://")?;
        let port = rest.trim_end_matches('/').rsplit_once(':')?.1.parse().ok()?;
        Some(format!("{scheme}://{}", SocketAddr::new(*self.public_addresses.first()?, port)))
    }
}

impl NodeDescription {
    /// The addresses at which other nodes reach its instances and its API. An API with a hostname is left out.
    pub fn peer_addresses(&self) -> BTreeSet<IpAddr> {
        let api = self.api.split('/').find_map(|part| part.parse::<SocketAddr>().ok());
        api.map(|api| api.ip()).into_iter().chain([self.address]).collect()
    }
}
