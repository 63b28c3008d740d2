//! The public ports of the routers, which URLs contain.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use common::id::NodeId;
use common::node::Role;
use common::protocol::Feature;
use common::public_url::RouterPorts;
use serde::{Deserialize, Serialize};

use super::describe::unknown;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::transition::Transition;

/// Records the ports that a router has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRouterPorts {
    /// The router's node.
    pub node: NodeId,
    /// Its ports.
    pub ports: RouterPorts,
}

impl LogCommand for RecordRouterPorts {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RouterPorts)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if !change.state.is_node(self.node) {
            return Err(unknown(self.node));
        }
        if let Some(node) = change.node(self.node) {
            node.router_ports = Some(self.ports);
        }
        Ok(Outcome::Done)
    }
}

impl RecordRouterPorts {
    /// True if the state can record these ports, and has others.
    #[must_use]
    pub fn is_news(&self, state: &State) -> bool {
        let node = state.nodes.get(&self.node);
        state.supports(Feature::RouterPorts)
            && node.is_some_and(|node| node.router_ports != Some(self.ports))
    }
}

impl State {
    /// The ports of most routers; on a tie, those of the oldest node. `configured` is used until a router has reported.
    #[must_use]
    pub fn router_ports(&self, configured: RouterPorts) -> RouterPorts {
        let mut votes: BTreeMap<RouterPorts, (usize, Reverse<NodeId>)> = BTreeMap::new();
        for node in self
            .nodes
            .values()
            .filter(|node| node.has_role(Role::Router))
        {
            if let Some(ports) = node.router_ports {
                let (count, _) = votes.entry(ports).or_insert((0, Reverse(node.node.id)));
                *count = count.saturating_add(1);
            }
        }
        let winner = votes.into_iter().max_by_key(|(_, votes)| *votes);
        winner.map_or(configured, |(ports, _)| ports)
    }
}
