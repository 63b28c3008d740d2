//! Finds the application that a request names, and reports an unknown workspace or application.

use common::id::{ApplicationId, WorkspaceStub};
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::users::Scope;

use super::error::{ApiResult, Failure};

/// An application and its workspace.
pub(super) fn find_application(state: &State, id: ApplicationId) -> ApiResult<(&Application, WorkspaceStub)> {
    let application = state.applications().get(&id);
    let (workspace, _) = scope_names(state, Scope::Application(id));
    application.zip(workspace).ok_or_else(|| unknown_scope(None, Some(id)))
}

/// The failure for a workspace or an application that does not exist, or that the caller may not know of.
pub(crate) fn unknown_scope(workspace: Option<&WorkspaceStub>, application: Option<ApplicationId>) -> Failure {
    if let Some(stub) = workspace {
        let text = format!("There is no workspace `{stub}`; `pm workspace list` lists all.");
        return Failure::not_found("workspace_not_found", text);
    }
    let id = application.unwrap_or_default();
    let text = format!("There is no application {id}; `pm status` lists all.");
    Failure::not_found("application_not_found", text)
}
