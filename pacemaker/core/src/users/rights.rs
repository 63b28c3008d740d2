//! The rights of a user or a token.

use common::protocol::Feature;
use common::rights::UserRole;

use crate::records::users::{Grant, Scope};
use crate::state::State;

impl Grant {
    /// Everything.
    pub const ALL: Self = Self { role: UserRole::Admin, scope: Scope::Cluster };
}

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

impl State {
    /// True if the rights include the role for this scope.
    pub fn allows(&self, rights: &Rights, role: UserRole, scope: Scope) -> bool {
        // Roles for an application also apply to its previews.
        let original = match scope {
            Scope::Application(id) if self.supports(Feature::Previews) => {
                self.applications.get(&id).and_then(|application| self.preview_source(application))
            }
            Scope::Application(_) | Scope::Workspace(_) | Scope::Cluster => None,
        };

        let covers = |granted| {
            self.covers(granted, scope)
                || original.is_some_and(|original| self.covers(granted, Scope::Application(original.id)))
        };

        rights.all(|grants| grants.iter().any(|grant| grant.role >= role && covers(grant.scope)))
    }

    /// True while the scope of a role exists.
    pub(crate) fn has_scope(&self, scope: Scope) -> bool {
        match scope {
            Scope::Cluster => true,
            Scope::Workspace(id) => self.workspaces.contains_key(&id),
            Scope::Application(id) => self.applications.contains_key(&id),
        }
    }

    /// The roles of a user or a token, for the audit log.
    pub(super) fn describe_grants(&self, grants: &[Grant]) -> String {
        let descriptions: Vec<String> = grants
            .iter()
            .map(|grant| {
                let scope = self.describe_scope(grant.scope);
                format!("the role `{}`{scope}", grant.role)
            })
            .collect();

        if descriptions.is_empty() {
            return "no role".to_owned();
        }
        descriptions.join(" and ")
    }
}
