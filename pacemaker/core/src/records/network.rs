//! The settings of the cluster's firewall, and the address records that it has created.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use common::id::{Generation, NodeId};
use common::mesh::TunnelStatus;
use common::network::Network;
use serde::{Deserialize, Serialize};

/// The firewall, the tunnels and the address records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNetwork {
    /// Whether the ports of instances are closed. None until the administrator of an upgraded cluster has decided.
    pub is_closed: Option<bool>,
    /// The networks that reach them anyway.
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
    /// The addresses that the cluster has added, and may remove. It never touches others.
    pub published: BTreeSet<IpAddr>,
    /// The reason why the last change failed.
    pub failure: Option<String>,
}
