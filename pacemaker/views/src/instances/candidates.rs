//! Chooses the best node for one more instance of a type.
//!
//! A node is suitable if it offers the runtime, has every tag and is in the zone that `placement` requires, reports
//! regularly, is not being drained, and no instance of the type keeps crashing there. The best suitable node is
//! chosen by these criteria, in this order. It is the node
//!
//! 1. whose disk has room for the package, as far as is known;
//! 2. whose zone has the fewest instances of the type, if the manifest says `spread: zone`;
//! 3. that itself has the fewest instances of the type;
//! 4. whose zone has the fewest instances of the type;
//! 5. that has more free memory, then more free processor time, in eighths of the machine. What its instances may use
//!    by their `limits` counts as used, and instances that are placed but not running yet count as running. A machine
//!    that has not reported its load counts as half free;
//! 6. that has the fewest instances of all types;
//! 7. that joined first, so that the choice is the same everywhere.
//!
//! For each kind of request and each zone, nodes are kept in the order of 5 to 7, so a choice takes a few steps,
//! however many nodes there are. This file keeps that order up to date; `choice` uses it.

mod choice;

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::assignment::Load;
use common::id::{Generation, NodeId};
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::instances::grace::is_finishing_worker;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::nodes::NodeRecord;

use crate::nodes::offers::Requirements;

/// The assumed memory of an instance that is not running yet, until its node's report replaces it.
const ASSUMED_MEMORY_BYTES: u64 = 128 << 20;
/// The assumed processor time of such an instance, in thousandths of a core.
const ASSUMED_CPU_MILLI: u64 = 100;
/// Memory and processor time are compared in this many steps, so that noise does not decide.
const LOAD_STEP_COUNT: u64 = 8;
/// The load of a machine that has not reported any.
const UNKNOWN_STEP: u64 = LOAD_STEP_COUNT / 2;

/// The load of a node, independent of what is to be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct NodeLoad {
    memory: u64,
    cpu: u64,
    instance_count: usize,
}

impl NodeLoad {
    fn of(load: Load, reserved_bytes: u64, starting_count: u64, instance_count: usize) -> Self {
        let assumed = starting_count.saturating_mul(ASSUMED_MEMORY_BYTES);
        let used_memory =
            load.memory_total.saturating_sub(load.memory_available).saturating_add(assumed).max(reserved_bytes);
        let used_cpu = load.load_milli.saturating_add(starting_count.saturating_mul(ASSUMED_CPU_MILLI));
        Self {
            memory: step(used_memory, load.memory_total),
            cpu: step(used_cpu, u64::from(load.cpus).saturating_mul(1_000)),
            instance_count,
        }
    }
}

/// How much of `total` is used, on a scale from 0 to `LOAD_STEP_COUNT`.
fn step(used: u64, total: u64) -> u64 {
    used.saturating_mul(LOAD_STEP_COUNT).checked_div(total).unwrap_or(UNKNOWN_STEP).min(LOAD_STEP_COUNT)
}

/// The cached data of a node.
#[derive(Clone, Debug, PartialEq)]
struct Candidate {
    takes_instances: bool,
    registered: Timestamp,
    zone: Zone,
    load: Load,
    /// The memory that its instances may use by their limits, in bytes.
    reserved_bytes: u64,
    /// The generation at which `reserved_bytes` was counted.
    changed: Generation,
    starting_count: u64,
    instance_count: usize,
}

impl Candidate {
    /// True if the disk has room for one more package of this size. Instances that are not running yet are assumed to
    /// need as much.
    fn has_disk_space(&self, package_bytes: u64) -> bool {
        let count = self.starting_count.saturating_add(1);
        self.load.has_space_for(package_bytes, count)
    }

    fn node_load(&self) -> NodeLoad {
        NodeLoad::of(self.load, self.reserved_bytes, self.starting_count, self.instance_count)
    }
}

/// A number for each zone, in the order of their first appearance.
type Zone = usize;

/// The suitable nodes for a request, by zone, the least loaded first.
///
/// A stored load may be too small, because loads grow during a plan. It is corrected when the node's turn comes. A
/// stored load is never too large.
#[derive(Clone, Debug, Default)]
struct SuitableNodes {
    zones: BTreeMap<Zone, BTreeSet<(NodeLoad, NodeId)>>,
    loads: BTreeMap<NodeId, NodeLoad>,
}

