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
use crate::terminal::suggestion::typed_application;

/// The applications that are followed at once. The cluster decides how many backups run.
const CONCURRENCY: usize = 8;
/// The longest wait for one application, because a stuck backup must not prevent the cluster's.
const TIMEOUT: Duration = Duration::from_secs(3_600);

/// Backs up all services, unless the user skips that. Prints and returns what the cluster's backup will lack.
pub(super) async fn prepare(connection: &Connection, arguments: &BackupArguments) -> CommandResult<Vec<String>> {
    // This refuses users who may not back up the cluster.
    super::view(connection).await?;
    let (before, progress) = (applications(connection).await?, &connection.progress);
    let due = before
        .iter()
        .filter(|one| !arguments.skip_services && one.services.iter().any(|service| !service.copies.is_empty()));
    let sets = stream::iter(due).for_each_concurrent(CONCURRENCY, async |application| {
        let set = make_set(connection, application, SetRequest { is_for_cluster: true });
        progress.line(&match tokio::time::timeout(TIMEOUT, set).await {
            Ok(Ok(_)) => format!("backed up the services of `{}`", application.name),
            Ok(Err(error)) => format!("notice: could not {}: {}", error.action, error.reason),
            Err(_) => {
                format!("notice: the backup of `{}` takes more than an hour: continuing without it", application.name)
            }
        });
    });
    sets.await;
    let (after, mut omissions) = (applications(connection).await?, Vec::new());
    for application in &after {
        let earlier = before.iter().filter(|one| one.id == application.id).flat_map(|one| &one.services);
        for service in application.services.iter().filter(|one| one.of.is_none() && one.plugin.as_str() != PARAMETERS) {
            let name = format!("`{}` of `{}`", service.name, typed_application(application));
            omissions.extend(describe_omission(&name, service, earlier.clone().find(|one| one.name == service.name)));
        }
    }
    for omission in &omissions {
        progress.line(&format!("notice: the cluster's backup lacks {omission}"));
    }
    let mut sources = after.iter().flat_map(|one| &one.services).filter_map(|one| one.sources().next());
    if arguments.file.is_some() && sources.any(|copy| copy.nodes.is_empty()) {
        progress.line("notice: the data of the services stays in the bucket, so a restore needs that too");
    }
    Ok(omissions)
}

/// Describes the data that is left out if a service has no newer copy than `before`.
fn describe_omission(name: &str, service: &ServiceView, before: Option<&ServiceView>) -> Option<String> {
    // Clusters of protocol version 3 do not list copies.
    let newest = |one: &ServiceView| {
        one.sources()
            .find_map(|copy| copy.at)
            .or_else(|| one.backups.iter().find(|backup| backup.expires.is_none()).map(|backup| backup.at))
    };
    match newest(service) {
        None => Some(format!("all data of {name}")),
        at if at > before.and_then(newest) => None,
        Some(at) => Some(format!("the changes to {name} since {} ({})", local(at), ago(at))),
    }
}

/// All applications, without the managed servers.
async fn applications(connection: &Connection) -> CommandResult<Vec<ApplicationView>> {
    let mut all = connection.client.applications(None, None).await.map_err(connection.failed(ACTION))?;
    let servers = all.iter().flat_map(|one| {
        let names = one.services.iter().filter_map(|service| service.server.as_ref());
        names.map(|name| (one.workspace.clone(), name.to_string()))
    });
    let servers: BTreeSet<_> = servers.collect();
    all.retain(|one| !servers.contains(&(one.workspace.clone(), one.name.clone())));
    Ok(all)
}
