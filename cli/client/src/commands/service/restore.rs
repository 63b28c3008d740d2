//! `pm service restore`: replaces a service's data with a backup, and keeps the old data for a week.
//!
//! This file chooses the backup and where it goes. See `copy` for `--into` and `--swap`, `upload` for `--file`,
//! `recover` for `--to`, and `empty` for `--empty`.

use std::path::PathBuf;

use clap::Args;

use common::api::data_copies::DataCopy;
use common::api::services::{BackupView, RestoreRequest};
use common::id::ServiceName;
use serde_json::json;

use super::orders::{RestoreTarget, Service, describe_restore, restored, run_restore};
use super::replace::{DataSource, Moment, replace, replaced};
use super::{ServiceTarget, choose, copy, find, recover, upload};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::{command_with_yes, typed_application};

/// Arguments of `pm service restore`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm service restore shop --backup 3               replaces the data with backup 3
  pm service restore shop --backup 3 --into check  restores it as the copy `check` next to the live data
  pm service restore shop --to 14:05 --into check  does the same with the data of that time
  pm service shell shop check                      opens that copy
  pm service restore shop --swap check             makes it live
  pm service restore shop --file 3.gz              replaces the data with a downloaded backup")]
pub(crate) struct RestoreArguments {
    #[command(flatten)]
    pub(super) target: ServiceTarget,
    /// The number of the backup, as in `pm service show` [default: the latest, or the newest copy of lost data].
    #[arg(long, value_name = "NUMBER")]
    backup: Option<u64>,
    /// Restore a file that `pm service backup --download` or `pm service export` has written.
    #[arg(long, value_name = "FILE", conflicts_with = "backup")]
    file: Option<PathBuf>,
    /// Restore a managed PostgreSQL as it was at this time: `14:05`, `2026-12-25 14:05:30`, RFC 3339, or `latest`.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["backup", "file", "swap", "empty"])]
    to: Option<String>,
    /// Restore as a copy with this name next to the live data; or, if this names an application, into that one.
    #[arg(long, value_name = "NAME")]
    into: Option<ServiceName>,
    /// Replace the live data with a copy; its name may be omitted if there is only one.
    #[arg(long, value_name = "COPY", num_args = 0..=1, conflicts_with_all = ["backup", "file"])]
    swap: Option<Option<ServiceName>>,
    /// Restore a set that `pm service backup --all` has made: the last complete one, or with `--all=3`, set 3.
    #[arg(long, value_name = "SET", num_args = 0..=1, require_equals = true, conflicts_with_all = ["service", "backup", "file", "to", "into", "swap", "empty"])]
    all: Option<Option<u64>>,
    /// Start without data, if the data was dropped, or lost with its machine.
    #[arg(long, conflicts_with_all = ["backup", "file", "into", "swap"])]
    pub(super) empty: bool,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub(super) yes: bool,
}

pub(super) async fn run(connection: &Connection, arguments: &RestoreArguments) -> CommandResult {
    let action = format!("restore a service of `{}`", arguments.target.application);
    let RestoreArguments { target, backup, file, to, into, swap, all, .. } = arguments;
    if let Some(set) = all {
        return super::sets::restore(connection, &target.application, *set, arguments.yes).await;
    }
    if backup.is_none() && file.is_none() && to.is_none() && into.is_none() && swap.is_none() {
        let service = find(connection, target, &action).await?;
        if service.1.missing.is_some() {
            return recover_lost(connection, arguments, &service).await;
        }
    }
    let (service, choice) = choose_data(connection, arguments, &action).await?;
    let source = DataSource { service: &service, moment: choice.moment };
    let into = arguments.into.as_ref().filter(|_| arguments.swap.is_none());
    let target = match into {
        None => service.clone(),
        Some(name) => match connection.application_if_any(name.as_str()).await? {
            Some(application) => choose(application, Some(&service.1.name), &action)?,
            None => return copy::create(connection, source, name).await,
        },
    };
    if !arguments.yes {
        let (name, application) = (&target.1.name, &target.0.name);
        let warning = format!("{} will replace the current data of `{name}` of `{application}`.", choice.description);
        let into = into.map(|into| format!(" --into {into}"));
        let command =
            format!("service restore {} {name} {}{}", service.0.name, choice.moment.flag(), into.unwrap_or_default());
        let yes_command = command_with_yes(&command, &service.0.workspace);
        confirm::ask(&warning, name.as_str(), &action, &yes_command)?;
    }
    let message = |backup| match &choice.copy {
        Some(copy) => format!("Swapped the copy `{copy}`"),
        None => format!("Restored backup {backup}"),
    };
    replace(connection, &target, source, message).await
}

