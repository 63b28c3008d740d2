//! Decides which routers tell load balancers to leave them out, because another router would serve visitors better.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{InstanceId, NodeId};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::routes::table::serving_instances;

use crate::routes::table::is_asleep;

/// The results of a router's attempts to connect to instances.
type Connections<'a> = &'a BTreeMap<InstanceId, bool>;

/// The routers that reach no instance of some type, although another router does.
///
/// A router is only left out in favor of one that has no such gap itself, so at least one router always stays.
pub fn cut_off_routers(state: &State, reports: &NodeReports) -> BTreeSet<NodeId> {
    if reports.probing_routers.is_empty() || !state.supports(Feature::BrokenLinks) {
        return BTreeSet::new();
    }

    let routers: BTreeMap<NodeId, Connections<'_>> = state
        .live_routers()
        .map(|router| router.node.id)
        .filter(|router| !state.is_draining(*router))
        .filter_map(|router| Some((router, reports.routers.get(&router)?)))
        .filter(|(_, report)| report.at >= reports.elected)
        .map(|(router, report)| (router, &report.report.reached))
        .collect();
    let reaches_any = |router: Connections<'_>, ids: &[InstanceId]| ids.iter().any(|id| router.get(id) == Some(&true));

    // A type that no router reaches is no reason to prefer one of them.
    let gaps: BTreeMap<NodeId, Vec<Vec<InstanceId>>> = routers
        .iter()
        .map(|(router, connections)| {
            let mut types = unreachable_types(state, connections);
            types.retain(|instances| routers.values().any(|other| reaches_any(other, instances)));
            (*router, types)
        })
        .collect();
    let witnesses: Vec<Connections<'_>> =
        gaps.iter().filter(|(_, types)| types.is_empty()).filter_map(|(node, _)| routers.get(node).copied()).collect();

    let is_confirmed = |instances: &Vec<InstanceId>| witnesses.iter().any(|witness| reaches_any(witness, instances));
    gaps.iter().filter(|(_, types)| types.iter().any(is_confirmed)).map(|(router, _)| *router).collect()
}

/// The instances of each current type of which a router reaches none.
fn unreachable_types(state: &State, connections: Connections<'_>) -> Vec<Vec<InstanceId>> {
    // Instances also fail to accept connections while they sleep, or are too slow.
    let is_cut_off = |instance: &&Instance| {
        connections.get(&instance.id) == Some(&false) && !is_asleep(state, instance) && !instance.is_overloaded()
    };

    let types: BTreeSet<Vec<InstanceId>> = connections
        .keys()
        .filter_map(|id| state.instances().get(id))
        .filter(is_cut_off)
        .filter_map(|instance| {
            let version = state.applications().get(&instance.application)?.current_version()?;
            let serving = serving_instances(state, version, version.instance_type(&instance.instance_type)?);
            serving.iter().all(is_cut_off).then(|| serving.iter().map(|instance| instance.id).collect())
        })
        .collect();
    types.into_iter().collect()
}
