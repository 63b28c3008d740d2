//! Decides the scope of a role whose request names none.

use common::protocol::Feature;
use common::rights::UserRole;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::scope_names;
use pacemaker_core::records::users::Scope;
use pacemaker_core::users::accounts::Grantee;

/// The scope in which a request without a scope sets `role`, or removes the role. None if the request has to name the
/// scope, because any choice could give more rights than were meant.
pub fn implied_scope(state: &State, grantee: &Grantee, role: Option<UserRole>) -> Option<Scope> {
    // Upgrade from format 7: until it is complete, `pm` asks for the whole cluster by naming no scope.
    if !state.supports(Feature::ExplicitScopes) {
        return Some(Scope::Cluster);
    }

    match (current_scopes(state, grantee).as_slice(), role) {
        ([only], _) => Some(*only),
        // A new administrator is meant to manage the cluster. If there is no role to remove, the command says so.
        ([], Some(UserRole::Admin) | None) => Some(Scope::Cluster),
        _ => None,
    }
}

/// The scopes of the grantee's own roles, without those that were deleted.
fn current_scopes(state: &State, grantee: &Grantee) -> Vec<Scope> {
    let users = state.users();
    let grants = match grantee {
        Grantee::Person(name) => users.persons.get(name).map(|user| &user.grants),
        Grantee::Group(name) => users.groups.get(name),
    };

    let exists = |scope: &Scope| *scope == Scope::Cluster || scope_names(state, *scope).0.is_some();
    grants.into_iter().flatten().map(|grant| grant.scope).filter(exists).collect()
}