/// The data that the arguments name.
struct ChosenData {
    moment: Moment,
    /// The beginning of the question.
    description: String,
    /// The name of the copy that is made live.
    copy: Option<ServiceName>,
}

async fn choose_data(
    connection: &Connection,
    arguments: &RestoreArguments,
    action: &str,
) -> CommandResult<(Service, ChosenData)> {
    if let Some(typed) = &arguments.to {
        let service = find(connection, &arguments.target, action).await?;
        let to = recover::time(connection, &service, typed).await?;
        let description = format!("The data that `{}` had at {} ({})", service.0.name, local(to), ago(to));
        return Ok((service, ChosenData { moment: Moment::Time(to), description, copy: None }));
    }
    let (service, backup) = choose_backup(connection, arguments, action).await?;
    let chosen = ChosenData {
        moment: Moment::Backup(backup.number),
        description: format!(
            "Backup {} of `{}` ({}, {})",
            backup.number,
            service.0.name,
            backup.origin(),
            ago(backup.data_time())
        ),
        copy: backup.copy.map(|copy| copy.name),
    };
    Ok((service, chosen))
}

/// Restores lost data from the source that the cluster chooses.
async fn recover_lost(
    connection: &Connection,
    arguments: &RestoreArguments,
    (application, service): &Service,
) -> CommandResult {
    let (name, action) = (&service.name, format!("restore a service of `{}`", application.name));
    if !arguments.yes {
        let source = service.sources().next().map_or_else(|| "its last backup".to_owned(), DataCopy::dated_name);
        let warning = format!("The lost data of `{name}` of `{}` will be replaced with {source}.", application.name);
        let yes_command =
            command_with_yes(&format!("service restore {} {name}", application.name), &application.workspace);
        confirm::ask(&warning, name.as_str(), &action, &yes_command)?;
    }
    let after =
        run_restore(connection, RestoreTarget { application, service: name }, &RestoreRequest::default(), &action)
            .await?;
    let source = restored(&after);
    let backup = source.map_or_else(|| service.backups.first().map(|one| one.number), |one| one.backup);
    let result = json!({ "backup": backup, "replaced": replaced(&after), "at": source.map(|one| one.at) });
    connection.print(&result, |_| describe_restore(application, &after))
}

/// The service, and the backup that the arguments name.
async fn choose_backup(
    connection: &Connection,
    arguments: &RestoreArguments,
    action: &str,
) -> CommandResult<(Service, BackupView)> {
    let target = &arguments.target;
    if let Some(name) = &arguments.swap {
        let name = name.as_ref().or(arguments.into.as_ref());
        return copy::find(connection, target, name, action).await;
    }
    let mut service = find(connection, target, action).await?;
    let mut wanted = arguments.backup;
    if let Some(file) = &arguments.file {
        wanted = Some(upload::upload(connection, &service, file).await?);
        service = find(connection, target, action).await?;
    }
    let mut backups = service.1.backups.iter();
    match backups.find(|backup| wanted.is_none_or(|wanted| backup.number == wanted)).cloned() {
        Some(backup) => Ok((service, backup)),
        None => {
            let (typed, name) = (typed_application(&service.0), &service.1.name);
            let next = format!("`pm service show {typed} {name}` lists them");
            Err(CommandError::failed(action, "there is no such backup").next(next))
        }
    }
}
