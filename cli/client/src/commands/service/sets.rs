//! `pm service backup --all` and `restore --all`: all databases and directories of an application together.

use std::collections::{BTreeMap, BTreeSet};

use common::api::ApplicationView;
use common::api::applications::ServiceView;
use common::api::backups::{BACK_UP_SET, RESTORE_SET, RestoreSetRequest, SetAccepted, SetRequest};
use common::api::services::BackupView;
use common::id::ApplicationName;
use futures_util::future::{join_all, try_join_all};

use super::orders::{
    ServiceRef, describe_newest, describe_restore, follow, show_job, wait_for_backup, warn_about_backup,
    warn_before_restore,
};
use crate::commands::job::describe_next_step;
use crate::commands::keep::warn_that_backups_lack_files;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::terminal::confirm;
use crate::terminal::suggestion::{application_argument, command_with_yes};

pub(super) async fn back_up(connection: &Connection, name: &ApplicationName) -> CommandResult {
    let application = connection.application(name).await?;
    warn_that_backups_lack_files(connection, &application);
    let services = make_set(connection, &application, SetRequest { is_for_cluster: false }).await?;

    connection.print(&services, |services| {
        let lines: Vec<String> = services.iter().map(describe_newest).collect();
        let set = services
            .iter()
            .flat_map(|service| &service.backups)
            .filter_map(|backup| Some(backup.set?.number))
            .max()
            .unwrap_or_default();
        format!(
            "{}\n`pm service restore {} --all={set}` restores them together.",
            lines.join("\n"),
            application_argument(&application)
        )
    })
}

/// Backs up the services of an application together, as a set, and returns the services of the set.
pub(crate) async fn make_set(
    connection: &Connection,
    application: &ApplicationView,
    request: SetRequest,
) -> CommandResult<Vec<ServiceView>> {
    let action = format!("back up the services of `{}`", application.name);
    wait_for_backups(connection, application, &action).await?;

    let accepted = connection
        .client
        .change(&BACK_UP_SET, application.id, &request, Some(&idempotency_key()?))
        .await
        .map_err(connection.failed(&action))?;
    finish(connection, application, &accepted, "back up").await
}

/// Restores the set with this number, or the last complete set, after confirmation.
pub(super) async fn restore(
    connection: &Connection,
    name: &ApplicationName,
    set: Option<u64>,
    is_confirmed: bool,
) -> CommandResult {
    let application = connection.application(name).await?;
    let name = &application.name;
    let action = format!("restore the services of `{name}`");

    for (service, backup) in backups_of_set(&application, set) {
        warn_about_backup(connection, backup);
        warn_before_restore(connection, service, Some(backup), Some(backup.data_time()));
    }
    if !is_confirmed {
        let source = set.map_or_else(|| "The last complete set".to_owned(), |set| format!("Set {set}"));
        let command = format!("service restore {name} --all{}", set.map(|set| format!("={set}")).unwrap_or_default());
        let warning = format!("{source} will replace the current databases and files of `{name}`.");
        confirm::ask(&warning, name, &action, &command_with_yes(&command, &application.workspace))?;
    }

    wait_for_backups(connection, &application, &action).await?;
    let accepted = connection.change(&RESTORE_SET, application.id, &RestoreSetRequest { set }, &action).await?;
    let next_steps =
        try_join_all(accepted.orders.values().map(|order| show_job(connection, order.job, &action))).await?;
    let services = finish(connection, &application, &accepted, "restore").await?;

    connection.print(&services, |services| {
        // The jobs of a set run at the same time, so several of them may name the same command.
        let ways_back: BTreeSet<String> = next_steps.iter().flatten().map(describe_next_step).collect();
        let results = services.iter().map(|service| describe_restore(&application, service));
        results.chain(ways_back).collect::<Vec<_>>().join("\n")
    })
}

/// The backups of the set with this number, or of the last complete set, with their services.
fn backups_of_set(application: &ApplicationView, wanted: Option<u64>) -> Vec<(&ServiceView, &BackupView)> {
    let mut sets: BTreeMap<u64, Vec<(&ServiceView, &BackupView)>> = BTreeMap::new();
    for service in &application.services {
        for backup in service.backups.iter().filter(|backup| backup.expires.is_none()) {
            if let Some(set) = backup.set
                && wanted.is_none_or(|number| number == set.number)
            {
                sets.entry(set.number).or_default().push((service, backup));
            }
        }
    }

    sets.into_values()
        .rfind(|members| members.iter().all(|(_, backup)| backup.set.is_some_and(|set| set.size == members.len())))
        .unwrap_or_default()
}

async fn wait_for_backups(connection: &Connection, application: &ApplicationView, action: &str) -> CommandResult {
    for service in &application.services {
        wait_for_backup(connection, ServiceRef::new(application.id, &service.name), action).await?;
    }
    Ok(())
}

/// Waits for all orders, even if one fails.
async fn finish(
    connection: &Connection,
    application: &ApplicationView,
    accepted: &SetAccepted,
    verb: &str,
) -> CommandResult<Vec<ServiceView>> {
    let outcomes = accepted.orders.iter().map(async |(service, order)| {
        let action = format!("{verb} `{service}` of `{}`", application.name);
        follow(connection, ServiceRef::new(application.id, service), order.clone(), &action).await
    });
    join_all(outcomes).await.into_iter().collect()
}
