//! Probes nodes that have not reported for a while, so that nothing is replaced just because reports are lost or late.

use std::collections::BTreeSet;
use std::time::Duration;

use common::id::NodeId;
use common::node::{Node, NodeState, Role};
use common::time::{Span, Timestamp};
use pacemaker_client::Connections;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_raft::Replica;
use tokio::task::JoinSet;

/// The most probes at once. If the network is cut, they must not take a socket for each of a thousand nodes.
const CONCURRENCY: usize = 64;
/// Every node that runs a role answers here, whatever the state of the role.
const HEALTH_PATH: &str = "/healthz";

/// The result of one probe.
#[derive(Debug)]
struct ProbeResult {
    node: NodeId,
    is_alive: bool,
}

/// Probes nodes, and returns the nodes that answered.
#[derive(Debug)]
pub(super) struct Prober {
    connections: Connections,
    running: JoinSet<ProbeResult>,
    in_flight: BTreeSet<NodeId>,
}

impl Prober {
    pub(super) fn new(connections: Connections) -> Self {
        Self { connections, running: JoinSet::new(), in_flight: BTreeSet::new() }
    }

    /// Probes the nodes that have been silent for two thirds of the TTL. Returns true if at least half of the nodes
    /// that should be reporting are silent.
    pub(super) fn probe_silent(&mut self, replica: &Replica, node_reports: &NodeReports, now: Timestamp) -> bool {
        let ttl = replica.read(State::settings).node_ttl;
        if now.since(node_reports.elected) < probe_after(ttl) {
            return false;
        }

        let mut nodes = replica.read(State::nodes);
        nodes.retain(should_report);
        let mut silent_count = 0;
        for node in nodes.iter().filter(|node| now.since(last_contact(node_reports, node)) >= probe_after(ttl)) {
            silent_count += 1;
            if self.in_flight.len() < CONCURRENCY && self.in_flight.insert(node.id) {
                self.probe(node, ttl);
            }
        }

        silent_count > 0 && silent_count * 2 >= nodes.len()
    }

    fn probe(&mut self, node: &Node, ttl: Span) {
        let id = node.id;
        let url = format!("{}{HEALTH_PATH}", node.description.api.trim_end_matches('/'));
        let timeout = ttl.duration() / 3;
        let client = self.connections.to(id);

        self.running.spawn(async move {
            let request = async {
                let response = client.ok()?.get(url).timeout(timeout).send().await.ok()?;
                response.status().is_success().then_some(())
            };
            ProbeResult { node: id, is_alive: request.await.is_some() }
        });
    }

    /// Gives up all probes in progress, because another pacemaker leads.
    pub(super) fn stop(&mut self) {
        self.running.abort_all();
    }

    /// Resolves with the next node that answers; never, if no probe is in progress.
    pub(super) async fn next_response(&mut self) -> NodeId {
        loop {
            match self.running.join_next().await {
                Some(Ok(ProbeResult { node, is_alive })) => {
                    self.in_flight.remove(&node);
                    tracing::debug!(node = node.0, is_alive, "probed a silent node");
                    if is_alive {
                        return node;
                    }
                }
                Some(Err(error)) => {
                    tracing::trace!(%error, "gave up probing a node");
                    self.in_flight.clear();
                }
                None => std::future::pending().await,
            }
        }
    }
}

/// How long a node may be silent before it is probed. The rest of the TTL is enough for an answer.
fn probe_after(ttl: Span) -> Span {
    Span(ttl.0 / 3 * 2)
}

/// How often to look for silent nodes: often enough to get an answer in time, whatever the TTL.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// True for a node that should be reporting.
fn should_report(node: &Node) -> bool {
    let roles = &node.description.roles;
    let has_reports = roles.contains(&Role::Heart) || roles.contains(&Role::Router);
    let is_up = match node.state {
        NodeState::Active | NodeState::Draining => true,
        NodeState::Down | NodeState::Stopped => false,
    };
    has_reports && is_up
}

/// The last sign of life: when all roles of the node had reported, or when it answered a probe.
fn last_contact(reports: &NodeReports, node: &Node) -> Timestamp {
    let heart = reports.hearts.get(&node.id).map(|report| report.at);
    let router = reports.routers.get(&node.id).map(|report| report.at);
    let if_has_role = |role, at: Option<Timestamp>| {
        let has_role = node.description.roles.contains(&role);
        // A role that has never reported counts as silent since the beginning.
        has_role.then(|| at.unwrap_or_default())
    };

    let reported = [if_has_role(Role::Heart, heart), if_has_role(Role::Router, router)]
        .into_iter()
        .flatten()
        .min()
        .unwrap_or_default();
    let probed = reports.probes.get(&node.id).copied().unwrap_or_default();
    reported.max(probed).max(reports.elected)
}
