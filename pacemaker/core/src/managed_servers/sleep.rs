//! Renews the assignments of the servers that sleep with their application.

use common::id::{ApplicationId, NodeId};
use common::protocol::Feature;

use crate::lookups::previews;
use crate::transition::Transition;

/// Renews the assignments of an application's servers after it or one of them has changed. They say whether each server
/// may fall asleep, which depends on the application's instances, its jobs and its archives.
pub(crate) fn renew_sleeping_servers(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    let Some(owner) = state.applications.get(&state.owner_or_self(id)) else {
        return;
    };
    if owner.servers.is_empty() || !state.supports(Feature::SleepingDatabases) {
        return;
    }
    // Earlier releases count, so that a server also learns that `sleep` was turned off.
    let has_sleep = owner.versions.values().flat_map(|version| version.types()).any(|spec| spec.sleep.is_some());
    if !has_sleep || previews::is_disposable(state, owner) {
        return;
    }

    let versions = owner.servers.values().flat_map(|server| state.versions_of(*server));
    let nodes: Vec<NodeId> =
        versions.flat_map(|version| state.instances_of(version)).map(|server| server.node).collect();
    let index = change.index();
    for node in nodes {
        if let Some(node) = change.node(node) {
            node.assignment_generation = index;
        }
    }
}
