//! Finds instances that routers cannot connect to, and decides which of them are replaced.
//!
//! A heart reports that a process listens, but only routers know whether requests reach it. Each router reports the
//! instances to which it cannot connect, and the leader asks the others to check them too
//! ([`router_probes`]). Then the answers are weighed:
//!
//! - A router on the instance's own machine connects without the network. So its success proves nothing, but its
//!   failure proves a lot.
//! - A router that reaches no other machine, while others reach instances that it does not, is cut off itself. Nothing
//!   is replaced because of it.
//! - An instance whose queue of connections is full drops new connections, like a firewall. Its heart reports that, and
//!   the instance stays: on another node, it would be just as slow.
//! - An instance is replaced if more than half of the routers cannot connect to it, and there is a node that most can
//!   reach, or about which nothing is known. From then on it is failing: it stays until others serve in its place.
//! - Its node is avoided for a while ([`NodeReports::avoided`]). So an instance does not move back and forth between
//!   two unreachable nodes.
//!
//! As long as some router has not reported to this leader, the recorded results stay.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{InstanceId, NodeId};
use common::instance::InstanceState;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::instances::leases;
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::instances::{Exposure, Instance, Unreachable};

use crate::routes::table::is_asleep;

/// A running heart has reported within this time, even on a busy machine. It is shorter than the time that routers
/// take to report a failure.
const HEART_SILENCE_MAX: Span = Span::seconds(3);
/// The number of routers that are listed with an instance. People look at the first ones, and the others add nothing.
const ROUTERS_NAMED_MAX: usize = 5;
/// The most instances that routers are asked to check because another router cannot connect to them. More follow
/// when these are settled.
const SUSPECTS_MAX: usize = 64;
/// How many nodes routers also check for each suspect, as places for its replacement. One good node is enough.
const FALLBACKS_MAX: usize = 4;
/// How long a node gets new instances only if no other node can run them, after most routers could not connect to an
/// instance there. This gives a person enough time to find the cause.
const AVOIDED_FOR: Span = Span::seconds(5 * 60);

/// The weighed reports of routers about their connections to instances.
#[derive(Debug, Default)]
pub(crate) struct Reachability<'a> {
    /// The report of each live router, except those that are cut off.
    routers: BTreeMap<NodeId, &'a BTreeMap<InstanceId, bool>>,
    /// Routers that reach no other machine although others do.
    cut_off: BTreeSet<NodeId>,
    /// Instances to which some router cannot connect, with those routers.
    complaints: BTreeMap<InstanceId, BTreeSet<NodeId>>,
    /// Nodes that get no new instances if others can run them.
    avoided: BTreeSet<NodeId>,
    /// Instances that drop connections because they are too slow.
    overloaded: BTreeSet<InstanceId>,
    /// True while a live router has not reported to this leader.
    is_incomplete: bool,
    /// Nodes whose heart alone is silent. Failed connections to them look like a machine that is off or restarting,
    /// and the cluster's TTL says how long that may last.
    silent: BTreeSet<NodeId>,
}

impl<'a> Reachability<'a> {
    /// Weighs the reports. The result is empty if no router reports a failure, and no recorded failure could end.
    pub(crate) fn of(state: &'a State, reports: &'a NodeReports, has_recorded_failures: bool) -> Self {
        let mut reach = Self::default();
        if reports.probing_routers.is_empty() && !has_recorded_failures {
            return reach;
        }

        reach.avoided = reports.avoided.keys().copied().collect();
        reach.overloaded = reports.hearts.values().flat_map(|heart| &heart.report.overloaded).copied().collect();
        for router in state.live_routers() {
            let newest = reports.routers.get(&router.node.id);
            // A report to an earlier leadership of this pacemaker may be an hour old.
            match newest.filter(|report| report.at >= reports.elected) {
                None => reach.is_incomplete = true,
                Some(report) => {
                    reach.routers.insert(router.node.id, &report.report.reached);
                }
            }
        }
        reach.silent = silent_hearts(reports);

        let is_cut_off = |router: &NodeId| reach.is_cut_off(state, *router);
        reach.cut_off = reach.routers.keys().copied().filter(is_cut_off).collect();
        for router in &reach.cut_off {
            reach.routers.remove(router);
        }

        for (router, results) in &reach.routers {
            for (instance, is_reached) in *results {
                if !*is_reached && !reach.overloaded.contains(instance) {
                    reach.complaints.entry(*instance).or_default().insert(*router);
                }
            }
        }
        reach
    }

    /// Instances to which some router cannot connect.
    pub(crate) fn suspects(&self) -> impl Iterator<Item = InstanceId> {
        self.complaints.keys().copied()
    }

