//! `pm service restart`: restarts a managed server.

use common::api::upgrades::RESTART_SERVER;
use serde_json::json;

use super::orders::{ApplicationService, ServiceRef, follow, wait_for_backup};
use super::{ServiceTarget, find};
use crate::connection::Connection;
use crate::error::CommandResult;

/// Restarts the server of a service, and waits until it responds again.
pub(super) async fn run(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let action = format!("restart a service of `{}`", target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let name = &service.name;
    let service_ref = ServiceRef::new(application.id, name);

    wait_for_backup(connection, service_ref, &action).await?;
    let accepted = connection.change(&RESTART_SERVER, (application.id, name.clone()), &(), &action).await?;
    follow(connection, service_ref, accepted, &action).await?;

    connection.print(&json!({ "restarted": name }), |_| format!("Restarted `{name}` of `{}`.", application.name))
}
