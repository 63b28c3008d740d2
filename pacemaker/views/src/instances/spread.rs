//! Plans on a model of the cluster, without changing anything: how to spread instances, and where they would go if a
//! node were lost (`loss`).
//!
//! The model knows how many instances and how much free memory each node has. It chooses nodes by the first criteria of
//! real placement (`candidates`): zone, instances of the type, then instances of all types.

pub mod loss;

use std::collections::BTreeMap;

use common::api::moves::InstanceMove;
use common::application::InstanceTypeSpec;
use common::assignment::Usage;
use common::id::{ApplicationId, InstanceId, InstanceTypeName, NodeId};
use pacemaker_core::State;
use pacemaker_core::instances::moving;
use pacemaker_core::lookups::suitable_nodes;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::instances::Instance;

/// The most moves in one plan. Each takes seconds, and the cluster has changed by the end of so many.
const MOVES_MAX: usize = 100;

/// An instance type of an application.
pub type TypeKey = (ApplicationId, InstanceTypeName);

/// The running instances of one type of a current version.
pub(crate) struct TypeGroup<'a> {
    pub(super) application: &'a Application,
    version: &'a Version,
    pub(super) spec: &'a InstanceTypeSpec,
    /// Each instance, with its node in the model.
    pub(super) placements: Vec<(&'a Instance, NodeId)>,
}

impl TypeGroup<'_> {
    fn key(&self) -> TypeKey {
        (self.application.id, self.spec.name.clone())
    }

    fn count_on(&self, node: NodeId) -> usize {
        self.placements.iter().filter(|(_, placed_on)| *placed_on == node).count()
    }

    /// The node that has all instances of the type, if there are several.
    pub(super) fn only_node(&self) -> Option<NodeId> {
        let (_, first) = self.placements.get(1)?;
        (self.count_on(*first) == self.placements.len()).then_some(*first)
    }
}

/// The nodes as they would be after the moves so far.
struct Model<'a> {
    state: &'a State,
    reports: &'a NodeReports,
    /// The number of instances on each node.
    totals: BTreeMap<NodeId, usize>,
    /// The smallest of these numbers before the first move.
    emptiest: usize,
    /// The memory that moves have added to each node, in bytes.
    added: BTreeMap<NodeId, u64>,
    moves: Vec<InstanceMove>,
}

/// The moves that spread each type over the nodes, and then even out the number of instances on the nodes.
pub fn rebalancing(state: &State, reports: &NodeReports) -> Vec<InstanceMove> {
    let mut groups = type_groups(state);
    let mut model = Model::of(state, reports, &groups);
    groups.retain(|group| may_move(state, group));

    for group in &mut groups {
        while model.try_move_instance(group, Goal::Spread) {}
    }

    // One move per type and round, so that large types do not do all the moving.
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for group in &mut groups {
            has_moved |= model.try_move_instance(group, Goal::Level);
        }
    }

    model.moves
}

/// The next move that spreads one type.
pub fn next_spreading_move(state: &State, key: &TypeKey, reports: &NodeReports) -> Option<InstanceMove> {
    let mut groups = type_groups(state);
    let mut model = Model::of(state, reports, &groups);
    let group = groups.iter_mut().find(|group| group.key() == *key)?;

    if may_move(state, group) && model.try_move_instance(group, Goal::Spread) { model.moves.pop() } else { None }
}

/// The types that have all their instances on one node, although another node could run some.
pub fn crowded_types(state: &State) -> Vec<TypeKey> {
    type_groups(state)
        .into_iter()
        .filter(|group| is_crowded(state, group) && may_move(state, group))
        .map(|group| group.key())
        .collect()
}

pub(super) fn is_crowded(state: &State, group: &TypeGroup<'_>) -> bool {
    group.only_node().is_some_and(|node| suitable_nodes::has_feasible_node(state, group.spec, &[node]))
}

fn may_move(state: &State, group: &TypeGroup<'_>) -> bool {
    !group.spec.exclusive
        && group.application.busy_with().is_none()
        && !group.placements.iter().any(|(instance, _)| instance.is_overloaded())
        && moving::is_steady(state, group.application, group.version, group.spec)
}

