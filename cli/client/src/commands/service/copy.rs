//! Copies next to the live data: `pm service restore --into` makes one, `pm service shell` opens it, and `--swap` makes
//! it live.

use common::api::applications::{ApplicationView, ServiceView};
use common::api::services::{BackupView, CopyView};
use common::id::ServiceName;
use serde_json::json;

use super::orders::Service;
use super::replace::DataSource;
use super::{ClientTask, ServiceTarget, run_client, run_client_with};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::suggestion::typed_application;

/// Restores a backup as a copy.
pub(super) async fn create(connection: &Connection, source: DataSource<'_>, name: &ServiceName) -> CommandResult {
    let (application, service) = source.service;
    let action = format!("restore a backup of `{}` as the copy `{name}`", service.name);
    let (backup, _) = source.restore(connection, source.service, Some(name), &action).await?;
    let typed = typed_application(application);
    connection.print(&json!({ "backup": backup, "copy": name }), |_| {
        format!(
            "Restored backup {backup} of `{}` as the copy `{name}`, which is kept for a week. The live data has not changed.\n\
             `pm service shell {typed} {name}` opens the copy, and `pm service restore {typed} --swap {name}` makes it live.",
            service.name
        )
    })
}

/// The copy with this name, or the only one, and its service.
pub(super) async fn find(
    connection: &Connection,
    target: &ServiceTarget,
    name: Option<&ServiceName>,
    action: &str,
) -> CommandResult<(Service, BackupView)> {
    let application = connection.application(&target.application).await?;
    let mut all = copies(&application);
    all.retain(|(service, ..)| target.service.as_ref().is_none_or(|name| service.name == *name));
    let mut matching = all.iter().filter(|(.., copy)| name.is_none_or(|name| copy.name == *name));
    if let (Some((service, backup, _)), None) = (matching.next(), matching.next()) {
        return Ok(((application.clone(), (*service).clone()), (*backup).clone()));
    }
    let names: Vec<&str> = all.iter().map(|(.., copy)| copy.name.as_str()).collect();
    let reason = if names.is_empty() {
        "it has no copy: `pm service restore --into NAME` makes one".to_owned()
    } else {
        format!("`--swap` needs the name of a copy: choose one of {}", names.join(", "))
    };
    Err(CommandError::failed(action, reason))
}

/// Opens the shell of a service, or of a copy.
pub(super) async fn shell(connection: &Connection, target: &ServiceTarget) -> CommandResult {
    let application = connection.application(&target.application).await?;
    let is_named = |name: &ServiceName| target.service.as_ref() == Some(name);
    let is_service = application.services.iter().any(|service| is_named(&service.name));
    let mut all = copies(&application).into_iter();
    let Some((service, _, copy)) = all.find(|(.., copy)| !is_service && is_named(&copy.name)) else {
        return run_client(connection, target, ClientTask::Shell).await;
    };
    let target = ServiceTarget { application: target.application.clone(), service: Some(service.name.clone()) };
    let options = ["--with", &copy.order.to_string()];
    run_client_with(connection, &target, ClientTask::Shell, &options).await
}

fn copies(application: &ApplicationView) -> Vec<(&ServiceView, &BackupView, &CopyView)> {
    let all = application.services.iter().flat_map(|service| {
        let backups = service.backups.iter();
        backups.filter_map(move |backup| Some((service, backup, backup.copy.as_ref()?)))
    });
    all.collect()
}
