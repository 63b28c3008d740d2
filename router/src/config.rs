//! The configuration of a router.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use common::id::NodeId;
use common::network::Network;
use common::secret::Secret;
use http::HeaderName;
use node::liveness::PAUSE_LIMIT;
use pacemaker_client::Client;

use crate::Error;

/// The default public port.
pub const DEFAULT_PORT: u16 = 4253;

/// The most worker threads; no machine in sight has more cores.
pub const WORKERS_MAX: usize = 256;

/// The default limit on open client connections of the whole router.
///
/// A proxied connection needs two file descriptors, and 20,000 is the usual hard limit of a process. If the process
/// may open fewer, [`start()`](crate::start()) lowers the limit.
pub const DEFAULT_CONNECTIONS_MAX: usize = 9_000;

/// The local API proxy, which forwards requests for the cluster's API to the pacemakers.
#[derive(Clone, Debug)]
pub struct ApiProxy {
    /// A local address.
    pub address: SocketAddr,
    /// A secret sent as [`ROUTER_SECRET_HEADER`] with each request, because other local processes can reach the address
    /// too.
    pub secret: Secret,
}

/// The header that authenticates the router to the local API proxy.
pub const ROUTER_SECRET_HEADER: HeaderName = HeaderName::from_static("pm-router");

/// The limits on the buffers that protect applications from slow visitors. One application gets a quarter of each limit
/// but the last.
#[derive(Clone, Copy, Debug)]
pub struct BufferLimits {
    /// The memory of all buffers.
    pub memory_bytes: u64,
    /// The size of all their files. A disk with little free space lowers it.
    pub disk_bytes: u64,
    /// The number of these files. Lowered at the start if the process may not open as many.
    pub files: u64,
    /// The size of the file of one upload or response.
    pub request_bytes: u64,
}

impl Default for BufferLimits {
    /// Enough for 512 slow visitors of one application, and for a video, on a machine with 1 GiB of memory.
    fn default() -> Self {
        Self { memory_bytes: 128 << 20, disk_bytes: 8 << 30, files: 2_048, request_bytes: 1 << 30 }
    }
}

/// The configuration of a router; [`start()`](crate::start()) validates it before it binds any port.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node that this router runs on, for its reports.
    pub node: NodeId,
    /// The ID of the cluster that the node belongs to; tables of other clusters are refused. If empty, the router
    /// adopts the cluster of its first table.
    pub cluster: String,
    /// The directory of the last routing table, the access log and the files of buffers; created if missing.
    pub data_dir: PathBuf,
    /// The public address; port 0 picks a free port.
    pub listen: SocketAddr,
    /// The public address for HTTPS; port 0 picks a free port. `None` turns TLS off.
    pub https: Option<SocketAddr>,
    /// The process that holds the listeners of the previous router, with the connections that wait there.
    pub listeners_of: Option<u32>,
    /// The number of worker threads; 0 means one per core.
    pub workers: usize,
    /// The client of the cluster's API. While the cluster is unreachable, the router uses the last table.
    pub client: Client,
    /// The SHA-256 in hexadecimal of each bearer token that may use the router's own API. If empty, no token may.
    pub token_hashes: Vec<String>,
    /// Where to forward requests for the cluster's API; `None` if this router does not serve it.
    pub api: Option<ApiProxy>,
    /// Whether to write `access.log` in the data directory, one JSON object per request.
    pub access_log: bool,
    /// Clients whose own `X-Forwarded-*`, `Forwarded`, `X-Request-Id` and PROXY headers the router trusts; none by
    /// default.
    pub trusted_clients: Vec<Network>,
    /// Whether the router also trusts the proxies in the routing table; true by default.
    pub uses_cluster_proxies: bool,
    /// The limit on open client connections of all workers, and on requests at backends. At the limit, idle
    /// connections are closed; if all are busy, new ones wait in the kernel's backlog. Lowered at the start if the
    /// process may not open as many files.
    pub connections_max: usize,
    /// The limits on buffers.
    pub buffers: BufferLimits,
    /// How long requests in flight may continue after the shutdown has started.
    pub drain_limit: Duration,
    /// How long a request waits for a backend when its route says `hold`.
    pub hold_limit: Duration,
    /// How long connecting to a backend may take.
    pub connect_limit: Duration,
    /// How long a backend may take from the end of the request's head to the end of the response's head.
    pub response_limit: Duration,
    /// How long a client may take to send a request's head, from its first byte; whole seconds.
    pub head_limit: Duration,
    /// How long a client may send nothing in the middle of a request's body; whole seconds.
    pub body_limit: Duration,
    /// How long a client may read nothing while a response is waiting for it; whole seconds.
    pub write_limit: Duration,
    /// How long a tunnel, or a transfer from or to the cluster's API, may pause; whole seconds.
    pub long_pause_limit: Duration,
    /// How long a client's machine may leave data unacknowledged before it counts as dead; whole seconds.
    pub silence_limit: Duration,
    /// How long a client's connection may be idle between requests; whole seconds. Common load balancers close theirs
    /// after a minute, and this limit is longer so that they close first.
    pub idle_limit: Duration,
}

impl Config {
    /// A configuration with defaults for all other fields.
    pub fn new(node: NodeId, data_dir: PathBuf, client: Client) -> Self {
        Self {
            node,
            cluster: String::new(),
            data_dir,
            listen: SocketAddr::from((Ipv4Addr::UNSPECIFIED, DEFAULT_PORT)),
            https: None,
            listeners_of: None,
            workers: 0,
            client,
            token_hashes: Vec::new(),
            api: None,
            access_log: false,
            trusted_clients: Vec::new(),
            uses_cluster_proxies: true,
            connections_max: DEFAULT_CONNECTIONS_MAX,
            buffers: BufferLimits::default(),
            drain_limit: Duration::from_secs(10),
            hold_limit: Duration::from_secs(30),
            connect_limit: Duration::from_secs(2),
            response_limit: Duration::from_secs(60),
            head_limit: Duration::from_secs(15),
            body_limit: Duration::from_secs(60),
            write_limit: Duration::from_secs(60),
            long_pause_limit: PAUSE_LIMIT.get(),
            silence_limit: Duration::from_secs(90),
            idle_limit: Duration::from_secs(75),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let refused = |reason| Err(Error::Config { reason });
        if self.workers > WORKERS_MAX {
            return refused("`workers` is greater than 256");
        }
        if self.connections_max == 0 {
            return refused("`connections_max` is 0, so no client could connect");
        }
        if self.connect_limit.is_zero() || self.response_limit.is_zero() {
            return refused("a timeout is 0, so every request would fail");
        }
        Ok(())
    }

    /// The number of worker threads on this machine.
    pub(crate) fn worker_count(&self) -> usize {
        let count = match self.workers {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            count => count,
        };
        count.min(WORKERS_MAX)
    }
}
