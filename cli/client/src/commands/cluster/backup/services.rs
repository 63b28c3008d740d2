//! The services in a backup of the cluster: each is backed up first, and what is missing is listed.

use std::collections::BTreeSet;
use std::time::Duration;

use common::api::ApplicationView;
use common::api::applications::ServiceView;
use common::api::backups::SetRequest;
use common::manifest::service::PARAMETERS;
use futures_util::{StreamExt as _, stream};

use super::{ACTION, BackupArguments};
use crate::commands::service::make_set;
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::application_argument;

/// The number of applications whose backups are followed at once. The cluster decides how many backups run.
const CONCURRENCY: usize = 8;
/// The longest wait for one application, because a stuck backup must not prevent the backup of the cluster.
const APPLICATION_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Backs up all services, unless the user skips that. Prints and returns what the cluster's backup will lack.
pub(super) async fn prepare(connection: &Connection, arguments: &BackupArguments) -> CommandResult<Vec<String>> {
    // This refuses users who may not back up the cluster.
    super::view(connection).await?;

    let before = list_applications(connection).await?;
    let progress = &connection.progress;
    let due = before.iter().filter(|application| {
        !arguments.skip_services && application.services.iter().any(|service| !service.copies.is_empty())
    });
    let backups = stream::iter(due).for_each_concurrent(CONCURRENCY, async |application| {
        let set = make_set(connection, application, SetRequest { is_for_cluster: true });
        progress.line(&match tokio::time::timeout(APPLICATION_TIMEOUT, set).await {
            Ok(Ok(_)) => format!("backed up the services of `{}`", application.name),
            Ok(Err(error)) => format!("notice: could not {}: {}", error.action, error.reason),
            Err(_) => {
                format!("notice: the backup of `{}` takes more than an hour: continuing without it", application.name)
            }
        });
    });
    backups.await;

    let after = list_applications(connection).await?;
    let mut omissions = Vec::new();
    for application in &after {
        let services_before =
            before.iter().filter(|earlier| earlier.id == application.id).flat_map(|earlier| &earlier.services);
        let services = application
            .services
            .iter()
            .filter(|service| service.belongs_to.is_none() && service.plugin.as_str() != PARAMETERS);
        for service in services {
            let name = format!("`{}` of `{}`", service.name, application_argument(application));
            let service_before = services_before.clone().find(|earlier| earlier.name == service.name);
            omissions.extend(describe_omission(&name, service, service_before));
        }
    }

    for omission in &omissions {
        progress.line(&format!("notice: the cluster's backup lacks {omission}"));
    }
    let mut sources =
        after.iter().flat_map(|application| &application.services).filter_map(|service| service.sources().next());
    if arguments.file.is_some() && sources.any(|copy| copy.nodes.is_empty()) {
        progress.line("notice: the data of the services stays in the bucket, so a restore needs that too");
    }

    Ok(omissions)
}

/// Describes the data that is left out if a service has no newer copy than `before`.
fn describe_omission(name: &str, service: &ServiceView, before: Option<&ServiceView>) -> Option<String> {
    let newest_copy_at = |view: &ServiceView| view.sources().find_map(|copy| copy.at);

    match newest_copy_at(service) {
        None => Some(format!("all data of {name}")),
        at if at > before.and_then(newest_copy_at) => None,
        Some(at) => Some(format!("the changes to {name} since {} ({})", local(at), ago(at))),
    }
}

/// All applications, without the managed servers and the previews.
async fn list_applications(connection: &Connection) -> CommandResult<Vec<ApplicationView>> {
    let mut applications = connection.client.applications(None, None).await.map_err(connection.failed(ACTION))?;
    let servers: BTreeSet<_> = applications
        .iter()
        .flat_map(|application| {
            let names = application.services.iter().filter_map(|service| service.server.as_ref());
            names.map(|name| (application.workspace.clone(), name.to_string()))
        })
        .collect();

    applications.retain(|application| !servers.contains(&(application.workspace.clone(), application.name.clone())));
    applications.retain(|application| !application.is_disposable);
    Ok(applications)
}
