//! Describes network faults: instances that routers cannot connect to, and routers that are cut off.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{InstanceId, NodeId};
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::instances::{Instance, Unreachable};

use crate::instances::is_exclusive;
use crate::plan_builder::reachability::Reachability;
use crate::routes::balancer::cut_off_routers;

/// The most instances that are listed for one node. `pm status` has the others.
const INSTANCES_NAMED_MAX: usize = 5;

/// Describes what requests cannot reach, in one sentence for each node.
pub fn describe_network_faults(state: &State, reports: &NodeReports) -> Vec<String> {
    let mut faults: BTreeMap<(NodeId, &BTreeSet<NodeId>), Vec<InstanceId>> = BTreeMap::new();
    for instance in state.instances().values() {
        if let Some(unreachable) = &instance.seen.unreachable {
            let key = (instance.node, &unreachable.from);
            faults.entry(key).or_default().push(instance.id);
        }
    }

    let reach = Reachability::of(state, reports, false);
    let cut_off = reach.cut_off().iter().map(|router| {
        format!(
            "The router of {} cannot reach any instance on other machines, but other routers can: \
             check its network.",
            state.describe_node(*router)
        )
    });

    let left_out = cut_off_routers(state, reports).into_iter().map(|router| {
        format!(
            "The router of {} answers 503 at `/healthz` until it reaches all applications again, \
             so that load balancers use the others.",
            state.describe_node(router)
        )
    });

    faults
        .into_iter()
        .map(|((node, from), instances)| {
            format!(
                "{} on {} cannot be reached from {}: {}.",
                describe_instances(&instances),
                state.describe_node(node),
                describe_routers(state, from),
                remedy(state, node)
            )
        })
        .chain(cut_off)
        .chain(left_out)
        .collect()
}

/// The consequences for an instance that routers cannot connect to.
pub(crate) fn unreachable_line(state: &State, instance: &Instance) -> Option<String> {
    let Unreachable { from, is_replaced } = instance.seen.unreachable.as_ref()?;
    let consequence = if *is_replaced {
        "a replacement is started on a node that requests can reach"
    } else if is_exclusive(state, instance) {
        "it stays, because its type is exclusive"
    } else {
        "it stays, because other routers reach it, or no other node is easier to reach"
    };
    Some(format!(
        "it cannot be reached from {}: {}; {consequence}",
        describe_routers(state, from),
        remedy(state, instance.node)
    ))
}

fn describe_routers(state: &State, from: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = from.iter().map(|node| state.describe_node(*node)).collect();
    format!("the router of {}", names.join(" and that of "))
}

fn remedy(state: &State, node: NodeId) -> String {
    let address = state.node_summary(node).map_or_else(|| "it".to_owned(), |summary| summary.address.to_string());
    format!("open the ports of its instances, or correct `instance_address` if the machine's address is not {address}")
}

fn describe_instances(instances: &[InstanceId]) -> String {
    let names: Vec<String> = instances.iter().take(INSTANCES_NAMED_MAX).map(ToString::to_string).collect();
    match instances {
        [instance] => format!("Instance {instance}"),
        [.., last] if instances.len() <= INSTANCES_NAMED_MAX => {
            let all_but_last = names.split_last().map_or(&[][..], |(_, all_but_last)| all_but_last);
            format!("Instances {} and {last}", all_but_last.join(", "))
        }
        _ => format!("Instances {} and {} more", names.join(", "), instances.len().saturating_sub(INSTANCES_NAMED_MAX)),
    }
}
