//! `pm service restore`: replaces a service's data with a backup, and keeps the old data for a week.
//!
//! This file chooses the backup and where it goes. See `copy` for `--into` and `--swap`, `upload` for `--file`,
//! `recover` for `--to`, `files` for `--path`, and `empty` for `--empty`.

use std::path::PathBuf;

use clap::Args;

use common::api::data_copies::DataCopy;
use common::api::services::{BackupView, RestoreRequest};
use common::id::ServiceName;
use serde_json::json;

use super::files::{self, FileRestore};
use super::orders::{
    ApplicationService, RestoreTarget, describe_restore, restored_data, run_restore, warn_before_restore,
};
use super::replace::{DataSource, Moment, replace, replaced_data_backup};
use super::resume::{QueueConsent, resume_workers};
use super::{ServiceTarget, choose, copy, find, recover, upload};
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::confirm;
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::{application_argument, command_with_yes};

/// Arguments of `pm service restore`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm service restore shop --backup 3               replaces the data with backup 3
  pm service restore shop --backup 3 --into check  restores it as the copy `check` next to the live data
  pm service restore shop --to 14:05 --into check  does the same with the data of that time
  pm service shell shop check                      opens that copy
  pm service restore shop --swap check             makes it live
  pm service restore shop --path uploads/logo.png  restores one file from the latest backup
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
    /// Restore only these files and folders of a directory. All other files stay, also within these folders.
    #[arg(
        long = "path",
        value_name = "PATH",
        num_args = 1..,
        conflicts_with_all = ["file", "to", "into", "swap", "all", "empty"]
    )]
    paths: Vec<String>,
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
    #[arg(
        long,
        value_name = "SET",
        num_args = 0..=1,
        require_equals = true,
        conflicts_with_all = ["service", "backup", "file", "to", "into", "swap", "empty"]
    )]
    all: Option<Option<u64>>,
    /// Start without data, if the data was dropped, or lost with its machine.
    #[arg(long, conflicts_with_all = ["backup", "file", "into", "swap"])]
    pub(super) empty: bool,
    /// Skip the confirmation prompts. After a restore of the cluster, this also lets workers start with an older queue.
    #[arg(long)]
    pub(super) yes: bool,
}

impl RestoreArguments {
    pub(super) const fn queue_consent(&self) -> QueueConsent {
        if self.yes { QueueConsent::Given } else { QueueConsent::Ask }
    }
}

/// Chooses the data and the destination, asks for confirmation, and runs the restore.
pub(super) async fn run(connection: &Connection, arguments: &RestoreArguments) -> CommandResult {
    let action = format!("restore a service of `{}`", arguments.target.application);
    let RestoreArguments { target, backup, file, to, into, swap, all, .. } = arguments;
    if let Some(set) = all {
        return super::sets::restore(connection, &target.application, *set, arguments.yes).await;
    }

    if !arguments.paths.is_empty() {
        let restore = FileRestore { target, backup: *backup, paths: &arguments.paths, is_confirmed: arguments.yes };
        return files::restore(connection, &restore).await;
    }

    // Without options, the cluster chooses the best source for a service that has lost its data.
    let has_options = backup.is_some() || file.is_some() || to.is_some() || into.is_some() || swap.is_some();
    if !has_options {
        let application_and_service = find(connection, target, &action).await?;
        if application_and_service.service.missing.is_some() {
            return recover_lost(connection, arguments, &application_and_service).await;
        }
    }

    let (origin, chosen) = choose_data(connection, arguments, &action).await?;
    let ApplicationService { application: origin_application, service: origin_service } = &origin;
    let source = DataSource { service: &origin, moment: chosen.moment };

    // `--into` names an application or, if there is none with that name, a new copy. With `--swap`, it is not a
    // destination: it can only name the copy that is made live.
    let into = if swap.is_some() { None } else { into.as_ref() };
    let destination = match into {
        None => origin.clone(),
        Some(name) => match connection.application_if_any(name.as_str()).await? {
            Some(application) => choose(application, Some(&origin_service.name), &action)?,
            None => return copy::create(connection, source, name).await,
        },
    };

    source.warn_before_replacing(connection, &destination);
    if !arguments.yes {
        let ApplicationService { application, service } = &destination;
        let name = &service.name;
        let warning =
            format!("{} will replace the current data of `{name}` of `{}`.", chosen.description, application.name);
        let into_flag = into.map(|into| format!(" --into {into}")).unwrap_or_default();
        let command = format!("service restore {} {name} {}{into_flag}", origin_application.name, chosen.moment.flag());
        let yes_command = command_with_yes(&command, &origin_application.workspace);
        confirm::ask(&warning, name.as_str(), &action, &yes_command)?;
    }

    let message = |source| match &chosen.copy {
        Some(copy) => format!("Swapped the copy `{copy}`"),
        None => format!("Restored {source}"),
    };
    replace(connection, &destination, source, message).await
}

