//! The conditions of nodes that are neither healthy nor dead, as the leader's duties need them.

use std::collections::BTreeSet;

use common::id::NodeId;
use common::links::{LinkState, Links};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;

use super::overload::shortages;
use crate::routes::balancer::cut_off_routers;

/// A summary of the reports at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeConditions {
    /// That moment, by the clock of the log.
    pub now: Timestamp,
    /// Whether hearts reach the nodes with the data of their applications.
    pub links: Links,
    /// The nodes that lack processor time or memory.
    pub overloaded: BTreeSet<NodeId>,
    /// The routers that load balancers should leave out.
    pub cut_off_routers: BTreeSet<NodeId>,
}

impl NodeConditions {
    /// Summarizes the reports.
    pub fn of(state: &State, reports: &NodeReports, now: Timestamp) -> Self {
        Self {
            now,
            links: reports.links.clone(),
            overloaded: shortages(reports, now).map(|(node, _)| node).collect(),
            cut_off_routers: cut_off_routers(state, reports),
        }
    }

    /// The best link from any of the clients to a node. None if there is no client, or a better link may be unknown.
    pub fn best_link(&self, clients: &BTreeSet<NodeId>, to: NodeId) -> Option<LinkState> {
        let link_of = |from: &NodeId| {
            if *from == to { Some(LinkState::Up) } else { self.links.get(from)?.get(&to).copied() }
        };
        if clients.iter().any(|client| link_of(client) == Some(LinkState::Up)) {
            return Some(LinkState::Up);
        }

        // An unknown link sorts first.
        clients.iter().map(link_of).min().flatten()
    }

    /// True if any of these nodes is overloaded.
    pub fn has_overloaded(&self, nodes: &[NodeId]) -> bool {
        nodes.iter().any(|node| self.overloaded.contains(node))
    }
}
