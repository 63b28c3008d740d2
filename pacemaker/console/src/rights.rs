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
    pub(crate) const fn who(&self) -> &WhoamiView {
        &self.0
    }

    /// The name of the user or token.
    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    /// The workspaces in which the visitor has this role.
    pub(crate) fn workspaces_with<'a>(&self, role: UserRole, workspaces: &'a [Workspace]) -> Vec<&'a Workspace> {
        let mine = workspaces.iter().filter(|one| self.in_workspace(role, &one.stub));
        mine.collect()
    }

    /// True with this role in at least one workspace.
    pub(crate) fn in_any_workspace(&self, role: UserRole) -> bool {
        let mut roles = self.0.roles.iter();
        roles.any(|one| one.application.is_none() && one.role >= role)
    }

    /// True with this role for the whole cluster.
    pub(crate) fn everywhere(&self, role: UserRole) -> bool {
        let mut roles = self.0.roles.iter();
        roles.any(|one| one.workspace.is_none() && one.application.is_none() && one.role >= role)
    }

    /// True with this role in a workspace.
    pub(crate) fn in_workspace(&self, role: UserRole, workspace: &WorkspaceStub) -> bool {
        let mut roles = self.0.roles.iter();
        self.everywhere(role)
            || roles
                .any(|one| one.workspace.as_ref() == Some(workspace) && one.application.is_none() && one.role >= role)
    }

    /// True with this role for an application.
    pub(crate) fn in_application(&self, role: UserRole, view: &ApplicationView) -> bool {
        let mut roles = self.0.roles.iter();
        self.in_workspace(role, &view.workspace)
            || roles.any(|one| {
                one.workspace.as_ref() == Some(&view.workspace)
                    && one.application.as_deref() == Some(view.name.as_str())
                    && one.role >= role
            })
    }
}
