//! `pm service takeover`: continues with the asynchronous standbys of services whose machine is down.

use clap::Args;
use common::api::applications::{ApplicationView, ServiceView};
use common::api::standby::TAKE_OVER;
use serde_json::json;

use super::orders::{ServiceRef, complete};
use super::{ServiceTarget, choose};
use crate::connection::Connection;
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::output::ago;
use crate::terminal::suggestion::command_with_yes;

/// Arguments of `pm service takeover`.
#[derive(Debug, Args)]
pub(crate) struct TakeoverArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// Lets standbys take over, after confirmation.
pub(super) async fn run(connection: &Connection, arguments: &TakeoverArguments) -> CommandResult {
    let TakeoverArguments { target, yes } = arguments;
    let action = format!("let a standby of `{}` take over", target.application);
    let application = connection.application(&target.application).await?;

    let mut services = databases_awaiting_takeover(&application);
    if target.service.is_some() || services.is_empty() {
        // If the standby cannot take over, the cluster says why. Prefer a standby that has a problem.
        let likely_service = application
            .services
            .iter()
            .filter(|service| service.standby.is_some())
            .min_by_key(|service| service.standby.as_ref().is_none_or(|standby| standby.trouble.is_none()));
        let name = target.service.as_ref().or_else(|| likely_service.map(|service| &service.name));
        let service = choose(application.clone(), name, &action)?.service;
        services = vec![service];
    }

    let warnings: Vec<String> = services.iter().filter_map(warning).collect();
    if *yes {
        connection.inform(&warnings.join("\n"));
    } else if !warnings.is_empty() {
        let name = application.name.as_str();
        let service = target.service.as_ref().map(|service| format!(" {service}"));
        let command = format!("service takeover {name}{}", service.unwrap_or_default());
        let yes_command = command_with_yes(&command, &application.workspace);
        confirm::ask(&warnings.join("\n"), name, &action, &yes_command)?;
    }

    for ServiceView { name, .. } in &services {
        let names = (application.id, name.clone());
        let accepted = connection.change(&TAKE_OVER, names, &(), &action).await?;
        let service = ServiceRef::new(application.id, name);
        complete(connection, service, accepted, &action).await?;
    }

    let standbys = services.iter().filter_map(|service| Some((&service.name, service.standby.as_ref()?)));
    let results =
        standbys.clone().map(|(name, standby)| json!({ "service": name, "node": standby.node, "at": standby.at }));
    connection.print(&json!({ "services": results.collect::<Vec<_>>() }), |_| {
        let lines = standbys.clone().filter_map(|(name, standby)| {
            Some(format!(
                "`{name}` is on node {} now, with the data from {}. \
                 If node {} comes back, its data is kept as a backup for a week.",
                standby.node?, standby.at?, standby.primary
            ))
        });
        lines.collect::<Vec<_>>().join("\n")
    })
}

/// The databases that wait for a takeover, which the application needs to start, and then one directory for all.
fn databases_awaiting_takeover(application: &ApplicationView) -> Vec<ServiceView> {
    let (mut databases, directories): (Vec<_>, Vec<_>) = application
        .services
        .iter()
        .filter(|service| service.standby.as_ref().is_some_and(|standby| standby.awaits_takeover))
        .cloned()
        .partition(|service| service.server.is_some());
    databases.extend(directories.into_iter().next());
    databases
}

fn warning(service: &ServiceView) -> Option<String> {
    let standby = service.standby.as_ref().filter(|standby| standby.awaits_takeover)?;

    let primary_location = Some(format!("on node {}", standby.primary));
    let set_aside: Vec<String> = service
        .backups
        .iter()
        .chain(service.earlier_files.iter().map(|files| &files.backup))
        .filter(|backup| backup.expires.is_some() && backup.location == primary_location)
        .map(|backup| format!("{} from {}", backup.origin(), ago(backup.data_time())))
        .collect();
    let left_behind = (!set_aside.is_empty())
        .then(|| format!(" This stays there until the machine is back: {}.", set_aside.join(", ")));

    Some(format!(
        "The standby of `{}` has the data of {}; later writes will be missing. \
         Workers and crons on node {} may continue until that machine is off.{}",
        service.name,
        ago(standby.at?),
        standby.primary,
        left_behind.unwrap_or_default()
    ))
}
