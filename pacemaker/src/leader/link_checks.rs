//! Asks hearts whether they reach the nodes with the data of their applications.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::id::NodeId;
use common::links::{LinkState, Links, PROBE_FROM_HERE, ProbeResults, ProbeTargets};
use pacemaker_client::Connections;
use pacemaker_raft::Replica;
use pacemaker_views::cluster::links::probe_targets;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// How long a heart may take. It tries all nodes at once, each for less than a second.
const TIMEOUT: Duration = Duration::from_secs(3);
/// A link is down once all its checks have failed for this long. A link that only loses some packets rarely fails
/// seven checks in a row.
const DOWN_AFTER: Duration = Duration::from_secs(6);

/// Asks hearts, and remembers their responses.
#[derive(Debug)]
pub(super) struct LinkChecker {
    connections: Connections,
    running: JoinSet<(NodeId, ProbeResults)>,
    in_flight: BTreeSet<NodeId>,
    /// For each link that was checked, since when it has failed.
    failing_since: BTreeMap<NodeId, BTreeMap<NodeId, Option<Instant>>>,
}

impl LinkChecker {
    pub(super) fn new(connections: Connections) -> Self {
        Self { connections, running: JoinSet::new(), in_flight: BTreeSet::new(), failing_since: BTreeMap::new() }
    }

    /// Starts asking the hearts that are not being asked already.
    pub(super) fn request_checks(&mut self, replica: &Replica) {
        // Without certificates there is only one machine.
        if !self.connections.is_tls() {
            return;
        }

        let checks: BTreeMap<NodeId, (String, ProbeTargets)> = replica.read(|state| {
            let with_api = |(heart, targets)| Some((heart, (state.node(heart)?.description.api.clone(), targets)));
            probe_targets(state).into_iter().filter_map(with_api).collect()
        });
        self.failing_since.retain(|heart, _| checks.contains_key(heart));

        for (heart, (api, targets)) in checks {
            if !self.in_flight.insert(heart) {
                continue;
            }

            let url = format!("{}{PROBE_FROM_HERE}", api.trim_end_matches('/'));
            let client = self.connections.to(heart);
            self.running.spawn(async move {
                let asking = async { client.ok()?.post(url).json(&targets).timeout(TIMEOUT).send().await.ok() };
                let results = async { asking.await?.json().await.ok() };
                // The links of a heart that does not respond are unknown.
                (heart, results.await.unwrap_or_default())
            });
        }
    }

    /// Waits for the response of a heart, and records it.
    pub(super) async fn next_response(&mut self) {
        let (heart, results) = match self.running.join_next().await {
            Some(Ok(response)) => response,
            Some(Err(error)) => {
                tracing::trace!(%error, "gave up asking a heart about its links");
                return self.in_flight.clear();
            }
            None => std::future::pending().await,
        };

        self.in_flight.remove(&heart);
        let previous = self.failing_since.remove(&heart).unwrap_or_default();
        let links = results.into_iter().map(|(node, has_responded)| {
            let since = previous.get(&node).copied().flatten().unwrap_or_else(Instant::now);
            (node, (!has_responded).then_some(since))
        });
        self.failing_since.insert(heart, links.collect());
    }

    pub(super) fn links(&self) -> Links {
        let state_of = |since: Option<Instant>| match since {
            None => LinkState::Up,
            Some(since) if since.elapsed() < DOWN_AFTER => LinkState::Failing,
            Some(_) => LinkState::Down,
        };
        self.failing_since
            .iter()
            .map(|(heart, links)| (*heart, links.iter().map(|(node, since)| (*node, state_of(*since))).collect()))
            .collect()
    }

    /// Forgets everything, because another pacemaker leads.
    pub(super) fn stop(&mut self) {
        *self = Self::new(self.connections.clone());
    }
}
