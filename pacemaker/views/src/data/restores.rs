//! The state of a managed server during a restore, and the migrations that restored data may lack.
//!
//! `dropped` reports databases that are missing.

pub mod dropped;

use common::id::{ApplicationId, ServiceName};
use common::instance::InstanceState;
use common::time::Timestamp;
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

/// When the release commands of the current code first ran. A setting runs them again, but they then change nothing.
pub fn migration_time(application: &Application) -> Option<Timestamp> {
    let current = application.current_version()?;
    current.spec.release.as_ref()?;

    // Releases from before protocol version 7 have only the time of their deployment.
    let same_code = application.versions.values().filter(|version| version.original() == current.original());
    same_code.map(|version| version.migrated_at.unwrap_or(version.created)).min()
}
