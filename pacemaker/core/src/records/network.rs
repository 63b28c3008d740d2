//! The settings of the cluster's firewall, and the address records that it has created.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::network::Network;
use serde::{Deserialize, Serialize};

/// The firewall and the address records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNetwork {
    /// Whether the ports of instances are closed. None until the administrator of an upgraded cluster has decided.
    pub is_closed: Option<bool>,
    /// The networks that reach them anyway.
    pub allowed: Vec<Network>,
    /// The address records, if the cluster manages them.
    pub records: Option<AddressRecords>,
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
