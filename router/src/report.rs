//! Reports to the leader which table this router has applied, which old instances still have requests, and which
//! instances are unreachable.
//!
//! Reports are sent immediately after a change, and every [`REPORT_INTERVAL`]: each is both heartbeat and
//! acknowledgment. This task runs beside the workers and never blocks them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::assignment::{REPORT_INTERVAL, Report, RouterReport};
use common::id::{InstanceId, NodeId};
use common::network::Network;
use common::protocol::ProtocolVersion;
use common::public_url::RouterPorts;
use pacemaker_client::Client;
use tokio::sync::watch;
use tokio::time::{timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::table::Tables;
use crate::upstream::backend::Backend;
use crate::worker::Shared;
use crate::{cut_off, random};

/// The timeout for sending a report, after which a newer report is sent. It lets the client try each of five pacemakers
/// for a second. With a shorter timeout, the client would always start with the same pacemakers, and never reach the
/// pacemaker that responds.
const POST_TIMEOUT: Duration = Duration::from_secs(6);

/// The router's node, and the settings that it reports.
pub(crate) struct RouterIdentity {
    pub(crate) node: NodeId,
    pub(crate) ports: RouterPorts,
    pub(crate) trusted_clients: Vec<Network>,
}

/// Sends reports until `shutdown`, and follows the leader's responses.
pub(crate) async fn run(shared: Arc<Shared>, client: Client, identity: RouterIdentity, shutdown: CancellationToken) {
    let (verdicts, received_verdicts) = watch::channel(false);
    let reporter = Reporter { tables: Arc::clone(&shared.tables), client, identity, verdicts };
    tokio::join!(send_reports(reporter, &shutdown), cut_off::run(shared, received_verdicts, shutdown.clone()));
}

struct Reporter {
    tables: Arc<Tables>,
    client: Client,
    identity: RouterIdentity,
    /// Whether the leader finds this router cut off, by each of its responses.
    verdicts: watch::Sender<bool>,
}

async fn send_reports(Reporter { tables, client, identity, verdicts }: Reporter, shutdown: &CancellationToken) {
    let incarnation = random::seed();
    let mut sequence = 0;
    let mut is_delivered = true;

    loop {
        sequence += 1;
        let report = Report {
            cluster: tables.cluster(),
            node: identity.node,
            heart: None,
            router: Some(build_report(&tables, &identity, incarnation, sequence)),
        };
        let result = tokio::select! {
            result = timeout(POST_TIMEOUT, client.report(&report)) => result,
            () = shutdown.cancelled() => return,
        };

        // Only the first of several failures in a row is logged.
        let was_delivered = is_delivered;
        is_delivered = matches!(result, Ok(Ok(_)));
        match result {
            Ok(Ok(response)) => {
                tables.drain(response.is_draining);
                verdicts.send_replace(response.is_cut_off);
            }
            Ok(Err(error)) if was_delivered => {
                tracing::warn!(
                    error = &error as &dyn std::error::Error,
                    "could not send a report to the cluster: retrying"
                );
            }
            Err(_elapsed) if was_delivered => {
                tracing::warn!("sending a report to the cluster timed out: retrying");
            }
            Ok(Err(_)) | Err(_) => {}
        }

        let next_change = async {
            // After a failure, wait for the full interval.
            if is_delivered {
                tables.changed.notified().await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            _ = timeout_at(host::next_aligned_tick(REPORT_INTERVAL.duration()), next_change) => {}
            () = shutdown.cancelled() => return,
        }
    }
}

fn build_report(tables: &Tables, identity: &RouterIdentity, incarnation: u64, sequence: u64) -> RouterReport {
    // Read the applied generation first: by then, every request that chose its backend from an older table has been
    // counted.
    let applied = tables.applied();
    let newest = tables.current.load();
    let now = Instant::now();

    let (tcp_ports, closed_ports) = {
        let listeners = tables.tcp_listeners();
        listeners.keys().copied().partition(|port| listeners[port].is_some())
    };
    let troubles = newest
        .backends
        .iter()
        .filter_map(|backend| backend.trouble.report(backend.instance, backend.in_flight(), now))
        .collect();
    let slow_uploads = newest
        .backends
        .iter()
        .filter_map(|backend| Some((backend.instance, backend.trouble.slow_uploads(now)?)))
        .collect();

    RouterReport {
        troubles,
        slow_uploads,
        incarnation,
        sequence,
        routes: applied,
        in_flight: tables.with_registry(|registry| registry.draining(applied)),
        reached: reachability(&newest.backends),
        ports: Some(identity.ports),
        trusted_clients: Some(identity.trusted_clients.clone()),
        closed_ports,
        tcp_ports,
        protocol: ProtocolVersion::CURRENT,
    }
}

/// Whether backends are reachable, as far as that is worth reporting.
fn reachability(backends: &[Arc<Backend>]) -> BTreeMap<InstanceId, bool> {
    let now = Instant::now();
    backends.iter().filter_map(|backend| Some((backend.instance, backend.reach.verdict(now)?))).collect()
}