/// The requirements for placing instances.
pub(crate) struct PlacementRequest<'a> {
    pub(crate) spec: &'a InstanceTypeSpec,
    /// The nodes of the type's existing instances.
    pub(crate) occupied: Vec<NodeId>,
    /// Nodes that have already failed to run the type.
    pub(crate) failing: &'a [NodeId],
    /// The size of the package. None if disk space does not matter.
    pub(crate) package_bytes: Option<u64>,
    pub(crate) count: usize,
}

/// Every node with its data for placing. Empty until something has to be placed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidates {
    nodes: BTreeMap<NodeId, Candidate>,
    zones: BTreeMap<Option<String>, Zone>,
    suitable: BTreeMap<Requirements, SuitableNodes>,
    /// Nodes that the last plan chose, whether or not it was applied.
    chosen: BTreeSet<NodeId>,
}

impl Candidates {
    /// Updates a node that has changed or reported.
    pub(crate) fn sync(&mut self, state: &State, reports: &NodeReports, id: NodeId) {
        if self.nodes.is_empty() {
            return;
        }

        self.chosen.remove(&id);
        let Some(after) = self.build_candidate(state, reports, id) else {
            self.nodes.remove(&id);
            self.suitable.clear();
            return;
        };

        let node_load = after.node_load();
        let before = self.nodes.insert(id, after.clone());
        let suits_as_before = before.is_some_and(|before| {
            before.takes_instances == after.takes_instances
                && before.registered == after.registered
                && before.zone == after.zone
        });
        if !suits_as_before {
            self.suitable.clear();
        }

        for suitable in self.suitable.values_mut() {
            suitable.lower_load(id, after.zone, node_load);
        }
    }

    /// Drops the assumptions of earlier plans, and keeps only what was applied.
    pub(crate) fn forget_plans(&mut self, state: &State, reports: &NodeReports) {
        if self.nodes.len() != state.node_records().len() {
            *self = Self::default();
        }
        for id in std::mem::take(&mut self.chosen) {
            self.sync(state, reports, id);
        }
    }

    fn build_candidate(&mut self, state: &State, reports: &NodeReports, id: NodeId) -> Option<Candidate> {
        let node = state.node_records().get(&id)?;

        let cached = self.nodes.get(&id);
        let zone = match cached.filter(|cached| cached.registered == node.registered) {
            Some(cached) => cached.zone,
            None => {
                let count = self.zones.len();
                let zone = node.node.description.zone.clone();
                *self.zones.entry(zone).or_insert(count)
            }
        };
        let reserved_bytes = match cached.filter(|cached| cached.changed == node.changed) {
            Some(cached) => cached.reserved_bytes,
            None => reserved_on(state, node),
        };

        let load = reports.hearts.get(&id).map(|report| report.report.load);
        Some(Candidate {
            takes_instances: node.takes_instances(),
            registered: node.registered,
            zone,
            load: load.unwrap_or_default(),
            reserved_bytes,
            changed: node.changed,
            starting_count: state.starting_on(node),
            instance_count: node.instances.len(),
        })
    }
}

/// The memory that the instances of a node may use by their limits, in bytes. Finishing workers count too, because
/// they may keep running for an hour.
fn reserved_on(state: &State, node: &NodeRecord) -> u64 {
    node.instances
        .iter()
        .filter_map(|id| state.instances().get(id))
        .filter(|instance| instance.wants_process() || is_finishing_worker(state, instance))
        .filter_map(|instance| {
            let application = state.applications().get(&instance.application)?;
            let version = application.versions.get(&instance.version)?;
            version.instance_type(&instance.instance_type)?.limits.memory
        })
        .fold(0, u64::saturating_add)
}

impl SuitableNodes {
    fn set(&mut self, node: NodeId, zone: Zone, node_load: NodeLoad) {
        let order = self.zones.entry(zone).or_default();
        if let Some(before) = self.loads.insert(node, node_load) {
            order.remove(&(before, node));
        }
        order.insert((node_load, node));
    }

    /// Stores a load if it has decreased. That cannot wait, because a stored load must never be too large.
    fn lower_load(&mut self, node: NodeId, zone: Zone, node_load: NodeLoad) {
        if self.loads.get(&node).is_some_and(|stored| node_load < *stored) {
            self.set(node, zone, node_load);
        }
    }
}
