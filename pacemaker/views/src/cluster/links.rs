//! Chooses the links that the leader has checked, and describes those that are down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use common::id::NodeId;
use common::instance::InstanceGoal;
use common::links::{LinkState, ProbeTarget, ProbeTargets};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::data::upgrades::rolling;
use pacemaker_core::lookups::services;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Application;

use crate::cluster::problem::MachineProblem;

/// The live nodes with instances that use a managed server: those of its application, and of those that borrow it.
pub fn client_nodes(state: &State, server: &Application) -> BTreeSet<NodeId> {
    let Some(served) = &server.serves else {
        return BTreeSet::new();
    };

    let borrowers = services::borrowers(state, served.application)
        .filter(|(_, origin)| origin.service == served.service)
        .map(|(borrower, _)| borrower);
    borrowers
        .chain(state.applications().get(&served.application))
        .flat_map(|application| state.instances_of_application(application))
        .filter(|instance| instance.assigned && instance.goal == InstanceGoal::Running)
        .map(|instance| instance.node)
        .filter(|node| !state.is_silent(*node))
        .collect()
}

/// The nodes that each heart should check: those with a server that its instances use, or with that server's standby.
/// A server without a standby has no place to go, so it is left out.
pub fn probe_targets(state: &State) -> BTreeMap<NodeId, ProbeTargets> {
    let mut targets: BTreeMap<NodeId, ProbeTargets> = BTreeMap::new();
    if !state.supports(Feature::BrokenLinks) {
        return targets;
    }

    for server in state.applications().values() {
        let Some((primary, standby)) = server.data_node.zip(standby_node(server)) else { continue };

        for client in client_nodes(state, server) {
            for node in [primary, standby].into_iter().filter(|node| *node != client) {
                let Some(target) = target_on(state, server, node) else { continue };
                let chosen = targets.entry(client).or_default().entry(node).or_insert_with(|| target.clone());
                if matches!(chosen, ProbeTarget::Api(_)) {
                    *chosen = target;
                }
            }
        }
    }
    targets
}

fn standby_node(server: &Application) -> Option<NodeId> {
    match &server.replication {
        Some(record) => record.standby,
        None => server.file_standby.complete.map(|(copy, _)| copy.node),
    }
}

fn target_on(state: &State, server: &Application, node: NodeId) -> Option<ProbeTarget> {
    if server.replication.is_none() {
        return Some(ProbeTarget::Api(state.node(node)?.description.api.clone()));
    }

    let port = rolling::server_on(state, server, node)?.seen.port?;
    Some(ProbeTarget::Server(SocketAddr::new(state.node_summary(node)?.address, port)))
}

/// One problem for each link that is down, unless one of the `known` problems of its two machines explains that.
pub fn link_problems(state: &State, reports: &NodeReports, known: &[MachineProblem]) -> Vec<MachineProblem> {
    let is_explained = |node: NodeId| state.is_silent(node) || known.iter().any(|problem| problem.node == Some(node));

    let mut pairs = BTreeMap::new();
    for (&from, links) in &reports.links {
        for (&to, link) in links {
            if *link == LinkState::Down && !is_explained(from) && !is_explained(to) {
                pairs.entry((from.min(to), from.max(to))).or_insert((from, to));
            }
        }
    }

    let problems = pairs.into_values().map(|(from, to)| {
        let text = format!(
            "The instances on {} cannot reach the databases on {}, although both machines run: \
             check the network and the firewalls between them.",
            state.describe_node(from),
            state.describe_node(to)
        );
        MachineProblem::of(from.min(to), text)
    });
    problems.collect()
}
