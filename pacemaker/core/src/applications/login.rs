//! The login in front of applications: who may enter, where, and when sessions end.

use common::id::ApplicationId;
use common::protocol::Feature;
use common::rights::UserRole;
use common::routing_table::Route;
use common::workspace::PREVIEW_OF;

use crate::records::applications::Application;
use crate::records::users::Scope;
use crate::state::State;
use crate::transition::Transition;
use crate::users::{Grantee, Holder};

/// The revocations that a session survives. Their users are named in every route with a login.
const REVOKED_USERS_MAX: usize = 32;

impl State {
    /// The number to sign a new session with. None unless the application asks for a login at this hostname, and the
    /// holder may see the application, or the application that it is a preview of.
    pub fn login_at(&self, id: ApplicationId, hostname: &str, holder: &Holder) -> Option<u64> {
        let original = self.preview_source(self.applications.get(&id)?).map(|original| original.id);
        let may_see = |id| self.allows(&holder.rights, UserRole::Viewer, Scope::Application(id));
        let needs_login = |route: &Route| {
            route.rules.restrictions.guards.iter().any(|guard| guard.application == id && guard.login.is_some())
        };

        let may_enter =
            (may_see(id) || original.is_some_and(may_see)) && self.routes().lookup(hostname)?.any(&needs_login);
        may_enter.then_some(self.people.revocations)
    }

    /// Gives a new preview, or an application that is published from an `original`, the access rules of its source.
    pub(super) fn inherit_access(&self, application: &mut Application, original: Option<ApplicationId>) {
        if application.current.is_some() || application.followed.is_some() || application.rules.access.is_private() {
            return;
        }

        let previewed = self.preview_source(application);
        if let Some(original) = original.and_then(|id| self.applications.get(&id)).or(previewed) {
            application.rules.access = original.rules.access.clone();
        }

        let repository = previewed.and_then(|previewed| previewed.repository.as_ref());
        application.rules.access.login |= repository.is_some_and(|repository| repository.has_private_previews);
    }

    /// The application that `application` is a preview of.
    pub fn preview_source(&self, application: &Application) -> Option<&Application> {
        let tag = self.workspaces.get(&application.workspace)?.tags.get(PREVIEW_OF)?;
        self.applications.get(&ApplicationId(tag.as_u64()?))
    }
}

impl Transition<'_> {
    /// Ends a user's sessions at applications. For a group, ends all sessions, because routers do not know its members.
    pub(crate) fn end_application_sessions(&mut self, grantee: &Grantee) {
        if !self.state.supports(Feature::Rules) {
            return;
        }

        self.state.people.revocations = self.state.people.revocations.saturating_add(1);
        let is_supported = self.state.supports(Feature::RevokedVisitors);
        let revoked = &mut self.state.people.revoked_users;
        match grantee {
            Grantee::Person(name) if is_supported => revoked.push(name.to_string()),
            Grantee::Person(_) | Grantee::Group(_) => revoked.clear(),
        }
        revoked.drain(..revoked.len().saturating_sub(REVOKED_USERS_MAX));

        // Marks the applications with rules as changed, so that their routes are updated.
        let with_rules: Vec<ApplicationId> = self
            .state
            .table
            .iter()
            .filter(|(_, routes)| routes.values().any(Route::has_rules))
            .map(|(id, _)| *id)
            .collect();
        for id in with_rules {
            self.touch_application(id);
        }
    }
}
