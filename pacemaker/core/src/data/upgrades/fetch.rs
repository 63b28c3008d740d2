//! The steps with which an upgrade gives a managed server a toolchain.

use common::application::VersionSpec;
use common::application::image::Capability;
use common::id::ApplicationId;
use common::toolchain::tools::FIRST_COMPLETE_VERSION;

use crate::data::upgrades::back_up_first;
use crate::lookups::managed_servers::{self, ServerState};
use crate::lookups::suitable_nodes::{self, check_offered};
use crate::managed_servers::deploy_server;
use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode, stale};
use crate::records::services::ServiceReference;
use crate::records::upgrades::{MajorVersions, Upgrade, UpgradeStep};
use crate::state::State;
use crate::toolchains::servers;
use crate::transition::Transition;

/// A managed server, and the spec of its next release: with the toolchain of `major`, or else its present programs.
fn upgraded_spec<'a>(
    state: &'a State,
    serves: &ServiceReference,
    major: Option<u32>,
) -> Result<(&'a Application, VersionSpec), Rejection> {
    let owner = state.find_application(serves.application)?;
    let server = state.server_of(owner.id, &serves.service).ok_or_else(|| stale("the service is gone"))?;
    let Some(major) = major else {
        let current = server.current_version().ok_or_else(|| stale("the server has never run"))?;
        return Ok((server, (*current.spec).clone()));
    };

    let oldest = match (servers::live_toolchain(server), server.server_major) {
        (Some(_), Some(present)) => present,
        _ => FIRST_COMPLETE_VERSION,
    };
    if major < oldest {
        let reason = format!("`{}` can only get PostgreSQL {oldest} or later", serves.service);
        return Err(RejectionCode::Invalid.with(reason));
    }
    if !suitable_nodes::has_toolchains(state) {
        let reason = format!("no node can fetch PostgreSQL {major}: a node needs {}", Capability::Toolchains.needs());
        return Err(RejectionCode::NotOffered.with(reason));
    }

    // A database keeps the extensions of earlier releases, and the newest may name one that the server still lacks.
    let extensions: Vec<String> = owner
        .versions
        .values()
        .flat_map(|version| &version.spec.services)
        .chain(&owner.services)
        .filter(|service| service.name == serves.service)
        .flat_map(|service| service.extensions.clone())
        .collect();
    let spec = servers::spec_with(server, &extensions, major)?;
    check_offered(state, &spec)?;
    Ok((server, spec))
}

/// Begins with a backup. A server whose programs are gone cannot make one, so it fetches them immediately.
pub(super) fn prepare_fetch(
    change: &mut Transition<'_>,
    serves: &ServiceReference,
    major: u32,
    upgrade: &mut Upgrade,
) -> Result<(), Rejection> {
    let (server, _) = upgraded_spec(change.state, serves, Some(major))?;
    let has_failure = |version| change.state.instances_of(version).any(|instance| instance.seen.failure.is_some());
    let cannot_start = server.versions.values().any(has_failure);

    match managed_servers::server_state(change.state, serves.application, &serves.service) {
        ServerState::Waiting(_) | ServerState::Failed(_) if cannot_start => fetch(change, serves, upgrade),
        ServerState::Waiting(reason) | ServerState::Failed(reason) => {
            Err(RejectionCode::Busy.with(format!("could not make a backup first: {reason}")))
        }
        ServerState::Running { .. } | ServerState::Absent => {
            back_up_first(change, serves, upgrade).map_err(|reason| RejectionCode::Busy.with(reason))
        }
    }
}

/// Deploys the release with the toolchain. A server without a standby starts again, and uses the toolchain if the
/// major version is that of its data.
pub(crate) fn fetch(
    change: &mut Transition<'_>,
    serves: &ServiceReference,
    upgrade: &mut Upgrade,
) -> Result<(), Rejection> {
    let (server, spec) = upgraded_spec(change.state, serves, upgrade.fetches)?;
    deploy_server(change, server.clone(), spec)?;
    upgrade.step = UpgradeStep::Fetch;
    Ok(())
}

/// Records the major version of the live data, and returns the next step.
pub(super) fn after_check(change: &mut Transition<'_>, server: ApplicationId, versions: MajorVersions) -> UpgradeStep {
    if let Some(server) = change.application(server) {
        server.server_major = Some(versions.from);
    }
    if versions.from == versions.to { UpgradeStep::Start } else { UpgradeStep::Switch }
}
