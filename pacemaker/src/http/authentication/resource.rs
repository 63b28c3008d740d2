//! Finds the scope that a request's path names, so that the caller's roles can be checked for that scope.

use common::id::WorkspaceStub;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::{job_scope, workspace_scope};
use pacemaker_core::records::users::Scope;
use pacemaker_views::users;

/// The resource that a request refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    /// The cluster as a whole.
    Cluster,
    /// Something that exists.
    Existing(Scope),
    /// Something that does not exist.
    Unknown,
}

/// Reads `path` by its endpoint's pattern, such as `/v1/jobs/{job}/log`.
pub(super) fn from_path(state: &State, route: &str, path: &str) -> Resource {
    for (name, value) in route.split('/').zip(path.split('/')) {
        let scope = match name {
            "{application}" => {
                value.parse().ok().filter(|id| state.applications().contains_key(id)).map(Scope::Application)
            }
            "{workspace}" => WorkspaceStub::parse(value).ok().and_then(|stub| workspace_scope(state, &stub)),
            "{job}" => value.parse().ok().and_then(|job| job_scope(state, job)),
            "{instance}" => value.parse().ok().and_then(|instance| users::instance_scope(state, instance)),
            "{run}" => value.parse().ok().and_then(|run| users::run_scope(state, run)),
            _ => continue,
        };
        return scope.map_or(Resource::Unknown, Resource::Existing);
    }

    Resource::Cluster
}
