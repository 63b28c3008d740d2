//! The rights of a user or a token.

use common::rights::UserRole;

use crate::lookups::previews::preview_source;
use crate::lookups::scopes::{self, describe_scope};
use crate::records::users::{Grant, Scope, User};
use crate::replay::ReplayRule;
use crate::state::State;

/// The name of the bearer of the cluster's first tokens.
pub const ADMINISTRATOR: &str = "administrator";

/// The rights of a holder: any of the grants is sufficient, but the user who created a token must have the right too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rights {
    /// Any of these is sufficient.
    pub grants: Vec<Grant>,
    /// The grants of the user who owns the token.
    pub within: Option<Vec<Grant>>,
}

impl Rights {
    /// The rights of one grant.
    pub fn of(grant: Grant) -> Self {
        Self { grants: vec![grant], within: None }
    }

    /// True if the rights include the role anywhere.
    pub fn has_in_any_scope(&self, role: UserRole) -> bool {
        self.all(|grants| grants.iter().any(|grant| grant.role >= role))
    }

    /// True if the rights allow the holder to see everything in the cluster.
    pub fn can_see_all(&self) -> bool {
        self.all(|grants| grants.iter().any(|grant| grant.scope == Scope::Cluster))
    }

    /// True if the rights still contain all grants of `before`, so that nothing has been removed since.
    pub fn includes(&self, before: &Self) -> bool {
        let has_all = |now: &[Grant], before: &[Grant]| before.iter().all(|grant| now.contains(grant));
        has_all(&self.grants, &before.grants)
            && has_all(self.within.as_deref().unwrap_or_default(), before.within.as_deref().unwrap_or_default())
    }

    /// True if a condition holds for the holder's grants, and also for those of the token's owner.
    fn all(&self, holds: impl Fn(&[Grant]) -> bool) -> bool {
        holds(&self.grants) && self.within.as_deref().is_none_or(holds)
    }
}

/// True if the rights include the role for this scope.
pub fn allows(state: &State, rights: &Rights, role: UserRole, scope: Scope) -> bool {
    // Roles for an application also apply to its previews.
    let original = match scope {
        Scope::Application(id) if state.follows(ReplayRule::Previews) => {
            state.applications.get(&id).and_then(|application| preview_source(state, application))
        }
        Scope::Application(_) | Scope::Workspace(_) | Scope::Cluster => None,
    };

    let covers = |granted| {
        scopes::covers(state, granted, scope)
            || original.is_some_and(|original| scopes::covers(state, granted, Scope::Application(original.id)))
    };

    rights.all(|grants| grants.iter().any(|grant| grant.role >= role && covers(grant.scope)))
}

/// The roles of a user or a token, for the audit log.
pub(super) fn describe_grants(state: &State, grants: &[Grant]) -> String {
    let descriptions: Vec<String> = grants
        .iter()
        .map(|grant| {
            let scope = describe_scope(state, grant.scope);
            format!("the role `{}`{scope}", grant.role)
        })
        .collect();

    if descriptions.is_empty() {
        return "no role".to_owned();
    }
    descriptions.join(" and ")
}

/// The roles of a user, including the roles of the user's groups.
pub fn grants_of(state: &State, user: &User) -> Vec<Grant> {
    let group_grants = user.groups.iter().filter_map(|group| state.people.groups.get(group)).flatten();
    let mut grants = Vec::new();
    for grant in user.grants.iter().chain(group_grants) {
        if !grants.contains(grant) {
            grants.push(*grant);
        }
    }
    grants
}