    /// Routers that reach no other machine although others do.
    pub(crate) fn cut_off(&self) -> &BTreeSet<NodeId> {
        &self.cut_off
    }

    fn is_cut_off(&self, state: &State, router: NodeId) -> bool {
        let Some(results) = self.routers.get(&router) else {
            return false;
        };

        let node_of = |id: &InstanceId| state.instances().get(id).map(|instance| instance.node);
        let mut remote_results = results
            .iter()
            .filter(|(instance, _)| !self.overloaded.contains(instance))
            .filter(|(instance, _)| node_of(instance).is_some_and(|node| node != router));
        let nodes: BTreeSet<NodeId> = remote_results.clone().filter_map(|(instance, _)| node_of(instance)).collect();
        // With a single other machine, the fault may as well be there.
        if nodes.len() < 2 || remote_results.clone().any(|(_, is_reached)| *is_reached) {
            return false;
        }

        remote_results.any(|(instance, _)| {
            self.routers
                .iter()
                .any(|(other, results)| Some(*other) != node_of(instance) && results.get(instance) == Some(&true))
        })
    }

    /// What routers report about an instance. None if routers should not connect to the instance.
    pub(crate) fn unreachability(&self, state: &State, instance: &Instance) -> Option<Unreachable> {
        if is_asleep(state, instance) {
            return None;
        }

        // The reason for its removal is still relevant while its last requests finish.
        let is_leaving = instance.exposure == Exposure::Withdrawn && instance.seen.state == InstanceState::Running;
        if !is_routed(instance) && !is_leaving {
            return None;
        }
        if self.is_incomplete || is_leaving || self.silent.contains(&instance.node) {
            return instance.seen.unreachable.clone();
        }

        let complaints = self.complaints.get(&instance.id)?;
        let was_replaced = instance.seen.unreachable.as_ref().is_some_and(|recorded| recorded.is_replaced);
        let is_replaced = self.is_unreachable(instance) && (was_replaced || self.has_fallback(state, instance));
        Some(Unreachable { from: complaints.iter().take(ROUTERS_NAMED_MAX).copied().collect(), is_replaced })
    }

    /// True if more than half of the informative routers cannot connect to an instance.
    fn is_unreachable(&self, instance: &Instance) -> bool {
        let complaints = self.complaints.get(&instance.id).map_or(0, BTreeSet::len);
        // The router on the instance's own machine only counts if it fails.
        let local_abstains =
            self.routers.get(&instance.node).is_some_and(|results| results.get(&instance.id) != Some(&false));
        let voters = self.routers.len().saturating_sub(usize::from(local_abstains));
        complaints.saturating_mul(2) > voters
    }

    /// True if at least half of the informative routers can connect to an instance, and fewer cannot, or if no router
    /// is informative. A machine with network problems may not even receive the question.
    fn is_reached(&self, instance: &Instance) -> bool {
        let results: Vec<Option<&bool>> = self
            .routers
            .iter()
            .filter(|(router, _)| **router != instance.node)
            .map(|(_, results)| results.get(&instance.id))
            .collect();
        if results.is_empty() {
            return true;
        }

        let count = |answer: bool| results.iter().filter(|result| **result == Some(&answer)).count();
        let successes = count(true);
        successes.saturating_mul(2) >= results.len() && successes > count(false)
    }

    /// True if a replacement could go to a node that requests reach.
    fn has_fallback(&self, state: &State, instance: &Instance) -> bool {
        fallbacks(state, instance).any(|node| {
            !self.avoided.contains(&node)
                && representative(state, node).is_none_or(|neighbour| self.is_reached(neighbour))
        })
    }
}

/// Remembers the nodes with instances to which most routers cannot connect. Call this before each plan.
pub fn remember_unreachable(reports: &mut NodeReports, state: &State, now: Timestamp) {
    if reports.probing_routers.is_empty() && reports.avoided.is_empty() {
        return;
    }

    let reach = Reachability::of(state, reports, false);
    let affected: BTreeSet<NodeId> = reach
        .suspects()
        .filter_map(|instance| state.instances().get(&instance))
        .filter(|instance| is_routed(instance) && !reach.silent.contains(&instance.node))
        .filter(|instance| reach.is_unreachable(instance))
        .map(|instance| instance.node)
        .collect();

    reports.avoided.extend(affected.into_iter().map(|node| (node, now)));
    reports.avoided.retain(|node, at| {
        let node = state.node_records().get(node);
        // A node that has registered since then may have another address.
        now.since(*at) < AVOIDED_FOR && node.is_some_and(|node| node.registered <= *at)
    });
}

