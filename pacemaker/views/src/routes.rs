//! Routes as routers and users see them, and who may pass the login in front of an application.
//!
//! `table` is what routers get, and `waits` describes the routers that are behind. `addresses` builds URLs, `rules`
//! shows the rules for visitors, and `https` decides which hostnames redirect by default.

pub mod addresses;
pub mod balancer;
pub(crate) mod https;
pub mod primary_domains;
pub mod rules;
pub mod table;
pub(crate) mod waits;

use common::id::{ApplicationId, HostPattern, InstanceTypeName};
use common::rights::UserRole;
use common::routing_table::Route;
use pacemaker_core::State;
use pacemaker_core::lookups::previews::preview_source;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::users::Scope;
use pacemaker_core::routes::hostnames::{in_manifest, type_that_answers};
use pacemaker_core::users::holder::Holder;
use pacemaker_core::users::rights;

/// The domains that no instance type of a version answers, and the type that was chosen for each.
pub(crate) fn unserved_domains<'a>(
    application: &'a Application,
    version: &Version,
) -> impl Iterator<Item = (&'a HostPattern, &'a InstanceTypeName)> {
    application
        .domains
        .iter()
        .filter(move |(name, wanted)| type_that_answers(version, wanted).is_none() && !in_manifest(version, name))
}

/// The number to sign a new session with. None unless the application asks for a login at this hostname, and the
/// holder may see the application, or the application that it is a preview of. An installer needs a developer.
pub fn login_at(state: &State, id: ApplicationId, hostname: &str, holder: &Holder) -> Option<u64> {
    let application = state.applications().get(&id)?;
    let original = preview_source(state, application).map(|original| original.id);
    let role = if application.has_installer() { UserRole::Developer } else { UserRole::Viewer };
    let may_see = |id| rights::allows(state, &holder.rights, role, Scope::Application(id));
    let needs_login = |route: &Route| {
        route.rules.restrictions.guards.iter().any(|guard| guard.application == id && guard.login.is_some())
    };

    let may_enter =
        (may_see(id) || original.is_some_and(may_see)) && table::routes(state).lookup(hostname)?.any(&needs_login);
    may_enter.then_some(state.users().revocations)
}
