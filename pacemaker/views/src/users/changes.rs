//! Reads the audit log: the last changes that users and programs have requested.

use common::api::changes::{ChangeFilter, ChangeView};
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::records::users::{Change, Scope};

/// The role that is required to see the change.
fn role_to_see(change: &Change) -> UserRole {
    if change.is_private { UserRole::Admin } else { UserRole::Viewer }
}

/// Changes for which `is_visible` returns true, newest first.
pub fn changes(
    state: &State,
    filter: ChangeFilter,
    limit: usize,
    is_visible: impl Fn(&State, UserRole, Scope) -> bool,
) -> Vec<ChangeView> {
    let scope = filter.application.map(Scope::Application);

    state
        .audit_log()
        .iter()
        .rev()
        .filter(|change| {
            filter.before.is_none_or(|before| change.index < before)
                && scope.is_none_or(|scope| change.place == scope)
                && is_visible(state, role_to_see(change), change.place)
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
