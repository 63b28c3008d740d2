//! The connection pools: unencrypted, with a known authority, and with a node's certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use host::Interval;
use node::tls::{self, ExpectedPeer, Tls};
use parking_lot::Mutex;
use reqwest::ClientBuilder;
use rustls::ClientConfig;

use crate::error::Error;
use crate::transport::configuration;

/// The hostname at which the routers of `pm dev` serve the API.
const LOCAL_API: &str = "paasmaker.localhost";
/// How long connecting may take; the nodes of a cluster are close to each other.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The connect timeout of a user with a single endpoint: there is no other endpoint to try, and a mobile connection may
/// be that slow.
pub(super) const ONLY_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// A connection between nodes is closed if sent data is not acknowledged for this long. Linux includes the time in
/// which the receiving process reads nothing, and a slow disk may delay an upload for seconds. Reports detect a dead
/// machine sooner.
const NODE_TCP_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval of keepalive probes on an idle connection.
const NODE_KEEPALIVE: Duration = Duration::from_secs(2);
/// The unanswered probes that close an idle connection. They take as long as [`NODE_TCP_TIMEOUT`].
const NODE_KEEPALIVE_RETRIES: u32 = 4;
/// The equivalent of [`NODE_TCP_TIMEOUT`] for users, who may be farther away.
pub(super) const USER_SILENCE_LIMIT: Interval = Interval::new("peer_silence", Duration::from_secs(20));

/// A connection pool.
#[derive(Clone, Debug)]
pub(crate) enum Http {
    /// Never replaced.
    Fixed(reqwest::Client),
    /// Replaced whenever the node's identity changes.
    Node(Arc<NodeConnections>),
}

/// The connections of a node.
#[derive(Debug)]
pub(crate) struct NodeConnections {
    tls: Tls,
    pool: Mutex<NodePool>,
}

/// A pool that presents a node's identity.
#[derive(Debug)]
struct NodePool {
    /// The generation of the identity that `client` presents.
    generation: u64,
    client: reqwest::Client,
}

impl Http {
    /// Without TLS, or with the system's authorities.
    pub(crate) fn plain(endpoints: &[String]) -> Result<Self, Error> {
        let mut builder = user_settings(endpoints);
        if endpoints.iter().all(|endpoint| endpoint.starts_with("http://")) {
            // Avoids reading all of the system's authorities.
            builder = builder.tls_backend_preconfigured(tls::no_trust_config());
        }
        build(builder).map(Self::Fixed)
    }

    /// Trusts one authority, and presents no certificate.
    pub(crate) fn pinned(endpoints: &[String], authority: &str) -> Result<Self, Error> {
        build(trust_authority(user_settings(endpoints), authority)?).map(Self::Fixed)
    }

    /// Presents a node's certificate.
    pub(crate) fn for_node(tls: &Tls) -> Result<Self, Error> {
        let pool = NodePool { generation: tls.generation(), client: node_pool(tls, ExpectedPeer::Pacemaker)? };
        let connections = NodeConnections { pool: Mutex::new(pool), tls: tls.clone() };
        Ok(Self::Node(Arc::new(connections)))
    }

    /// The node's identity, if this pool presents one.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        match self {
            Self::Fixed(_) => None,
            Self::Node(connections) => Some(&connections.tls),
        }
    }

    /// The pool, rebuilt if the node's identity has changed, because a server would reject an expired identity.
    pub(crate) fn current(&self) -> Result<reqwest::Client, Error> {
        let connections = match self {
            Self::Fixed(client) => return Ok(client.clone()),
            Self::Node(connections) => connections,
        };

        let mut pool = connections.pool.lock();
        let generation = connections.tls.generation();
        if pool.generation != generation {
            *pool = NodePool { generation, client: node_pool(&connections.tls, ExpectedPeer::Pacemaker)? };
        }
        Ok(pool.client.clone())
    }
}

/// A pool that trusts one authority and presents no certificate.
pub(crate) fn anonymous_pool(authority: &str) -> Result<reqwest::Client, Error> {
    build(trust_authority(settings(USER_SILENCE_LIMIT.get()), authority)?)
}

fn trust_authority(builder: ClientBuilder, authority: &str) -> Result<ClientBuilder, Error> {
    let config = tls::pinned_config(authority).map_err(|error| configuration("the authority's certificate", error))?;
    Ok(builder.tls_backend_preconfigured(config))
}

fn user_settings(endpoints: &[String]) -> ClientBuilder {
    let timeout = if endpoints.len() == 1 { ONLY_CONNECT_TIMEOUT } else { CONNECT_TIMEOUT };
    settings(USER_SILENCE_LIMIT.get()).connect_timeout(timeout)
}

/// A pool between nodes that presents a certificate.
fn node_pool(tls: &Tls, expected: ExpectedPeer) -> Result<reqwest::Client, Error> {
    build(node_settings(Some(tls), expected))
}

/// The settings between nodes, which present a certificate if they have an identity.
pub(crate) fn node_settings(tls: Option<&Tls>, expected: ExpectedPeer) -> ClientBuilder {
    let config = tls.map(|tls| ClientConfig::clone(&tls.client_config(expected)));
    settings(NODE_TCP_TIMEOUT)
        .tcp_keepalive(NODE_KEEPALIVE)
        .tcp_keepalive_interval(NODE_KEEPALIVE)
        .tcp_keepalive_retries(NODE_KEEPALIVE_RETRIES)
        .tls_backend_preconfigured(config.unwrap_or_else(tls::no_trust_config))
}

/// A pool between nodes without certificates.
pub(crate) fn plain_pool() -> Result<reqwest::Client, Error> {
    build(node_settings(None, ExpectedPeer::Pacemaker))
}

fn settings(tcp_timeout: Duration) -> ClientBuilder {
    let builder = reqwest::Client::builder();
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(tcp_timeout);
    builder
        .connect_timeout(CONNECT_TIMEOUT)
        .no_proxy()
        .redirect(reqwest::redirect::Policy::none())
        // Few systems resolve names below `localhost` to themselves (RFC 6761). The port comes from the URL.
        .resolve(LOCAL_API, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
        .tcp_nodelay(true)
}

pub(crate) fn build(builder: ClientBuilder) -> Result<reqwest::Client, Error> {
    builder.build().map_err(|error| configuration("the HTTP client", error))
}
