//! The reports that the leader has received from nodes. They are kept in memory, never in the log.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{HeartReport, RouterReport, Usage};
use common::id::{InstanceId, NodeId};
use common::links::Links;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The newest report of each node, and when it arrived.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeReports {
    /// When this copy of the reports was made, by the leader's clock. No decision depends on it.
    #[serde(default)]
    pub now: Timestamp,
    /// When this leader was elected: every node has one TTL of grace from then.
    pub elected: Timestamp,
    /// The reports of hearts.
    pub hearts: BTreeMap<NodeId, NodeReport<HeartReport>>,
    /// The reports of routers.
    pub routers: BTreeMap<NodeId, NodeReport<RouterReport>>,
    /// When a node last answered the leader's direct probe, which is a sign of life if reports are lost.
    pub probes: BTreeMap<NodeId, Timestamp>,
    /// Routers that report whether they can connect to instances; see [`record_router`](Self::record_router).
    #[serde(rename = "telling", default)]
    pub probing_routers: BTreeSet<NodeId>,
    /// When most routers last could not connect to an instance on a node. New instances prefer other nodes.
    #[serde(default)]
    pub avoided: BTreeMap<NodeId, Timestamp>,
    /// Whether hearts reach the nodes with the data of their applications.
    #[serde(default)]
    pub links: Links,
}

impl NodeReports {
    /// The last measurement of an instance.
    pub fn usage_of(&self, id: InstanceId, node: NodeId) -> Option<&Usage> {
        self.hearts.get(&node)?.report.instances.iter().find(|report| report.id == id)?.usage.as_ref()
    }

    /// The end of the grace period of an instance that has been told to stop.
    pub fn stop_deadline_of(&self, id: InstanceId, node: NodeId) -> Option<Timestamp> {
        self.hearts.get(&node)?.report.stop_deadlines.get(&id).copied()
    }

    /// Keeps a router's newest report.
    pub fn record_router(&mut self, node: NodeId, report: NodeReport<RouterReport>) {
        self.routers.insert(node, report);
        self.update_probing(node);
    }

    /// Notes whether the newest report of a router contains any connection results.
    pub fn update_probing(&mut self, node: NodeId) {
        if self.routers.get(&node).is_some_and(|report| !report.report.reached.is_empty()) {
            self.probing_routers.insert(node);
        } else {
            self.probing_routers.remove(&node);
        }
    }
}

/// A report, and when it arrived.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeReport<R> {
    /// The arrival, by the leader's clock.
    pub at: Timestamp,
    /// The report.
    pub report: R,
}
