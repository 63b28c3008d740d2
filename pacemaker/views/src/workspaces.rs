//! The registries of a workspace, and the resources that it uses now. `usage` has the monthly figures.

pub mod usage;

use common::api::registries::RegistryView;
use common::id::{WorkspaceId, WorkspaceStub};
use common::workspace::WorkspaceLimits;
use pacemaker_core::State;
use pacemaker_core::lookups::previews;
use pacemaker_core::records::settings::{Registry, Sealed};
use pacemaker_core::workspaces::quota;

/// What the applications of a workspace use.
pub fn used_in(state: &State, workspace: &WorkspaceStub) -> Option<WorkspaceLimits> {
    let used = quota::usage(state, state.workspace_by_stub(workspace)?.id, None);
    Some(WorkspaceLimits { instances: Some(used.instances), memory: Some(used.memory), services: Some(used.services) })
}

/// The registries of a workspace, each with its sealed access.
pub fn registries<'a>(state: &'a State, workspace: &WorkspaceStub) -> impl Iterator<Item = (RegistryView, &'a Sealed)> {
    let id = state.workspace_by_stub(workspace).map(|workspace| workspace.id);
    id.into_iter().flat_map(|id| registries_of(state, id)).map(|(host, registry)| {
        let view = RegistryView {
            registry: host.clone(),
            mirror: registry.mirror.clone(),
            username: registry.username.clone(),
        };
        (view, &registry.access)
    })
}

pub(crate) fn registries_of(state: &State, workspace: WorkspaceId) -> impl Iterator<Item = (&String, &Registry)> {
    state
        .registries()
        .get(&workspace)
        .or_else(|| state.registries().get(&previews::home_of(state, workspace)))
        .into_iter()
        .flatten()
}
