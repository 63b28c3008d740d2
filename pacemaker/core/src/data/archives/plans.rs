//! The goal for the archive of each service. `pacemaker_views::data::archives::plans` derives the next work from it.

use common::id::{ApplicationId, ServiceName};
use common::manifest::service::POSTGRES;
use common::time::{Span, Timestamp};

use crate::data::backups::nightly;
use crate::lookups::managed_servers::{self, ServerState};
use crate::lookups::{losses, previews, service_kinds};
use crate::replay::ReplayRule;
use crate::state::State;

/// The age of a server at which its archive begins. A younger server is usually busy with migrations or an import.
const FIRST_BASE_AFTER: Span = Span::seconds(5 * 60);

/// The goal for the log of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveGoal {
    /// Archive it.
    Archive,
    /// Let the server delete it, because backups are turned off.
    Release,
    /// Delete what was archived, because the server belongs to a preview.
    Discard,
    /// Nothing for now: the server is new, or is not running with its data.
    Wait,
}

/// True for a service that has a managed PostgreSQL server. Always false until all pacemakers support archives.
pub fn is_managed_postgres(state: &State, application: ApplicationId, service: &ServiceName) -> bool {
    let Some(owner) = state.applications.get(&application) else {
        return false;
    };
    let kind = owner
        .services
        .iter()
        .find(|spec| spec.name == *service)
        .and_then(|spec| service_kinds::kind_of(state, application, spec));

    state.follows(ReplayRule::Archives)
        && state.server_of(application, service).is_some()
        && kind.is_some_and(|kind| kind.as_str() == POSTGRES)
}

/// The goal for the log of a service; none if it has no archive.
pub fn archive_goal(
    state: &State,
    application: ApplicationId,
    service: &ServiceName,
    now: Timestamp,
) -> Option<ArchiveGoal> {
    if !is_managed_postgres(state, application, service) {
        return None;
    }
    let owner = state.applications.get(&application)?;
    let server = state.server_of(application, service)?;
    let backups = owner.backups.get(service);
    let has_archive = backups.is_some_and(|backups| !backups.archive.chains.is_empty());
    if has_archive && previews::is_disposable(state, owner) {
        return Some(ArchiveGoal::Discard);
    }

    let is_settled = server.versions.values().any(|version| now.since(version.created) >= FIRST_BASE_AFTER)
        || backups.is_some_and(|backups| backups.plan.is_some() || !backups.archive.is_blank());
    let is_running = matches!(managed_servers::server_state(state, application, service), ServerState::Running { .. })
        && server.data_node.is_some_and(|node| !state.is_silent(node))
        && !owner.is_held && !server.is_held
        // The empty server that replaces a lost one must not displace the archive.
        && losses::loss_of(state, owner, service).is_none();

    Some(if !is_running || !is_settled {
        ArchiveGoal::Wait
    } else if nightly::schedule_of(state, owner, service).is_some() {
        ArchiveGoal::Archive
    } else {
        ArchiveGoal::Release
    })
}
