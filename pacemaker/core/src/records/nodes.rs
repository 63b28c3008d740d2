//! The record of a node.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::id::{ApplicationId, Generation, InstanceId, JobId, NodeId};
use common::network::Network;
use common::node::{Node, NodeState, Role};
use common::public_url::RouterPorts;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A node, and its part in the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The part that the API shows.
    pub node: Node,
    /// When the node last registered. From then on, it has one TTL for its first report.
    pub registered: Timestamp,
    /// The node's reporting roles that have been silent for longer than the TTL.
    pub silent: BTreeSet<Role>,
    /// The last report of its heart before the heart was last marked as silent, if the leader of that time had one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_since: Option<Timestamp>,
    /// The last change to its assignment.
    pub assignment_generation: Generation,
    /// Every instance that is placed here, assigned or not yet forgotten.
    pub instances: BTreeSet<InstanceId>,
    /// Jobs whose build is assigned to this node.
    pub builds: BTreeSet<JobId>,
    /// True while the node is being drained, even if it is silent.
    #[serde(default)]
    pub is_draining: bool,
    /// True if the node is drained only because its machine shuts down. The drain ends when it registers again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shutting_down: bool,
    /// The number of its instances that should run but do not yet, if it has been counted.
    #[serde(default)]
    pub starting: Option<u64>,
    /// The last log entry that changed the node or an instance on it, except by placing one. No report can contain an
    /// instance that was just placed.
    #[serde(default)]
    pub altered: Generation,
    /// The last log entry that changed the node or an instance on it.
    #[serde(default)]
    pub changed: Generation,
    /// The roles that it may have at most. None for a node that registered without a join token.
    #[serde(default)]
    pub granted: Option<BTreeSet<Role>>,
    /// The applications that were last deleted, and whose logs it may still have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_applications: Vec<ApplicationId>,
    /// The last directories of services that were deleted here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deleted_directories: Vec<(ApplicationId, String)>,
    /// The public ports that its router has reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub router_ports: Option<RouterPorts>,
    /// The TCP ports of applications on which its router listens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tcp_ports: Vec<u16>,
    /// The proxies on other machines that its own configuration lists. None until its router has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_clients: Option<Vec<Network>>,
    /// True if the cluster is isolated, but its heart cannot isolate. It gets no new application processes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_isolation: bool,
}

impl NodeRecord {
    /// True if the node's description has this role.
    pub fn has_role(&self, role: Role) -> bool {
        self.node.description.roles.contains(&role)
    }

    /// True if the node has this role, and the role is not silent.
    pub fn is_reporting(&self, role: Role) -> bool {
        self.has_role(role) && !self.silent.contains(&role)
    }

    /// True if the node may get new instances.
    pub fn takes_instances(&self) -> bool {
        self.takes_work() && !self.lacks_isolation && !self.node.description.builds.is_reserved
    }

    /// True if one-off commands can run here. A node that is being drained may be the only one with their data.
    pub fn takes_commands(&self) -> bool {
        self.is_reporting(Role::Heart)
            && self.node.state != NodeState::Stopped
            && !self.node.description.builds.is_reserved
    }

    /// True if the node may get new builds.
    pub fn takes_builds(&self) -> bool {
        self.takes_work() && !self.lacks_isolation && self.node.description.builds.at_once > 0
    }

    /// True if the node has a live heart, and is not being drained.
    pub fn takes_work(&self) -> bool {
        self.is_reporting(Role::Heart) && !self.is_draining && self.node.state != NodeState::Stopped
    }
}

/// The properties of a node that are needed for each of its instances. They have their own map, which stays in the
/// processor's cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSummary {
    /// The address at which its instances are reached.
    pub address: IpAddr,
    /// True while it is being drained.
    pub is_draining: bool,
}

impl From<&NodeRecord> for NodeSummary {
    fn from(node: &NodeRecord) -> Self {
        Self { address: node.node.description.address, is_draining: node.is_draining }
    }
}

/// What a join token grants, and which node used it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinGrant {
    /// The roles that the node may have at most.
    pub roles: BTreeSet<Role>,
    /// When it expires, in the log's time.
    pub expires: Timestamp,
    /// The expiry by the wall clock, for display. None if it is the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shown_expires: Option<Timestamp>,
    /// The node that joined with the token. The token is kept for a while, so that this node may repeat its request.
    pub used_by: Option<NodeId>,
}