pub(super) fn type_groups(state: &State) -> Vec<TypeGroup<'_>> {
    let mut groups = Vec::new();
    for application in state.applications().values() {
        let Some(version) = application.current_version() else {
            continue;
        };
        groups.extend(version.types().map(|spec| {
            let placements = state
                .instances_of(version)
                .filter(|instance| instance.instance_type == spec.name && instance.wants_process())
                .map(|instance| (instance, instance.node))
                .collect();
            TypeGroup { application, version, spec, placements }
        }));
    }
    groups
}

/// How full a node is for a type. Each field outweighs all fields below it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NodeRank {
    /// The type's instances in the node's zone if the type spreads over zones, and otherwise zero.
    in_zone_if_spreading: usize,
    /// The type's instances on the node.
    on_node: usize,
    /// The type's instances in the node's zone.
    in_zone: usize,
    /// The instances of all types on the node.
    total: usize,
}

/// The instances of one type on each node and in each zone.
struct Tally<'a> {
    nodes: BTreeMap<NodeId, usize>,
    zones: BTreeMap<Option<&'a str>, usize>,
}

impl<'a> Tally<'a> {
    fn on_node(&self, node: NodeId) -> usize {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    fn in_zone(&self, zone: Option<&'a str>) -> usize {
        self.zones.get(&zone).copied().unwrap_or_default()
    }
}

fn count_by_key<K: Ord>(keys: impl Iterator<Item = K>) -> BTreeMap<K, usize> {
    let mut counts: BTreeMap<K, usize> = BTreeMap::new();
    for key in keys {
        let count = counts.entry(key).or_default();
        *count = count.saturating_add(1);
    }
    counts
}

fn usage<'a>(reports: &'a NodeReports, instance: &Instance) -> Option<&'a Usage> {
    reports.hearts.get(&instance.node)?.report.instances.iter().find(|report| report.id == instance.id)?.usage.as_ref()
}

/// True unless the heart reports that an instance has written no files that would be lost with it.
pub(super) fn may_have_files(reports: &NodeReports, instance: &Instance) -> bool {
    usage(reports, instance).is_none_or(|usage| !usage.unkept.is_empty())
}

/// The purpose of a move.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    /// No node has two instances of a type more than another.
    Spread,
    /// No node has two instances of all types more than another, if that does not undo the spread.
    Level,
}

