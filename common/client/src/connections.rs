//! HTTP connections from node to node, each to one specific node.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::id::NodeId;
use node::dialer::Dialer;
use node::tls::{ExpectedPeer, Tls};
use parking_lot::Mutex;

use crate::error::Error;
use crate::transport::{build, node_settings, plain_pool};

/// The number of pools to keep, two for each node. Beyond this limit, all pools are dropped and opened again as needed.
/// A pacemaker talks to four other pacemakers, and to the hearts whose logs users read.
const POOLS_MAX: usize = 128;

/// Connections to other nodes. Each node must present its own certificate.
///
/// Without an identity (`pm dev`, tests), connections are not encrypted. When the identity is replaced, they are
/// opened again. Clones share the connections.
#[derive(Clone, Debug)]
pub struct Connections {
    tls: Option<Tls>,
    pools: Arc<Mutex<Pools>>,
    dialer: Dialer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PoolPurpose {
    Requests,
    Commands,
}

#[derive(Debug, Default)]
struct Pools {
    /// The generation of the identity that the pools present.
    generation: u64,
    by_node: BTreeMap<(NodeId, PoolPurpose), reqwest::Client>,
}

impl Connections {
    /// Uses this identity, or no encryption without one. Does not connect yet.
    pub fn new(tls: Option<&Tls>) -> Self {
        Self { tls: tls.cloned(), pools: Arc::default(), dialer: Dialer::default() }
    }

    /// Reaches instances through the tunnels and own networks that this dialer knows.
    #[must_use]
    pub fn with_dialer(self, dialer: Dialer) -> Self {
        Self { dialer, ..self }
    }

    /// The dialer for connections to instances.
    pub const fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// A client without encryption, proxies and redirects, for requests to instances.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn plain() -> Result<reqwest::Client, Error> {
        plain_pool()
    }

    /// True if both ends present certificates, so that no token is needed.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// A client for this node. The caller sets the timeouts of its requests.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn to(&self, node: NodeId) -> Result<reqwest::Client, Error> {
        self.pool(node, PoolPurpose::Requests)
    }

    /// A client for commands on this node, which may leave their input unread for any time. The kernel's timeout would
    /// take that for a dead machine, so the timeout is off, and the caller must give up when the node is lost.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn for_commands(&self, node: NodeId) -> Result<reqwest::Client, Error> {
        self.pool(node, PoolPurpose::Commands)
    }

    fn pool(&self, node: NodeId, purpose: PoolPurpose) -> Result<reqwest::Client, Error> {
        let mut pools = self.pools.lock();
        let generation = self.tls.as_ref().map_or(0, Tls::generation);
        if pools.generation != generation || pools.by_node.len() >= POOLS_MAX {
            pools.by_node.clear();
            pools.generation = generation;
        }

        if let Some(client) = pools.by_node.get(&(node, purpose)) {
            return Ok(client.clone());
        }

        let settings = node_settings(self.tls.as_ref(), ExpectedPeer::Node(node));
        let client = build(match purpose {
            PoolPurpose::Requests => settings,
            PoolPurpose::Commands => settings.tcp_user_timeout(None),
        })?;
        pools.by_node.insert((node, purpose), client.clone());
        Ok(client)
    }
}
