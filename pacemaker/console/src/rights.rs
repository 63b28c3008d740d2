//! The visitor's rights, so that pages offer only what the API would allow.

use common::api::sessions::{WHOAMI, WhoamiView};
use common::api::{ApplicationView, NoQuery};
use common::id::WorkspaceStub;
use common::rights::UserRole;
use common::workspace::Workspace;

use crate::api_calls::{PageResult, Visitor};

/// The roles of a user or token.
#[derive(Debug)]
pub(crate) struct Rights(WhoamiView);

impl Visitor {
    /// Asks the API for the visitor's rights.
    pub(crate) async fn rights(&self) -> PageResult<Rights> {
        self.get(&WHOAMI, (), &NoQuery {}).await.map(Rights)
    }
}

impl Rights {
    /// The user or token, with its roles.
    pub(crate) const fn identity(&self) -> &WhoamiView {
        &self.0
    }

    /// The name of the user or token.
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    /// The workspaces in which the visitor has this role.
    pub(crate) fn workspaces_with<'a>(&self, role: UserRole, workspaces: &'a [Workspace]) -> Vec<&'a Workspace> {
        workspaces.iter().filter(|workspace| self.in_workspace(role, &workspace.stub)).collect()
    }

    /// True if the visitor has at least `role` in any workspace.
    pub(crate) fn in_any_workspace(&self, role: UserRole) -> bool {
        self.0.roles.iter().any(|grant| grant.application.is_none() && grant.role >= role)
    }

    /// True if the visitor has at least `role` for the whole cluster.
    pub(crate) fn everywhere(&self, role: UserRole) -> bool {
        self.0.roles.iter().any(|grant| grant.workspace.is_none() && grant.application.is_none() && grant.role >= role)
    }

    /// True if the visitor has at least `role` in `workspace`.
    pub(crate) fn in_workspace(&self, role: UserRole, workspace: &WorkspaceStub) -> bool {
        self.everywhere(role)
            || self.0.roles.iter().any(|grant| {
                grant.workspace.as_ref() == Some(workspace) && grant.application.is_none() && grant.role >= role
            })
    }

    /// True if the visitor has at least `role` for the application.
    pub(crate) fn in_application(&self, role: UserRole, view: &ApplicationView) -> bool {
        self.in_scope(role, &view.workspace, Some(&view.name))
    }

    /// True if the visitor has at least `role` in a workspace, or for its application with this name.
    pub(crate) fn in_scope(&self, role: UserRole, workspace: &WorkspaceStub, application: Option<&str>) -> bool {
        self.in_workspace(role, workspace)
            || self.0.roles.iter().any(|grant| {
                grant.workspace.as_ref() == Some(workspace)
                    && grant.application.as_deref() == application
                    && grant.role >= role
            })
    }
}
