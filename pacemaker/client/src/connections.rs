//! HTTP connections from node to node, each to one specific node.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::id::NodeId;
use node::dialer::Dialer;
use node::tls::{ExpectedPeer, Tls};
use parking_lot::Mutex;

use crate::error::Error;
use crate::transport::{node_pool, plain_pool};

/// The number of nodes to keep connections for. Beyond it, all are dropped and opened again as needed. A pacemaker
/// talks to four others, and to the hearts whose logs users read.
const NODES_MAX: usize = 64;

/// Connections to other nodes. Each node must present its own certificate.
///
/// Without an identity (`pm dev`, tests), connections are not encrypted. When the identity is replaced, they are
/// opened again. Clones share them.
#[derive(Clone, Debug)]
pub struct Connections {
    mode: ConnectionMode,
    dialer: Dialer,
}

#[derive(Clone, Debug)]
enum ConnectionMode {
    Plain(reqwest::Client),
    Tls { tls: Tls, pools: Arc<Mutex<Pools>> },
}

#[derive(Debug, Default)]
struct Pools {
    /// The generation of the identity that they present.
    generation: u64,
    by_node: BTreeMap<NodeId, reqwest::Client>,
}

impl Connections {
    /// Uses this identity, or no encryption without one. Does not connect yet.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn new(tls: Option<&Tls>) -> Result<Self, Error> {
        let mode = match tls {
            Some(tls) => ConnectionMode::Tls {
                tls: tls.clone(),
                pools: Arc::default(),
            },
            None => ConnectionMode::Plain(plain_pool()?),
        };
        Ok(Self {
            mode,
            dialer: Dialer::default(),
        })
    }

    /// Reaches instances through the tunnels and own networks that this dialer knows.
    #[must_use]
    pub fn with_dialer(self, dialer: Dialer) -> Self {
        Self { dialer, ..self }
    }

    /// The dialer for connections to instances.
    #[must_use]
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
    #[must_use]
    pub fn is_tls(&self) -> bool {
        match &self.mode {
            ConnectionMode::Tls { .. } => true,
            ConnectionMode::Plain(_) => false,
        }
    }

    /// A client for this node. The caller sets the timeouts of its requests.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn to(&self, node: NodeId) -> Result<reqwest::Client, Error> {
        let (tls, pools) = match &self.mode {
            ConnectionMode::Plain(client) => return Ok(client.clone()),
            ConnectionMode::Tls { tls, pools } => (tls, pools),
        };
        let mut pools = pools.lock();
        let generation = tls.generation();
        if pools.generation != generation || pools.by_node.len() >= NODES_MAX {
            pools.by_node.clear();
            pools.generation = generation;
        }
        if let Some(client) = pools.by_node.get(&node) {
            return Ok(client.clone());
        }
        let client = node_pool(tls, ExpectedPeer::Node(node))?;
        pools.by_node.insert(node, client.clone());
        Ok(client)
    }
}
