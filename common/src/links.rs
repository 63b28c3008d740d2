//! The links between nodes, as the leader has hearts check them.
//!
//! The leader's own connections say little about those of an application. So it asks the hearts of an application's
//! instances whether they reach the nodes with its data.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// The path at which a heart takes [`ProbeTargets`]. It responds with [`ProbeResults`].
pub const PROBE_FROM_HERE: &str = "/v1/heart/probes";
/// The time in which a node must respond to a handshake. A lost packet is only repeated after a second.
pub const PROBE_TIMEOUT: Duration = Duration::from_millis(900);

/// The nodes that a heart connects to.
pub type ProbeTargets = BTreeMap<NodeId, ProbeTarget>;
/// Whether each node has responded. A refusal is a response too.
pub type ProbeResults = BTreeMap<NodeId, bool>;
/// The state of the links from each heart to other nodes. Links that were not checked are missing.
pub type Links = BTreeMap<NodeId, BTreeMap<NodeId, LinkState>>;

/// The port by which a node is checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProbeTarget {
    /// A PostgreSQL, which is dialed as an application would dial it.
    Server(SocketAddr),
    /// The URL of the node's API. Other servers log each connection that does not log in.
    Api(String),
}

/// The state of a link, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkState {
    /// The last check has succeeded.
    Up,
    /// The last check has failed, which happens on a link that only loses some packets.
    Failing,
    /// All checks have failed for several seconds.
    Down,
}
