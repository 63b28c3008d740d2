//! Finds the applications that need a new release because a server has moved or a password has changed.

use std::collections::BTreeSet;

use common::application::ServiceSpec;
use common::assignment::ServiceCredentials;
use common::credentials::FORWARDED;
use common::id::{ApplicationId, Generation};
use common::secret::Hidden;
use pacemaker_core::State;
use pacemaker_core::lookups::managed_servers::{self, ServerState};
use pacemaker_core::lookups::service_kinds::{self, Source};
use pacemaker_core::lookups::{credentials, losses, services};
use pacemaker_core::services::attached;
use serde_json::Value;

/// The applications that have an outdated address or password of a service. Only the applications that have
/// changed since `since` are checked, and the applications that share services with them.
pub fn outdated_since(state: &State, since: Generation) -> BTreeSet<ApplicationId> {
    let next = Generation(since.0.saturating_add(1));
    // The server has changed, or the application that uses it is ready for a release.
    let mut affected: BTreeSet<ApplicationId> = state
        .changed_applications()
        .range((next, ApplicationId(0))..)
        .filter_map(|(_, id)| state.applications().get(id))
        .map(|application| application.serves.as_ref().map_or(application.id, |serves| serves.application))
        .collect();

    let borrowers: Vec<ApplicationId> =
        affected.iter().flat_map(|id| services::borrowers(state, *id)).map(|(borrower, _)| borrower.id).collect();
    affected.extend(borrowers);

    affected.retain(|id| is_outdated(state, *id));
    affected
}

/// True for an application whose current version has an outdated address or password.
pub fn is_outdated(state: &State, id: ApplicationId) -> bool {
    let Some(application) = state.applications().get(&id) else {
        return false;
    };
    // A release would only wait for the restore, and keep the application busy.
    if losses::is_missing_data(state, application) {
        return false;
    }
    let Some(version) = application.current_version() else {
        return false;
    };
    let Some(credentials) = &version.credentials else {
        return false;
    };

    application.needs_release
        || credentials::needs_failover(state, id, version)
        || version.spec.services.iter().any(|service| has_outdated_credentials(state, id, service, credentials))
}

/// True if a version's credentials for a service differ from those of its owner, or from its server's address.
fn has_outdated_credentials(
    state: &State,
    id: ApplicationId,
    service: &ServiceSpec,
    credentials: &ServiceCredentials,
) -> bool {
    let stored = credentials.get(service.name.as_str());

    match service_kinds::source_of(state, id, service) {
        Source::Borrowed(origin) => {
            let present = attached::owner_credentials(state, &origin).map(without_provider);
            present.is_some() && present != stored.map(without_provider)
        }
        Source::Own(_) => {
            let ServerState::Running { address, port } = managed_servers::server_state(state, id, &service.name) else {
                return false;
            };

            let fields = stored.map(|stored| stored.reveal().get(FORWARDED).unwrap_or_else(|| stored.reveal()));
            let field = |key: &str| fields.and_then(|fields| fields.get(key));
            field("hostname").and_then(Value::as_str) != Some(&address.to_string())
                || field("port").and_then(Value::as_u64) != Some(u64::from(port))
        }
        Source::Serverless | Source::Offered(_) | Source::Gone => false,
    }
}

/// Credentials without the name of their provider.
fn without_provider(credentials: &Hidden<Value>) -> Value {
    let mut credentials = credentials.reveal().clone();
    if let Some(credentials) = credentials.as_object_mut() {
        credentials.remove("provider");
    }
    credentials
}
