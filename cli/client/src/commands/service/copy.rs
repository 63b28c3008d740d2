//! Copies next to the live data: `pm service restore --into` makes a copy, `pm service shell` opens it, and `--swap`
//! makes it live.

use common::api::applications::{ApplicationView, ServiceView};
use common::api::services::{BackupView, CopyView};
use common::id::ServiceName;
use serde_json::json;

use super::orders::ApplicationService;
use super::replace::{DataSource, describe_source};
use super::{ClientTask, ServiceTarget, run_client_with};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::suggestion::application_argument;

/// Restores a backup as a copy.
pub(super) async fn create(connection: &Connection, source: DataSource<'_>, name: &ServiceName) -> CommandResult {
    let ApplicationService { application, service } = source.service;
    let action = format!("restore a backup of `{}` as the copy `{name}`", service.name);
    let backup = source.restore(connection, source.service, Some(name), &action).await?.backup;
    let application_argument = application_argument(application);
    connection.print(&json!({ "backup": backup, "copy": name }), |_| {
        format!(
            "Restored {} of `{}` as the copy `{name}`, which is kept for a week. \
             The live data has not changed.\n\
             `pm service shell {application_argument} {name}` opens the copy, and \
             `pm service restore {application_argument} --swap {name}` makes it live.",
            describe_source(backup),
            service.name
        )
    })
}

/// The copy with this name, or the only copy, and its service.
pub(super) async fn find(
    connection: &Connection,
    target: &ServiceTarget,
    name: Option<&ServiceName>,
    action: &str,
) -> CommandResult<(ApplicationService, BackupView)> {
    let application = connection.application(&target.application).await?;
    let mut copies = copies(&application);
    copies.retain(|restored| target.service.as_ref().is_none_or(|name| restored.service.name == *name));

    let mut matching = copies.iter().filter(|restored| name.is_none_or(|name| restored.copy.name == *name));
    if let (Some(restored), None) = (matching.next(), matching.next()) {
        let origin = ApplicationService { application: application.clone(), service: restored.service.clone() };
        return Ok((origin, restored.backup.clone()));
    }

    let names: Vec<&str> = copies.iter().map(|restored| restored.copy.name.as_str()).collect();
    let reason = if names.is_empty() {
        "it has no copy: `pm service restore --into NAME` makes one".to_owned()
    } else {
        format!("`--swap` needs the name of a copy: choose one of {}", names.join(", "))
    };
    Err(CommandError::failed(action, reason))
}

/// Runs the client of a service, or of the copy that the target names.
pub(super) async fn run_on_service_or_copy(
    connection: &Connection,
    target: &ServiceTarget,
    task: ClientTask,
    options: &[&str],
) -> CommandResult {
    let application = connection.application(&target.application).await?;
    let is_named = |name: &ServiceName| target.service.as_ref() == Some(name);
    let is_service = application.services.iter().any(|service| is_named(&service.name));
    let restored =
        if is_service { None } else { copies(&application).into_iter().find(|restored| is_named(&restored.copy.name)) };
    let Some(RestoredCopy { service, copy, .. }) = restored else {
        return run_client_with(connection, target, task, options).await;
    };

    let target = ServiceTarget { application: target.application.clone(), service: Some(service.name.clone()) };
    let order = copy.order.to_string();
    let options = [&["--with", order.as_str()][..], options].concat();
    run_client_with(connection, &target, task, &options).await
}

/// A copy, with the service and the backup that it belongs to.
struct RestoredCopy<'a> {
    service: &'a ServiceView,
    backup: &'a BackupView,
    copy: &'a CopyView,
}

fn copies(application: &ApplicationView) -> Vec<RestoredCopy<'_>> {
    application
        .services
        .iter()
        .flat_map(|service| {
            service
                .backups
                .iter()
                .filter_map(move |backup| Some(RestoredCopy { service, backup, copy: backup.copy.as_ref()? }))
        })
        .collect()
}
