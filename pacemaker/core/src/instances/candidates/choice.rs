//! Chooses among the cached candidates, by the rules that the parent module lists.

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::id::{Generation, NodeId};

use super::{Candidate, Candidates, NodeLoad, PlacementRequest, Request, SuitableNodes, Zone};
use crate::node_reports::Sightings;
use crate::nodes::suits;
use crate::state::State;

/// Kinds of requests to remember: more than the combinations of runtimes, tags and zones that are in use at a time.
const REQUESTS_MAX: usize = 64;

impl Candidates {
    /// Chooses the best node for each requested instance, one after another. Returns fewer if no other node is
    /// suitable.
    pub(crate) fn choose(
        &mut self,
        state: &State,
        sightings: &Sightings,
        order: &PlacementRequest<'_>,
    ) -> Vec<NodeId> {
        if self.nodes.is_empty() {
            for id in state.nodes.keys() {
                if let Some(candidate) = self.candidate(state, sightings, *id) {
                    self.nodes.insert(*id, candidate);
                }
            }
        }
        let request = request(order.spec);
        let mut suited = match self.suited.remove(&request) {
            Some(suited) => suited,
            None => self.suited_for(state, order.spec),
        };
        let mut chosen = self.choose_among(&mut suited, order);
        if chosen.len() < order.count && order.package_bytes.is_some() {
            // If no node has room, choose one anyway: it reports what it lacks, while waiting would explain nothing.
            let rest = PlacementRequest {
                present: order.present.iter().chain(&chosen).copied().collect(),
                package_bytes: None,
                count: order.count.saturating_sub(chosen.len()),
                ..*order
            };
            chosen.extend(self.choose_among(&mut suited, &rest));
        }
        if self.suited.len() >= REQUESTS_MAX {
            self.suited.clear();
        }
        self.suited.insert(request, suited);
        self.chosen.extend(chosen.iter().copied());
        chosen
    }

    fn suited_for(&self, state: &State, spec: &InstanceTypeSpec) -> SuitableNodes {
        let mut suited = SuitableNodes::default();
        for (id, candidate) in &self.nodes {
            let node = state.nodes.get(id);
            if candidate.takes_instances
                && node.is_some_and(|node| suits(&node.node.description, spec))
            {
                suited.set(*id, candidate.zone, candidate.burden());
            }
        }
        suited
    }

    /// Keeps the best node of each zone in order. A choice changes only those of its own zone.
    fn choose_among(
        &mut self,
        suited: &mut SuitableNodes,
        order: &PlacementRequest<'_>,
    ) -> Vec<NodeId> {
        let mut counts = Counts::default();
        for node in &order.present {
            if let Some(candidate) = self.nodes.get(node) {
                counts.add(*node, candidate.zone);
            }
        }
        let is_by_zone = order.spec.placement.spread_zones;
        let zones: Vec<Zone> = suited.zones.keys().copied().collect();
        let mut best: BTreeSet<(Score, Zone)> = BTreeSet::new();
        for zone in zones {
            let found = suited.best(
                &self.nodes,
                zone,
                Distribution {
                    counts: &counts,
                    fewest: 0,
                },
                order,
            );
            best.extend(found.map(|found| (counts.score(found, zone, is_by_zone), zone)));
        }
        let mut chosen = Vec::with_capacity(order.count);
        while chosen.len() < order.count
            && let Some((score, zone)) = best.pop_first()
        {
            let node = score.node;
            chosen.push(node);
            // No node of the zone had fewer instances, and none ever will.
            let fewest = counts.on(node);
            counts.add(node, zone);
            if let Some(candidate) = self.nodes.get_mut(&node) {
                candidate.starting = candidate.starting.saturating_add(1);
                candidate.instances = candidate.instances.saturating_add(1);
                let promised = order.spec.limits.memory.unwrap_or_default();
                candidate.promised = candidate.promised.saturating_add(promised);
                // Planned instances are counted again once the plan has been applied.
                candidate.changed = Generation(0);
            }
            let found = suited.best(
                &self.nodes,
                zone,
                Distribution {
                    counts: &counts,
                    fewest,
                },
                order,
            );
            best.extend(found.map(|found| (counts.score(found, zone, is_by_zone), zone)));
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

impl SuitableNodes {
    /// The best node of a zone: the one with the fewest instances of the type, then the least burdened. No node has
    /// fewer than `fewest`, so the first one with that number is the best.
    fn best(
        &mut self,
        nodes: &BTreeMap<NodeId, Candidate>,
        zone: Zone,
        Distribution { counts, fewest }: Distribution<'_>,
        order: &PlacementRequest<'_>,
    ) -> Option<(usize, NodeLoad, NodeId)> {
        loop {
            let mut best: Option<(usize, NodeLoad, NodeId)> = None;
            let mut outdated = None;
            for (known, node) in self.zones.get(&zone)? {
                let found = nodes.get(node)?;
                let burden = found.burden();
                if burden != *known {
                    outdated = Some((*node, burden));
                    break;
                }
                let has_room = |bytes| found.has_room(bytes);
                if order.worn.contains(node) || !order.package_bytes.is_none_or(has_room) {
                    continue;
                }
                let candidate = (counts.on(*node), burden, *node);
                let is_best = candidate.0 <= fewest;
                best = Some(best.map_or(candidate, |best| best.min(candidate)));
                if is_best {
                    break;
                }
            }
            match outdated {
                Some((node, burden)) => self.set(node, zone, burden),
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

    fn on(&self, node: NodeId) -> usize {
        self.nodes.get(&node).copied().unwrap_or_default()
    }

    fn score(
        &self,
        (on_node, burden, node): (usize, NodeLoad, NodeId),
        zone: Zone,
        is_by_zone: bool,
    ) -> Score {
        let in_zone = self.zones.get(&zone).copied().unwrap_or_default();
        Score {
            in_zone_first: if is_by_zone { in_zone } else { 0 },
            on_node,
            in_zone,
            burden,
            node,
        }
    }
}

/// The score of a node for one more instance of a type. The smallest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Score {
    in_zone_first: usize,
    on_node: usize,
    in_zone: usize,
    burden: NodeLoad,
    node: NodeId,
}

fn request(spec: &InstanceTypeSpec) -> Request {
    let tags = if spec.placement.tags.is_empty() {
        String::new()
    } else {
        serde_json::to_string(&spec.placement.tags).unwrap_or_default()
    };
    (
        spec.runtime.plugin.to_string(),
        spec.runtime.version.clone(),
        tags,
        spec.placement.zone.clone(),
        spec.placement.node.clone(),
    )
}
