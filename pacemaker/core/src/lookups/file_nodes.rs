//! Chooses the nodes that can take an application's files, and so must be able to run the whole application.

use common::application::VersionSpec;
use common::id::{ApplicationId, NodeId};

use crate::lookups::suitable_nodes::suits;
use crate::records::applications::Application;
use crate::records::nodes::NodeRecord;
use crate::state::State;

/// The best node for an application's files, wherever they are now.
pub(crate) fn new_node_for(state: &State, application: &Application) -> Option<NodeId> {
    let mut version = application.versions.values().rfind(|version| version.directories().next().is_some())?.clone();
    version.pin_to_data_node(None);
    node_for_files(state, &version.spec)
}

/// Returns the node that can run every type of a version and has the fewest instances.
pub(crate) fn node_for_files(state: &State, spec: &VersionSpec) -> Option<NodeId> {
    state
        .nodes
        .values()
        .filter(|node| can_run(node, spec))
        .min_by_key(|node| (node.instances.len(), node.node.id))
        .map(|node| node.node.id)
}

/// True if a node can run every type of a version.
pub(crate) fn can_run(node: &NodeRecord, spec: &VersionSpec) -> bool {
    node.takes_instances()
        && spec.instance_types.iter().all(|instance_type| suits(&node.node.description, instance_type))
}

/// True if this node could run an application whose files are on another node.
pub(crate) fn can_take_files(state: &State, owner: &Application, node: NodeId) -> bool {
    let Some((node, version)) = state.nodes.get(&node).zip(owner.current_version()) else {
        return false;
    };

    node.takes_instances()
        && version.types().all(|spec| {
            let mut spec = spec.clone();
            spec.placement.node = None;
            suits(&node.node.description, &spec)
        })
}

/// The other nodes that can get the files of an application, best first: the node of its standby, then the nodes
/// with the fewest instances. If a standby is wanted, being in another zone counts more than having few instances.
pub fn nodes_for_files(state: &State, id: ApplicationId) -> Vec<NodeId> {
    let Some(owner) = state.applications.get(&id) else {
        return Vec::new();
    };

    let record = &owner.file_standby;
    let mut nodes: Vec<_> = state
        .nodes
        .values()
        .filter(|node| {
            let id = node.node.id;
            Some(id) != owner.data_node && !record.former.contains_key(&id) && can_take_files(state, owner, id)
        })
        .collect();

    let primary = owner.data_node.and_then(|node| state.nodes.get(&node));
    let primary_zone = primary.map(|node| &node.node.description.zone);
    nodes.sort_by_key(|node| {
        let lacks_copy = record.complete.is_none_or(|(copy, _)| copy.node != node.node.id);
        let shares_zone = record.is_wanted && Some(&node.node.description.zone) == primary_zone;
        (lacks_copy, shares_zone, node.instances.len())
    });

    nodes.into_iter().map(|node| node.node.id).collect()
}
