//! The audit log: the last changes that users and programs have requested.

use common::api::changes::{ChangeFilter, ChangeView};
use common::id::{ApplicationId, WorkspaceId};
use common::rights::UserRole;

use crate::records::users::{Change, Scope};
use crate::state::State;

impl Change {
    /// The role that is required to see the change.
    fn role(&self) -> UserRole {
        if self.is_private { UserRole::Admin } else { UserRole::Viewer }
    }
}

impl State {
    /// True if a deleted application was in a workspace, as far as that is remembered.
    pub(crate) fn was_in(&self, application: ApplicationId, workspace: WorkspaceId) -> bool {
        let last = self.changes.iter().rev().find(|change| change.place == Scope::Application(application));
        last.is_some_and(|change| change.within == Some(workspace))
    }

    /// Changes for which `is_visible` returns true, newest first.
    pub fn changes(
        &self,
        filter: ChangeFilter,
        limit: usize,
        is_visible: impl Fn(&Self, UserRole, Scope) -> bool,
    ) -> Vec<ChangeView> {
        let scope = filter.application.map(Scope::Application);

        self.changes
            .iter()
            .rev()
            .filter(|change| {
                filter.before.is_none_or(|before| change.index < before)
                    && scope.is_none_or(|scope| change.place == scope)
                    && is_visible(self, change.role(), change.place)
            })
            .take(limit)
            .map(|change| ChangeView {
                id: change.index,
                at: change.at,
                by: change.author.name.clone(),
                address: change.author.address,
                workspace: change.workspace.clone(),
                application: change.application.clone(),
                text: change.text.clone(),
            })
            .collect()
    }
}
