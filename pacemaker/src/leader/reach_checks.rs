//! Asks routers whether they can connect to instances that another router cannot reach. Without being asked, a router
//! that sends no requests to those instances would not know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::api::instances;
use common::id::{InstanceId, NodeId};
use pacemaker_client::Connections;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_raft::Replica;
use pacemaker_views::plan_builder::reachability;
use tokio::task::JoinSet;

/// The time between two questions to a router while an instance is in doubt. The router forgets its result after five
/// seconds.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// How long a router may take. It tries all instances at once, each for one and a half seconds.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Asks routers, which answer in their next reports.
#[derive(Debug)]
pub(super) struct ReachChecker {
    connections: Connections,
    running: JoinSet<NodeId>,
    in_flight: BTreeSet<NodeId>,
}

impl ReachChecker {
    pub(super) fn new(connections: Connections) -> Self {
        Self { connections, running: JoinSet::new(), in_flight: BTreeSet::new() }
    }

    /// Starts asking the routers that may know something relevant.
    pub(super) fn request_checks(&mut self, replica: &Replica, reports: &NodeReports) {
        while let Some(ended) = self.running.try_join_next() {
            match ended {
                Ok(node) => {
                    self.in_flight.remove(&node);
                }
                Err(error) => {
                    tracing::trace!(%error, "gave up asking a router about instances");
                    self.in_flight.clear();
                }
            }
        }

        // Without certificates there is only one machine, and so no other router to ask.
        if !self.connections.is_tls() {
            return;
        }

        let (checks, urls) = replica.read(|state| {
            let checks = reachability::router_probes(state, reports);
            let urls = api_urls(state, checks.keys());
            (checks, urls)
        });
        for (router, instances) in checks {
            if let Some(api) = urls.get(&router)
                && self.in_flight.insert(router)
            {
                self.spawn_check(router, api, instances);
            }
        }
    }

    fn spawn_check(&mut self, router: NodeId, api: &str, instances: BTreeSet<InstanceId>) {
        let url = format!("{}{}", api.trim_end_matches('/'), instances::ROUTER_PROBES.path);
        let client = self.connections.to(router);

        self.running.spawn(async move {
            let sending = async {
                let response = client.ok()?.post(url).json(&instances).timeout(TIMEOUT).send().await.ok()?;
                response.status().is_success().then_some(())
            };
            let is_answered = sending.await.is_some();
            tracing::debug!(router = router.0, is_answered, "asked a router to check instances");
            router
        });
    }

    /// Gives up all questions in progress, because another pacemaker leads.
    pub(super) fn stop(&mut self) {
        self.running.abort_all();
    }
}

fn api_urls<'a>(state: &State, routers: impl Iterator<Item = &'a NodeId>) -> BTreeMap<NodeId, String> {
    routers.filter_map(|router| Some((*router, state.node(*router)?.description.api.clone()))).collect()
}
