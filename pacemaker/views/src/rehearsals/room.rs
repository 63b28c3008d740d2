//! Keeps a rehearsal from harming production: its copy must fit, and is deleted early if a node runs short.

use std::collections::BTreeSet;

use common::api::rehearsals::{RehearsedService, TIME_LIMIT_DEFAULT};
use common::assignment::Load;
use common::id::NodeId;
use common::size::ByteSize;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::lookups::previews::roles::original_of_template;
use pacemaker_core::lookups::rehearsals::running_rehearsals;
use pacemaker_core::lookups::suitable_nodes::instance_nodes;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::procedures::rehearsing::release::runs_in_copy;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::rehearsals::{RehearsalStage, RunningRehearsal};

use crate::rehearsals::data::restored_size;

/// The memory that a copy leaves to production on its node. Below that, the kernel soon kills processes.
const MEMORY_RESERVE_BYTES: u64 = 128 << 20;
/// The disk space that a copy leaves to production: more than a migration writes between two reports.
const DISK_RESERVE_BYTES: u64 = 512 << 20;
/// A database logs what it loads, and a migration may rewrite a whole table, so data needs this many times its size.
const DATA_FACTOR: u64 = 3;

/// Refuses a copy for which no node has the memory and the disk space.
pub(super) fn check_room(
    state: &State,
    reports: &NodeReports,
    original: &Application,
    data: &[RehearsedService],
) -> Result<(), Rejection> {
    let memory = needed_memory(state, reports, original).saturating_add(MEMORY_RESERVE_BYTES);
    let data_bytes = data.iter().map(|service| restored_size(original, service)).fold(0, u64::saturating_add);
    let disk = data_bytes.saturating_mul(DATA_FACTOR).saturating_add(DISK_RESERVE_BYTES);

    let loads: Vec<Load> = instance_nodes(state, None).filter_map(|node| load_of(reports, node.node.id)).collect();
    let fits = |load: &Load| load.memory_available >= memory && load.disk_available >= disk;
    if loads.is_empty() || loads.iter().any(fits) {
        return Ok(());
    }

    Err(RejectionCode::LimitExceeded.with(format!(
        "no node has room for the copy, which needs {} of memory and {} of disk space: `pm top` shows what is free",
        ByteSize(memory),
        ByteSize(disk)
    )))
}

/// The memory that one instance of each type uses in production, for both releases, and that of the managed servers.
fn needed_memory(state: &State, reports: &NodeReports, original: &Application) -> u64 {
    let memory_of = |version: &Version| {
        let types = version.types().filter(|spec| original.serves.is_some() || runs_in_copy(version, spec));
        let largest = types.filter_map(|spec| {
            let instances = state.instances_of(version).filter(|instance| instance.instance_type == spec.name);
            instances.filter_map(|instance| Some(reports.usage_of(instance.id, instance.node)?.memory)).max()
        });
        largest.fold(0, u64::saturating_add)
    };

    let own = original.current_version().map_or(0, memory_of);
    if original.serves.is_some() {
        return own;
    }

    let servers = original.servers.values().filter_map(|id| state.applications().get(id));
    servers.map(|server| needed_memory(state, reports, server)).fold(own.saturating_mul(2), u64::saturating_add)
}

/// The load of a node, if it has measured any.
fn load_of(reports: &NodeReports, node: NodeId) -> Option<Load> {
    let load = reports.hearts.get(&node)?.report.load;
    (load.memory_total > 0).then_some(load)
}

/// The reason why a rehearsal must end now, if there is one.
pub fn reason_to_stop(state: &State, reports: &NodeReports, work: &RunningRehearsal, now: Timestamp) -> Option<String> {
    if state.current_version_of(work.original).is_none() {
        return Some("the application was deleted".to_owned());
    }

    let (copy, created) = work.copy?;
    if !state.applications().contains_key(&copy) {
        return Some("its copy was deleted".to_owned());
    }

    let is_waiting =
        |other: &RunningRehearsal| other.stage == RehearsalStage::Planning && !is_for_pull_request(state, other);
    if is_for_pull_request(state, work) && running_rehearsals(state).any(is_waiting) {
        return Some("it gave way to a rehearsal for production".to_owned());
    }

    let limit = work.order.time_limit.unwrap_or(TIME_LIMIT_DEFAULT);
    if now.since(created) >= limit {
        return Some(format!("it has reached its time limit of {limit}, which `--time-limit` changes"));
    }

    let shortage = || nodes_of_copy(state, work).into_iter().find_map(|node| describe_shortage(state, reports, node));
    describe_lost_node(state, work).or_else(shortage)
}

/// True for a rehearsal on the template of previews.
pub(super) fn is_for_pull_request(state: &State, work: &RunningRehearsal) -> bool {
    state.applications().get(&work.original).is_some_and(|original| original_of_template(state, original).is_some())
}

/// The reason if a node of the copy is silent, or has been away. Failures then say nothing about the release.
pub(super) fn describe_disturbance(state: &State, work: &RunningRehearsal) -> Option<String> {
    describe_lost_node(state, work).or_else(|| describe_restarted_node(state, work))
}

/// A node can be back before it counts as silent. It then registers again, as it does when its settings change.
fn describe_restarted_node(state: &State, work: &RunningRehearsal) -> Option<String> {
    let (_, created) = work.copy?;
    let has_restarted =
        |node: &NodeId| state.node_records().get(node).is_some_and(|record| record.registered > created);

    let node = nodes_of_copy(state, work).into_iter().find(has_restarted)?;
    Some(format!("{}, which had the copy, was restarted or reconfigured", state.describe_node(node)))
}

/// The reason if a node that has a part of the copy is silent.
fn describe_lost_node(state: &State, work: &RunningRehearsal) -> Option<String> {
    let node = nodes_of_copy(state, work).into_iter().find(|node| state.is_silent(*node))?;
    Some(format!("{}, which had the copy, has stopped responding", state.describe_node(node)))
}

fn describe_shortage(state: &State, reports: &NodeReports, node: NodeId) -> Option<String> {
    let load = load_of(reports, node)?;
    let (free, resource) = if load.memory_available < MEMORY_RESERVE_BYTES {
        (load.memory_available, "memory")
    } else if load.disk_available < DISK_RESERVE_BYTES {
        (load.disk_available, "disk space")
    } else {
        return None;
    };

    let node = state.describe_node(node);
    Some(format!("it gave way to production, because {node} had only {} of {resource} left", ByteSize(free)))
}

/// The nodes with the files and the instances of the copy and its managed servers.
fn nodes_of_copy(state: &State, work: &RunningRehearsal) -> BTreeSet<NodeId> {
    let Some(copy) = work.copy_id().and_then(|id| state.applications().get(&id)) else {
        return BTreeSet::new();
    };

    let mut nodes = BTreeSet::new();
    for application in copy.servers.values().filter_map(|id| state.applications().get(id)).chain([copy]) {
        nodes.extend(application.data_node);
        let instances = application.versions.values().flat_map(|version| state.instances_of(version));
        nodes.extend(instances.map(|instance| instance.node));
    }
    nodes
}
