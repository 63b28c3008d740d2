//! The records of the standby of a managed PostgreSQL server, and of the asynchronous standby of files.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use common::id::NodeId;
use common::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::limits::FOLLOW_INTERVAL;

/// The servers of a database besides its primary, which is on the `data_node` of the server's application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// False once the standby is turned off. The record stays until the servers have followed.
    pub is_wanted: bool,
    /// Grows with each change of the roles.
    pub epoch: u64,
    /// The node of the standby.
    pub standby: Option<NodeId>,
    /// The progress of the standby.
    pub phase: StandbyPhase,
    /// Nodes of former standbys. They keep their data until it is no longer needed.
    pub retired: BTreeSet<NodeId>,
    /// The node that a user is moving the primary to.
    pub destination: Option<NodeId>,
    /// True while the new connections of applications wait for a planned switchover.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_clients: bool,
    /// The problem that the leader has last seen, in words.
    pub trouble: Option<String>,
    /// When the standby was last promoted because the application could not reach the primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed_at: Option<Timestamp>,
}

/// The progress of a standby.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandbyPhase {
    /// The standby is catching up, and the primary serves alone.
    #[default]
    Joining,
    /// The primary is told to wait for it, but has not confirmed that yet.
    Pairing,
    /// The standby has every acknowledged write, and may be promoted.
    InSync,
}

impl Replication {
    /// The standby, if it may be promoted.
    pub fn successor(&self) -> Option<NodeId> {
        if self.phase == StandbyPhase::InSync { self.standby } else { None }
    }

    /// True if the database may switch over to be reachable for its application.
    pub fn may_follow(&self, now: Timestamp) -> bool {
        self.followed_at.is_none_or(|at| now.since(at) >= FOLLOW_INTERVAL)
    }

    /// The nodes that run a server besides the primary.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.standby.into_iter().chain(self.retired.iter().copied())
    }
}

/// The copy of an application's directories on another node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileStandby {
    /// True while the application should have a standby.
    pub is_wanted: bool,
    /// The copy that receives the changes.
    pub target: Option<NodeCopy>,
    /// The last complete copy, and the time before which it has all writes. It is `target`, unless the target is new.
    pub complete: Option<(NodeCopy, Timestamp)>,
    /// Why the last round failed.
    pub trouble: Option<String>,
    /// Nodes that had the live files before a takeover, each with the number under which they will be rescued.
    pub former: BTreeMap<NodeId, u64>,
    /// True if the owner lets the standby take over by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_automatic: bool,
    /// The fence that makes this safe. Without it, the live files need no lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fence: Option<FileFence>,
    /// The writes that takeovers have lost, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<TakeoverLoss>,
}

/// The writes that one takeover has lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeoverLoss {
    /// The former primary, which has these writes.
    pub node: NodeId,
    /// The number under which its files are rescued.
    pub number: u64,
    /// The time of the standby's copy.
    pub since: Timestamp,
    /// The time of the takeover.
    pub at: Timestamp,
    /// True once someone has seen this loss, or has ordered the takeover.
    pub is_accepted: bool,
    /// Why the files could not be rescued yet, although their machine is back.
    pub trouble: Option<String>,
}

/// The pairing of a node that has live files with the node that grants their lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileFence {
    /// The index of the log at which the pairing began.
    pub epoch: u64,
    /// The node with the live files.
    pub primary: NodeId,
    /// The node with the complete copy.
    pub standby: NodeId,
    /// The address at which the standby grants leases; none until it has reported its port.
    pub address: Option<SocketAddr>,
    /// The progress of the fence.
    pub phase: FencePhase,
}

/// The progress of the fence of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FencePhase {
    /// The standby is told to grant leases.
    Offered,
    /// The primary is told to get a lease, but has not confirmed that yet.
    Pairing,
    /// The primary has a lease, but some of its processes would not end with it.
    Unwatched,
    /// The primary's processes run only while the standby renews their lease.
    Armed,
    /// The standby is told to grant no further lease, but has not confirmed that yet.
    Revoked,
    /// The last lease is over, so the standby may take over.
    Expired,
}

/// A copy of an application's directories on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCopy {
    /// The node.
    pub node: NodeId,
    /// The number of its directory, which no other copy ever has.
    pub number: u64,
}

impl FileStandby {
    /// True if this is the last complete copy.
    pub fn has_complete(&self, copy: NodeCopy) -> bool {
        self.complete.is_some_and(|(complete, _)| complete == copy)
    }

    /// The target and the complete copy, which may be the same.
    pub fn copies(&self) -> impl Iterator<Item = NodeCopy> + use<> {
        self.target.into_iter().chain(self.complete.map(|(copy, _)| copy))
    }
}
