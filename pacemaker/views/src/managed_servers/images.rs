//! Managed servers that run from an image, as MongoDB does.
//!
//! Nodes have none of their programs, so their data is treated as files. The orders and backups belong to the service,
//! but the client copies the server's volume, as for any image, and the server stops while a restore swaps the files.

use common::id::{ApplicationId, InstanceId, ServiceName};
use common::instance::InstanceState;
use pacemaker_core::State;
use pacemaker_core::command::{Rejection, RejectionCode};
use pacemaker_core::lookups::managed_servers::{self, ServerState};
use pacemaker_core::lookups::service_kinds;

/// The server and the instance beside which the shell of a service runs. None unless the server runs from an image.
///
/// # Errors
/// If that server is not running.
pub fn shell_instance(
    state: &State,
    id: ApplicationId,
    service: &ServiceName,
) -> Result<Option<(ApplicationId, InstanceId)>, Rejection> {
    let Some(server) = service_kinds::image_server(state, id, service) else {
        return Ok(None);
    };

    let running = server
        .versions
        .values()
        .flat_map(|version| state.instances_of(version))
        .find(|instance| instance.seen.state == InstanceState::Running);
    let reason = match (managed_servers::server_state(state, id, service), running) {
        (ServerState::Waiting(reason) | ServerState::Failed(reason), _) => reason,
        (_, Some(instance)) => return Ok(Some((server.id, instance.id))),
        (_, None) => "its server is not running".to_owned(),
    };

    let reason = format!("the shell of `{service}` is unavailable: {reason}");
    Err(RejectionCode::VersionState.with(reason))
}
