//! The settings of the cluster's firewall and isolation, and the address records that it has created.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use common::id::{ApplicationId, Generation, JobId, NodeId};
use common::isolation::Confinement;
use common::mesh::TunnelStatus;
use common::network::Network;
use common::rules::is_default;
use serde::{Deserialize, Serialize};

/// The firewall, the tunnels and the address records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNetwork {
    /// Whether the ports of instances are closed. None until the administrator of an upgraded cluster has decided.
    pub is_closed: Option<bool>,
    /// The networks that reach the ports of instances anyway.
    pub allowed: Vec<Network>,
    /// The address records, if the cluster manages them.
    pub records: Option<AddressRecords>,
    /// Whether traffic between machines is encrypted. None until the administrator of an upgraded cluster has decided.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_encrypted: Option<bool>,
    /// The tunnel of each node that has reported one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tunnels: BTreeMap<NodeId, TunnelStatus>,
    /// The log index of the last change of the mesh.
    #[serde(default)]
    pub generation: Generation,
    /// The isolation of applications.
    #[serde(default, skip_serializing_if = "is_default")]
    pub isolation: ClusterIsolation,
    /// The proxies that a router trusts unless its node has its own list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub trusted_clients: Vec<Network>,
}

/// The isolation of applications from each other.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterIsolation {
    /// Whether new processes are isolated. None until the administrator of an upgraded cluster has decided.
    pub is_on: Option<bool>,
    /// The addresses that all applications may reach.
    pub opened: BTreeSet<SocketAddr>,
    /// The parts from which applications are exempt.
    pub exempt: BTreeMap<ApplicationId, Confinement>,
    /// The applications that wait for their restart after a change.
    pub waiting: BTreeSet<ApplicationId>,
    /// The job of the restart in progress.
    pub restart: Option<JobId>,
}

impl ClusterNetwork {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The A and AAAA records of one name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressRecords {
    /// The wildcard.
    pub name: String,
    /// The addresses that the cluster has added, and may remove. It never touches other addresses.
    pub published: BTreeSet<IpAddr>,
    /// The reason why the last change failed.
    pub failure: Option<String>,
}
