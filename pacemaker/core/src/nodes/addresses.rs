//! The public addresses of nodes. They are set from outside, because a machine behind NAT cannot see its own address.

use std::net::IpAddr;

use common::id::NodeId;
use common::network;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::nodes::describe::node_not_found;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Sets the addresses at which visitors and users reach a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetPublicAddresses {
    /// The node.
    pub node: NodeId,
    /// At most one of each family.
    pub addresses: Vec<IpAddr>,
}

impl LogCommand for SetPublicAddresses {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let node = state.describe_node(self.node);
        Some(AuditMessage::cluster(format!(
            "set the public addresses of {node} to [{}]",
            network::list(&self.addresses)
        )))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if !change.state.is_node(self.node) {
            return Err(node_not_found(self.node));
        }

        let mut addresses: Vec<IpAddr> = self.addresses.iter().map(IpAddr::to_canonical).collect();
        addresses.sort();
        addresses.dedup_by_key(|address| address.is_ipv4());
        if addresses.len() < self.addresses.len() || addresses.iter().any(IpAddr::is_unspecified) {
            return Err(RejectionCode::Invalid
                .with("name at most one address of IPv4 and one of IPv6, other than 0.0.0.0 and ::"));
        }

        if let Some(record) = change.node(self.node) {
            record.node.public_addresses = addresses;
        }
        change.renew_isolation();
        Ok(Outcome::Done)
    }
}