impl<'a> Model<'a> {
    fn of(state: &'a State, reports: &'a NodeReports, groups: &[TypeGroup<'_>]) -> Self {
        let totals = count_by_key(groups.iter().flat_map(|group| &group.placements).map(|(_, node)| *node));
        let emptiest = state
            .node_records()
            .values()
            .filter(|node| node.takes_instances())
            .map(|node| totals.get(&node.node.id).copied().unwrap_or_default())
            .min()
            .unwrap_or_default();

        Self { state, reports, emptiest, totals, added: BTreeMap::new(), moves: Vec::new() }
    }

    /// Moves one instance if that serves the goal. Returns false if nothing was moved.
    fn try_move_instance(&mut self, group: &mut TypeGroup<'_>, goal: Goal) -> bool {
        if self.moves.len() >= MOVES_MAX {
            return false;
        }

        let tally = self.tally(group);
        let is_worthwhile = |node: NodeId| match goal {
            Goal::Spread => tally.on_node(node) > 1,
            Goal::Level => self.total(node) > self.emptiest.saturating_add(1),
        };
        let movable = group.placements.iter().filter(|(instance, node)| {
            instance.node == *node && is_worthwhile(*node) && !may_have_files(self.reports, instance)
        });
        let fullest = movable.max_by_key(|(_, node)| self.rank(group, &tally, *node));
        let Some((instance, from)) = fullest.copied() else {
            return false;
        };

        let helps = |to: NodeId| {
            let on_source = tally.on_node(from);
            let on_target = tally.on_node(to);
            let from_zone = self.zone(from);
            let to_zone = self.zone(to);
            let keeps_zones = from_zone == to_zone || tally.in_zone(from_zone) > tally.in_zone(to_zone);
            match goal {
                Goal::Spread => {
                    let zones_allow_move = keeps_zones || !group.spec.placement.spread_zones;
                    on_source > on_target.saturating_add(1) && zones_allow_move
                }
                Goal::Level => {
                    on_source > on_target && keeps_zones && self.total(from) > self.total(to).saturating_add(1)
                }
            }
        };

        let package_size = group.version.package.as_ref().map_or(0, |package| package.size);
        let memory = self.memory_of(group, instance);
        let fits = |to: NodeId| {
            let heart = self.reports.hearts.get(&to);
            heart.is_some_and(|heart| heart.report.load.has_space_for(package_size, 1))
                && self.memory_shortfall(to, memory) == 0
                && !self.reports.avoided.contains_key(&to)
        };

        let Some(to) = self.best_node(group, |to| helps(to) && fits(to)) else {
            return false;
        };
        self.record(group, instance.id, to);
        true
    }

    /// The best of the nodes that can run a type and meet a condition.
    fn best_node(&self, group: &TypeGroup<'_>, condition: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let tally = self.tally(group);
        suitable_nodes::feasible_nodes(self.state, group.spec)
            .map(|node| node.node.id)
            .filter(|node| condition(*node))
            .min_by_key(|node| self.rank(group, &tally, *node))
    }

    /// The order of nodes for a type, the emptiest first.
    fn rank(&self, group: &TypeGroup<'_>, tally: &Tally<'a>, node: NodeId) -> NodeRank {
        let in_zone = tally.in_zone(self.zone(node));
        let in_zone_if_spreading = if group.spec.placement.spread_zones { in_zone } else { 0 };
        NodeRank { in_zone_if_spreading, on_node: tally.on_node(node), in_zone, total: self.total(node) }
    }

    fn tally(&self, group: &TypeGroup<'_>) -> Tally<'a> {
        let nodes = || group.placements.iter().map(|(_, node)| *node);
        Tally { nodes: count_by_key(nodes()), zones: count_by_key(nodes().map(|node| self.zone(node))) }
    }

    /// Moves an instance in the model, and adds the move to the plan.
    fn record(&mut self, group: &mut TypeGroup<'_>, id: InstanceId, to: NodeId) {
        let Some((instance, node)) = group.placements.iter_mut().find(|(instance, _)| instance.id == id) else {
            return;
        };
        let instance = *instance;
        let from = std::mem::replace(node, to);

        self.totals.insert(from, self.total(from).saturating_sub(1));
        self.totals.insert(to, self.total(to).saturating_add(1));
        let memory = self.memory_of(group, instance);
        let added = self.added.entry(to).or_default();
        *added = added.saturating_add(memory);

        if let Some(workspace) = self.state.workspace_records().get(&group.application.workspace) {
            self.moves.push(InstanceMove {
                workspace: workspace.stub.clone(),
                application: group.application.id,
                name: group.application.name.clone(),
                instance_type: group.spec.name.clone(),
                instance: id,
                from,
                to,
            });
        }
    }

    fn total(&self, node: NodeId) -> usize {
        self.totals.get(&node).copied().unwrap_or_default()
    }

    fn zone(&self, node: NodeId) -> Option<&'a str> {
        self.state.node(node)?.description.zone.as_deref()
    }

    /// The memory that an instance uses, or else its limit.
    fn memory_of(&self, group: &TypeGroup<'_>, instance: &Instance) -> u64 {
        let used = usage(self.reports, instance).map(|usage| usage.memory).filter(|bytes| *bytes > 0);
        used.or(group.spec.limits.memory).unwrap_or_default()
    }

    /// The bytes that a node would lack if it got `extra`. Zero if it has not reported its memory.
    fn memory_shortfall(&self, node: NodeId, extra: u64) -> u64 {
        let load = self.reports.hearts.get(&node).map(|heart| heart.report.load).filter(|load| load.memory_total > 0);
        let added = self.added.get(&node).copied().unwrap_or_default();
        load.map_or(0, |load| added.saturating_add(extra).saturating_sub(load.memory_available))
    }
}
