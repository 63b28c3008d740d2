//! The workspace of a user's SSH sessions, and the databases to which they may forward a port.

use common::id::{ApplicationName, ServiceName, WorkspaceStub};
use common::rights::UserRole;
use common::workspace::DEFAULT_WORKSPACE;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::rights::{self, Rights};

/// The service that `ssh -L` names as `SERVICE.APP` or `SERVICE.APP.WORKSPACE`, among the services that a user may
/// open. If several workspaces have such a service, the short form means the default workspace.
pub fn forwarded_service<'a>(
    state: &'a State,
    host: &str,
    rights: &Rights,
) -> Option<(&'a WorkspaceStub, &'a ApplicationName, &'a ServiceName)> {
    let mut candidates = Vec::new();
    for application in state.applications().values() {
        let scope = Scope::Application(application.id);
        if !rights::allows(state, rights, UserRole::Developer, scope) {
            continue;
        }

        let stub = &state.workspace_records().get(&application.workspace)?.stub;
        for service in &application.services {
            let short = format!("{}.{}", service.name, application.name);
            let names = [format!("{short}.{stub}"), short];
            if names.iter().any(|name| name.eq_ignore_ascii_case(host)) {
                candidates.push((stub, &application.name, &service.name));
            }
        }
    }

    if candidates.len() > 1 {
        candidates.retain(|(stub, ..)| stub.as_str() == DEFAULT_WORKSPACE);
    }
    candidates.pop()
}

/// The workspace of a user's SSH sessions: the only workspace in which the user has a role, or else the default.
pub fn session_workspace(state: &State, rights: &Rights) -> Option<WorkspaceStub> {
    let mut granted = rights.grants.iter().map(|grant| scope_names(state, grant.scope).0);
    if let Some(first) = granted.next().flatten()
        && granted.all(|other| other.as_ref() == Some(&first))
    {
        return Some(first);
    }

    state
        .workspace_records()
        .values()
        .map(|workspace| &workspace.stub)
        .min_by_key(|stub| stub.as_str() != DEFAULT_WORKSPACE)
        .cloned()
}
