//! Chooses among the cached candidates, by the rules that the parent module lists.

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::id::{Generation, NodeId};
use pacemaker_core::State;
use pacemaker_core::lookups::suitable_nodes::suits;
use pacemaker_core::node_reports::NodeReports;

use crate::instances::candidates::{Candidate, Candidates, NodeLoad, PlacementRequest, SuitableNodes, Zone};
use crate::nodes::offers::Requirements;

/// Kinds of requests to remember: more than the combinations of runtimes, tags and zones that are in use at a time.
const REQUESTS_MAX: usize = 64;

impl Candidates {
    /// Chooses the best node for each requested instance, one after another. Returns fewer if no other node is
    /// suitable.
    pub(crate) fn choose(
        &mut self,
        state: &State,
        reports: &NodeReports,
        placement: &PlacementRequest<'_>,
    ) -> Vec<NodeId> {
        if self.nodes.is_empty() {
            for id in state.node_records().keys() {
                if let Some(candidate) = self.build_candidate(state, reports, *id) {
                    self.nodes.insert(*id, candidate);
                }
            }
        }

        let requirements = Requirements::of(placement.spec);
        let mut suitable = match self.suitable.remove(&requirements) {
            Some(suitable) => suitable,
            None => self.suitable_nodes(state, placement.spec),
        };

        let mut chosen = self.choose_among(&mut suitable, placement);
        if chosen.len() < placement.count && placement.package_bytes.is_some() {
            // If no node has room, choose a node anyway: it will report what it lacks, while waiting would explain
            // nothing.
            let rest = PlacementRequest {
                occupied: placement.occupied.iter().chain(&chosen).copied().collect(),
                package_bytes: None,
                count: placement.count.saturating_sub(chosen.len()),
                ..*placement
            };
            chosen.extend(self.choose_among(&mut suitable, &rest));
        }

        if self.suitable.len() >= REQUESTS_MAX {
            self.suitable.clear();
        }
        self.suitable.insert(requirements, suitable);
        self.chosen.extend(chosen.iter().copied());

        chosen
    }

    fn suitable_nodes(&self, state: &State, spec: &InstanceTypeSpec) -> SuitableNodes {
        let mut suitable = SuitableNodes::default();
        for (id, candidate) in &self.nodes {
            let node = state.node_records().get(id);
            if candidate.takes_instances && node.is_some_and(|node| suits(&node.node.description, spec)) {
                suitable.set(*id, candidate.zone, candidate.node_load());
            }
        }
        suitable
    }

    /// Keeps the best node of each zone in order. After a choice, only the chosen node's zone is ranked again.
    fn choose_among(&mut self, suitable: &mut SuitableNodes, placement: &PlacementRequest<'_>) -> Vec<NodeId> {
        let mut counts = Counts::default();
        for node in &placement.occupied {
            if let Some(candidate) = self.nodes.get(node) {
                counts.add(*node, candidate.zone);
            }
        }

        let is_by_zone = placement.spec.placement.spread_zones;
        let zones: Vec<Zone> = suitable.zones.keys().copied().collect();
        let mut best: BTreeSet<(Score, Zone)> = BTreeSet::new();
        for zone in zones {
            let zone_best =
                suitable.best_node_in_zone(&self.nodes, zone, Distribution { counts: &counts, fewest: 0 }, placement);
            best.extend(zone_best.map(|rank| (counts.score(rank, zone, is_by_zone), zone)));
        }

        let mut chosen = Vec::with_capacity(placement.count);
        while chosen.len() < placement.count
            && let Some((score, zone)) = best.pop_first()
        {
            let node = score.node;
            chosen.push(node);
            // No node of the zone had fewer instances, and none ever will.
            let fewest = counts.count_on(node);

            counts.add(node, zone);
            if let Some(candidate) = self.nodes.get_mut(&node) {
                candidate.starting_count = candidate.starting_count.saturating_add(1);
                candidate.instance_count = candidate.instance_count.saturating_add(1);
                let reserved_bytes = placement.spec.limits.memory.unwrap_or_default();
                candidate.reserved_bytes = candidate.reserved_bytes.saturating_add(reserved_bytes);
                // Planned instances are counted again once the plan has been applied.
                candidate.changed = Generation(0);
            }

            let zone_best =
                suitable.best_node_in_zone(&self.nodes, zone, Distribution { counts: &counts, fewest }, placement);
            best.extend(zone_best.map(|rank| (counts.score(rank, zone, is_by_zone), zone)));
        }

        chosen
    }
}

/// The instances of a type so far, and the fewest that any node may have.
#[derive(Clone, Copy)]
struct Distribution<'a> {
    counts: &'a Counts,
    fewest: usize,
}

/// The rank of a node within its zone. The smallest wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RankInZone {
    /// The number of instances of the type on the node.
    on_node: usize,
    load: NodeLoad,
    node: NodeId,
}

impl SuitableNodes {
    /// The best node of a zone: the node with the fewest instances of the type, then the least loaded. No node has
    /// fewer than `fewest`, so the first node with that number is the best.
    fn best_node_in_zone(
        &mut self,
        nodes: &BTreeMap<NodeId, Candidate>,
        zone: Zone,
        Distribution { counts, fewest }: Distribution<'_>,
        placement: &PlacementRequest<'_>,
    ) -> Option<RankInZone> {
        loop {
            let mut best: Option<RankInZone> = None;
            let mut outdated = None;
            for (stored_load, node) in self.zones.get(&zone)? {
                let candidate = nodes.get(node)?;
                let load = candidate.node_load();
                if load != *stored_load {
                    outdated = Some((*node, load));
                    break;
                }

                let lacks_space = placement.package_bytes.is_some_and(|bytes| !candidate.has_disk_space(bytes));
                if placement.failing.contains(node) || lacks_space {
                    continue;
                }

                let rank = RankInZone { on_node: counts.count_on(*node), load, node: *node };
                best = Some(best.map_or(rank, |best| best.min(rank)));
                if rank.on_node <= fewest {
                    break;
                }
            }

            match outdated {
                Some((node, load)) => self.set(node, zone, load),
                None => return best,
            }
        }
    }
}

/// The number of instances of the type on each node and in each zone.
#[derive(Debug, Default)]
struct Counts {
    nodes: BTreeMap<NodeId, usize>,
    zones: BTreeMap<Zone, usize>,
}

impl Counts {
    fn add(&mut self, node: NodeId, zone: Zone) {
        let on_node = self.nodes.entry(node).or_default();
        *on_node = on_node.saturating_add(1);
        let in_zone = self.zones.entry(zone).or_default();
        *in_zone = in_zone.saturating_add(1);
    }

    fn count_on(&self, node: NodeId) -> usize {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    fn score(&self, RankInZone { on_node, load, node }: RankInZone, zone: Zone, is_by_zone: bool) -> Score {
        let in_zone = self.zones.get(&zone).copied().unwrap_or_default();
        Score { in_zone_first: if is_by_zone { in_zone } else { 0 }, on_node, in_zone, load, node }
    }
}

/// The score of a node for one more instance of a type. The smallest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    /// Equal to `in_zone` if the manifest says `spread: zone`, and otherwise 0.
    in_zone_first: usize,
    on_node: usize,
    in_zone: usize,
    load: NodeLoad,
    node: NodeId,
}
