//! Checks every machine for the status of the cluster: its network, its disk and its clock.
//!
//! The checks run only when a user or a notification channel needs the status. Packet loss is measured like `ping`, but
//! with TCP handshakes on the API port, which is open anyway. The kernel completes the handshakes, so a busy agent does
//! not look like a bad cable.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::api::disks::{CHECK, DiskCheck, SLOW_WRITE};
use common::id::NodeId;
use common::node::{Node, NodeState};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use host::error_chain;
use node::tls::wall_clock;
use pacemaker_raft::peer::is_expiry;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::nodes::requests::NodeRequests;

/// Handshakes with each machine. Of a network that loses a fifth of its packets, 99 checks in 100 lose two or more.
pub(super) const PINGS: usize = 30;
/// A lost handshake is repeated only after a second, and the other side of the world answers within this time.
const PING_TIMEOUT: Duration = Duration::from_millis(700);
/// The time that a node may take in addition to its slowest write.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The most machines in one check. In a larger cluster, those that are down come first, then the oldest.
const MACHINES_MAX: usize = 64;
/// Machines that are checked at once, each with [`PINGS`] sockets.
const CONCURRENCY: usize = 16;
/// How long results are reused, because each open page of the console asks again and again.
const CACHE_TTL: Duration = Duration::from_secs(2);
/// How long results that show a fault are reused. This is shorter, because a person may be fixing the fault.
const FAULT_CACHE_TTL: Duration = Duration::from_millis(300);

/// The result of checking one machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MachineCheck {
    /// Handshakes that were lost or refused.
    pub(super) lost: usize,
    /// The state of the machine's disk, if the machine answered and its agent supports this check.
    pub(super) disk: Option<DiskCheck>,
    /// By how many milliseconds its clock is ahead of this machine's, to within a few seconds.
    pub(super) clock_ahead_ms: Option<i64>,
    /// True if its certificate has expired by this machine's clock.
    pub(super) is_expired: bool,
}

/// The results by node.
pub(super) type MachineChecks = BTreeMap<NodeId, MachineCheck>;

/// Checks machines, and remembers the last results.
pub(crate) struct MachineChecker {
    requests: NodeRequests,
    last: Mutex<Option<CachedChecks>>,
}

/// The last results, and until when they are reused.
struct CachedChecks {
    until: Instant,
    checks: Arc<MachineChecks>,
}

common::debug_fields!(MachineChecker);

impl MachineChecker {
    pub(crate) fn new(requests: NodeRequests) -> Self {
        Self { requests, last: Mutex::default() }
    }

    pub(super) async fn check(&self, nodes: &[Node]) -> Arc<MachineChecks> {
        let mut last = self.last.lock().await;
        if let Some(cached) = last.as_ref()
            && Instant::now() < cached.until
        {
            return Arc::clone(&cached.checks);
        }

        let mut nodes = nodes.to_vec();
        nodes.sort_by_key(|node| node.state != NodeState::Down);
        nodes.truncate(MACHINES_MAX);
        let checks = stream::iter(nodes).map(|node| async move { (node.id, self.check_machine(&node).await) });
        let checks: Arc<MachineChecks> = Arc::new(checks.buffer_unordered(CONCURRENCY).collect().await);

        let is_healthy = |check: &MachineCheck| check.lost == 0 && check.disk.is_some_and(|disk| !disk.is_slow);
        let ttl = if checks.values().all(is_healthy) { CACHE_TTL } else { FAULT_CACHE_TTL };
        *last = Some(CachedChecks { until: Instant::now() + ttl, checks: Arc::clone(&checks) });
        checks
    }

    async fn check_machine(&self, node: &Node) -> MachineCheck {
        let mut check = MachineCheck { lost: lost_pings(&node.description.api).await, ..MachineCheck::default() };
        if check.lost == PINGS {
            return check;
        }

        let timeout = SLOW_WRITE.duration() + ANSWER_TIMEOUT;
        let request = async {
            self.requests.get(node, CHECK.path)?.timeout(timeout).send().await.map_err(|error| error_chain(&error))
        };
        match request.await {
            Ok(answer) => {
                // Even a refusal has the time, and a machine whose clock is days ahead refuses everything.
                check.clock_ahead_ms = clock_ahead(&answer);
                if answer.status().is_success() {
                    check.disk = answer.json().await.ok();
                }
            }
            Err(reason) => {
                tracing::debug!(node = node.id.0, reason, "could not check a node");
                check.is_expired = is_expiry(&reason);
            }
        }

        check
    }
}

async fn lost_pings(api: &str) -> usize {
    let resolving = async { lookup_host(super::address_of(api)?).await.ok() };
    let addresses = timeout(ANSWER_TIMEOUT, resolving).await.ok().flatten();

    let mut lost = PINGS;
    // A name may have addresses that lead nowhere from here, which does not bother other clients either.
    for address in addresses.into_iter().flatten() {
        let pings = join_all((0..PINGS).map(|_| timeout(PING_TIMEOUT, ping(address)))).await;
        lost = pings.iter().filter(|ping| !matches!(ping, Ok(Ok(())))).count();
        if lost < PINGS {
            break;
        }
    }

    lost
}

async fn ping(address: SocketAddr) -> io::Result<()> {
    let stream = TcpStream::connect(address).await?;
    // The connection is reset when it is dropped, so that it does not keep its port for a minute.
    socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO))
}

fn clock_ahead(answer: &reqwest::Response) -> Option<i64> {
    let date = answer.headers().get(http::header::DATE)?.to_str().ok()?;
    let remote_time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date).ok()?;
    remote_time.as_millisecond().checked_sub(i64::try_from(wall_clock().0).ok()?)
}