/// The instances that each router should check, because another router cannot connect to them, because they
/// show where a replacement could go, or because they replace a moving instance.
pub fn router_probes(state: &State, reports: &NodeReports) -> BTreeMap<NodeId, BTreeSet<InstanceId>> {
    let mut probes = suspect_probes(state, reports);
    let moving = state.instances().values().filter(|instance| instance.is_moving && is_routed(instance));
    for replacement in moving.filter_map(|instance| replacement_of(state, instance)) {
        for router in state.live_routers() {
            probes.entry(router.node.id).or_default().insert(replacement.id);
        }
    }
    probes
}

/// The routed instance that is to replace a moving instance: the newest of its type.
fn replacement_of<'a>(state: &'a State, moving: &Instance) -> Option<&'a Instance> {
    let version = state.applications().get(&moving.application)?.versions.get(&moving.version)?;
    state
        .instances_of(version)
        .filter(|other| other.id > moving.id && other.instance_type == moving.instance_type && is_routed(other))
        .last()
}

/// True if a moving instance must keep its requests, because too few routers have confirmed that they can connect
/// to its replacement. The ports of a new machine may be closed.
pub(crate) fn waits_for_replacement(state: &State, instance: &Instance, node_reports: &NodeReports) -> bool {
    if !instance.is_moving {
        return false;
    }
    let Some(replacement) = replacement_of(state, instance) else {
        return false;
    };

    let results: Vec<bool> = state
        .live_routers()
        .filter(|router| router.node.id != replacement.node)
        .map(|router| Some(&node_reports.routers.get(&router.node.id)?.report))
        .map(|report| report.is_some_and(|report| report.reached.get(&replacement.id) == Some(&true)))
        .collect();
    results.iter().filter(|is_reached| **is_reached).count().saturating_mul(2) < results.len()
}

fn suspect_probes(state: &State, reports: &NodeReports) -> BTreeMap<NodeId, BTreeSet<InstanceId>> {
    if reports.probing_routers.is_empty() {
        return BTreeMap::new();
    }

    let reach = Reachability::of(state, reports, false);
    let is_live = |router: &&NodeId| reach.routers.contains_key(router) || reach.cut_off.contains(router);
    let suspect_ids: BTreeSet<InstanceId> = reports
        .probing_routers
        .iter()
        .filter(is_live)
        .filter_map(|router| reports.routers.get(router))
        .flat_map(|report| &report.report.reached)
        .filter(|(_, is_reached)| !**is_reached)
        .map(|(instance, _)| *instance)
        .filter(|instance| state.instances().contains_key(instance))
        .filter(|instance| !reach.overloaded.contains(instance))
        .take(SUSPECTS_MAX)
        .collect();
    if suspect_ids.is_empty() {
        return BTreeMap::new();
    }

    // These instances show whether requests reach the nodes to which a replacement could go.
    let representatives = suspect_ids.iter().filter_map(|id| state.instances().get(id)).flat_map(|instance| {
        fallbacks(state, instance)
            .filter(|node| !reach.avoided.contains(node))
            .filter_map(|node| representative(state, node))
            .take(FALLBACKS_MAX)
    });
    let to_probe: BTreeSet<InstanceId> =
        representatives.map(|instance| instance.id).chain(suspect_ids.iter().copied()).collect();

    reach.routers.keys().chain(&reach.cut_off).map(|router| (*router, to_probe.clone())).collect()
}

/// Nodes whose heart has not reported for a while although some router has.
fn silent_hearts(reports: &NodeReports) -> BTreeSet<NodeId> {
    let Some(newest) = reports.routers.values().map(|report| report.at).max() else {
        return BTreeSet::new();
    };
    reports
        .hearts
        .iter()
        .filter(|(_, report)| newest.since(report.at) > HEART_SILENCE_MAX)
        .map(|(node, _)| *node)
        .collect()
}

/// True for an instance that routers send requests to.
fn is_routed(instance: &Instance) -> bool {
    instance.exposure == Exposure::In && instance.seen.state == InstanceState::Running && instance.seen.port.is_some()
}

/// Nodes that could run a replacement for an instance.
fn fallbacks<'a>(state: &'a State, instance: &'a Instance) -> impl Iterator<Item = NodeId> + 'a {
    leases::type_of(state, instance)
        .filter(|(_, spec)| !spec.exclusive)
        .into_iter()
        .flat_map(|(_, spec)| suitable_nodes::feasible_nodes(state, spec))
        .map(|node| node.node.id)
        .filter(|node| *node != instance.node)
}

/// An instance that shows whether requests reach its node.
fn representative(state: &State, node: NodeId) -> Option<&Instance> {
    state
        .node_records()
        .get(&node)?
        .instances
        .iter()
        .filter_map(|instance| state.instances().get(instance))
        .find(|instance| is_routed(instance) && !instance.is_overloaded())
}