/// The data that the arguments name.
struct ChosenData {
    moment: Moment,
    /// The first words of the warning before the confirmation prompt.
    description: String,
    /// The name of the copy that is made live.
    copy: Option<ServiceName>,
}

/// Chooses the source service and the data to restore: a backup, or the state at the time in `--to`.
async fn choose_data(
    connection: &Connection,
    arguments: &RestoreArguments,
    action: &str,
) -> CommandResult<(ApplicationService, ChosenData)> {
    if let Some(time) = &arguments.to {
        let origin = find(connection, &arguments.target, action).await?;
        let to = recover::parse_recoverable_time(connection, &origin, time).await?;
        let description = format!("The data that `{}` had at {} ({})", origin.application.name, local(to), ago(to));
        return Ok((origin, ChosenData { moment: Moment::Time(to), description, copy: None }));
    }

    let (origin, backup) = choose_backup(connection, arguments, action).await?;
    let chosen = ChosenData {
        moment: Moment::Backup(backup.number),
        description: format!(
            "Backup {} of `{}` ({}, {})",
            backup.number,
            origin.application.name,
            backup.origin(),
            ago(backup.data_time())
        ),
        copy: backup.copy.map(|copy| copy.name),
    };
    Ok((origin, chosen))
}

/// Restores lost data from the source that the cluster chooses.
async fn recover_lost(
    connection: &Connection,
    arguments: &RestoreArguments,
    ApplicationService { application, service }: &ApplicationService,
) -> CommandResult {
    let name = &service.name;
    let action = format!("restore a service of `{}`", application.name);

    warn_before_restore(connection, service, None, service.sources().next().and_then(|copy| copy.at));
    if !arguments.yes {
        let source = service.sources().next().map_or_else(|| "its last backup".to_owned(), DataCopy::dated_name);
        let warning = format!("The lost data of `{name}` of `{}` will be replaced with {source}.", application.name);
        let yes_command =
            command_with_yes(&format!("service restore {} {name}", application.name), &application.workspace);
        confirm::ask(&warning, name.as_str(), &action, &yes_command)?;
    }

    let target = RestoreTarget { application, service: name };
    let after = run_restore(connection, target, &RestoreRequest::default(), &action).await?;
    resume_workers(connection, application.id, arguments.queue_consent()).await?;

    let source = restored_data(&after);
    let backup = source.and_then(|source| source.backup);
    let result =
        json!({ "backup": backup, "replaced": replaced_data_backup(&after), "at": source.map(|source| source.at) });
    connection.print(&result, |_| describe_restore(application, &after))
}

/// The service, and the backup that the arguments name: by default the latest. Uploads the file of `--file` first.
async fn choose_backup(
    connection: &Connection,
    arguments: &RestoreArguments,
    action: &str,
) -> CommandResult<(ApplicationService, BackupView)> {
    let target = &arguments.target;
    if let Some(name) = &arguments.swap {
        let name = name.as_ref().or(arguments.into.as_ref());
        return copy::find(connection, target, name, action).await;
    }

    let mut origin = find(connection, target, action).await?;
    let mut wanted_number = arguments.backup;
    if let Some(file) = &arguments.file {
        wanted_number = Some(upload::upload(connection, &origin, file).await?);
        // Fetch the service again, because the upload has added a backup to it.
        origin = find(connection, target, action).await?;
    }

    let ApplicationService { application, service } = &origin;
    let chosen = match wanted_number {
        Some(number) => service.backups.iter().find(|backup| backup.number == number),
        None => service.latest_backup(),
    };
    let Some(backup) = chosen.cloned() else {
        let reason = if wanted_number.is_none() && !service.backups.is_empty() {
            "it has no backup, only replaced data or copies, which you must name with `--backup`"
        } else {
            "there is no such backup"
        };
        let next = format!("`pm service show {} {}` lists them", application_argument(application), service.name);
        return Err(CommandError::failed(action, reason).next(next));
    };
    Ok((origin, backup))
}
