//! Plans the actions that record news about instances from the reports of hearts and routers.
//!
//! Each report contains the complete current state, so only differences are proposed, and a lost report costs only
//! time.

use std::collections::{BTreeMap, BTreeSet};

use common::assignment::{HeartReport, InstanceReport};
use common::id::{InstanceId, NodeId};
use common::instance::InstanceState;
use common::node::Role;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::instances::desired::has_no_process;
use pacemaker_core::instances::observe::truncate_failure;
use pacemaker_core::records::instances::{Exposure, Instance, ObservedState};
use pacemaker_core::records::nodes::NodeRecord;
use pacemaker_core::text::truncate_message;

use crate::instances::is_exclusive;
use crate::plan_builder::PlanBuilder;

/// Examines nodes with new reports. Nodes whose reports contain nothing new are removed from `news`.
///
/// A heart that reports the same port for two instances stays in `news`. The owner of the port depends on what
/// happens to the other instance, which no report announces.
pub(crate) fn plan_observations(new_plan: &mut PlanBuilder<'_>, news: &mut BTreeSet<NodeId>) {
    let state = new_plan.state;
    let reports = new_plan.reports;
    let nodes: Vec<NodeId> = news.iter().copied().collect();
    for id in nodes {
        if new_plan.busy_nodes.contains(&id) {
            continue;
        }

        let node = state.node_records().get(&id).filter(|node| node.is_reporting(Role::Heart));
        let (Some(node), Some(report)) = (node, reports.hearts.get(&id)) else {
            news.remove(&id);
            continue;
        };
        if agrees_with_state(new_plan, node, &report.report) {
            news.remove(&id);
            continue;
        }

        let before = new_plan.actions.len();
        observe_node(new_plan, node, &report.report);
        if new_plan.is_full() {
            return;
        }
        if new_plan.actions.len() == before && !has_contested_port(&report.report) {
            news.remove(&id);
        }
    }
}

/// True if a report agrees with the state about every instance of the node, and mentions no other instance. This is
/// the usual case, and is recognized without copying anything.
fn agrees_with_state(new_plan: &PlanBuilder<'_>, node: &NodeRecord, report: &HeartReport) -> bool {
    let state = new_plan.state;
    let agrees = |reported: &InstanceReport| {
        let Some(instance) = state.instances().get(&reported.id) else {
            return false;
        };

        let seen = &instance.seen;
        let is_unchanged = seen.state == reported.state
            && seen.port == reported.port
            && seen.pid == reported.pid
            && seen.restarts == reported.restarts
            && seen.failure == reported.failure
            && seen.unready == reported.unready.as_deref().map(truncate_message)
            && seen.is_overloaded == report.overloaded.contains(&reported.id)
            && seen.unreachable == new_plan.reach.unreachability(state, instance);
        let is_settled = instance.exposure == Exposure::In || instance.quiet;
        is_unchanged && instance.assigned && is_settled
    };

    report.instances.len() == node.instances.len()
        && report.instances.iter().all(|reported| node.instances.contains(&reported.id) && agrees(reported))
}

fn has_contested_port(report: &HeartReport) -> bool {
    let mut ports = BTreeSet::new();
    report.instances.iter().filter_map(|instance| instance.port).any(|port| !ports.insert(port))
}

fn observe_node(new_plan: &mut PlanBuilder<'_>, node: &NodeRecord, report: &HeartReport) {
    let reported: BTreeMap<InstanceId, ObservedState> = seen_instances(new_plan.state, report);
    let instances: Vec<&Instance> = new_plan.state.instances_of_node(node).collect();

    // Removed instances are forgotten first, because another instance may already use their port.
    for instance in &instances {
        let is_gone =
            !instance.assigned && report.assignment >= instance.goal_generation && !reported.contains_key(&instance.id);
        if is_gone {
            new_plan.busy_applications.insert(instance.application);
            new_plan.add(Action::Forget { instance: instance.id, generation: instance.generation });
        }
    }

    for instance in instances {
        let Some(seen) = reported.get(&instance.id) else {
            continue;
        };
        let seen =
            ObservedState { unreachable: new_plan.reach.unreachability(new_plan.state, instance), ..seen.clone() };
        if is_news(new_plan.state, instance, &seen, report) {
            new_plan.busy_applications.insert(instance.application);
            new_plan.add(Action::Observe {
                instance: instance.id,
                generation: instance.generation,
                assignment: report.assignment,
                seen,
            });
        }
    }
}

/// True if the observation would change the state.
fn is_news(state: &State, instance: &Instance, seen: &ObservedState, report: &HeartReport) -> bool {
    if instance.seen != *seen {
        return true;
    }
    if report.assignment < instance.goal_generation {
        return false;
    }
    if instance.wants_process() {
        // The instance ran all the time, while its goal changed back and forth.
        return seen.state == InstanceState::Running && instance.exposure == Exposure::Out;
    }

    !instance.quiet && has_no_process(seen.state) && is_exclusive(state, instance)
}

/// The reported state of each instance, within the limits of the state, and with each port only once.
fn seen_instances(state: &State, report: &HeartReport) -> BTreeMap<InstanceId, ObservedState> {
    let mut seen: BTreeMap<InstanceId, ObservedState> = BTreeMap::new();
    for instance in &report.instances {
        if instance.state == InstanceState::Lost {
            continue;
        }
        let mut observed = ObservedState::from(instance);
        observed.failure = observed.failure.as_ref().map(|failure| truncate_failure(state, failure));
        observed.unready = instance.unready.as_deref().map(truncate_message);
        observed.is_overloaded = report.overloaded.contains(&instance.id);
        seen.insert(instance.id, observed);
    }

    // If two instances claim a port, it belongs to the instance that already had it, or else to the older instance.
    let mut owners: BTreeMap<u16, (bool, InstanceId)> = BTreeMap::new();
    for (id, observed) in &seen {
        let Some(port) = observed.port else {
            continue;
        };
        let had_port = state.instances().get(id).is_some_and(|instance| instance.seen.port == Some(port));
        let candidate = (!had_port, *id);
        owners.entry(port).and_modify(|owner| *owner = candidate.min(*owner)).or_insert(candidate);
    }

    let port_owners: BTreeSet<InstanceId> = owners.values().map(|(_, id)| *id).collect();
    for (id, observed) in &mut seen {
        if !port_owners.contains(id) {
            observed.port = None;
        }
    }

    seen
}
