//! The state of a managed server during a restore. `dropped` reports databases that are missing.

pub mod dropped;

use common::id::{ApplicationId, ServiceName};
use common::instance::InstanceState;
use pacemaker_core::State;
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::orders::BackupOrder;

/// True between a crash of a managed server and its next start.
pub fn has_crashed(state: &State, server: ApplicationId) -> bool {
    state.applications().get(&server).is_some_and(|server| {
        state.instances_of_application(server).any(|instance| {
            instance.assigned && Some(instance.node) == server.data_node && instance.seen.state == InstanceState::Failed
        })
    })
}

/// True while the files of a service's managed server are being swapped.
pub fn is_swapping_server(state: &State, id: ApplicationId, service: &ServiceName) -> bool {
    state.server_of(id, service).into_iter().flat_map(Application::orders).any(BackupOrder::loads_backup)
}
