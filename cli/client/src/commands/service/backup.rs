//! `pm service backup`: makes, schedules, downloads and deletes backups.

use clap::Args;
use common::api::ApplicationView;
use common::api::buckets::{ADOPT, AdoptRequest};
use common::api::services::{BACK_UP, BackupPlan, DELETE_BACKUP, DOWNLOAD, PLAN, PlanRequest};
use common::id::{ApplicationId, ServiceName};
use serde_json::json;

use super::orders::{ApplicationService, ServiceRef, describe_newest, follow, wait_for_backup};
use super::transfer::write_out;
use super::{ServiceTarget, files, find};
use crate::commands::keep::warn_that_backups_lack_files;
use crate::connection::{Connection, idempotency_key};
use crate::error::CommandResult;
use crate::terminal::suggestion::command_with_yes;
use crate::terminal::{confirm, value};

/// Arguments of `pm service backup`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm service backup shop                       makes a backup now, in addition to the nightly ones
  pm service backup shop --all                 makes one of each database and directory, as a set
  pm service backup shop --every 1d --keep 14  makes one every day, and keeps two weeks of them
  pm service backup shop --every off           stops scheduled backups, including the nightly ones
  pm service backup shop --download 3 > 3.gz   writes backup 3 to a file
  pm service backup shop --list 3              lists the files in backup 3 of a directory
  pm service backup shop --delete 3            deletes backup 3")]
pub(crate) struct BackupArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Back up all databases and directories of the application as one set.
    #[arg(long, conflicts_with_all = ["service", "every", "delete", "download", "adopt"])]
    all: bool,
    /// Make a backup at this interval, such as 6h or 1d; or `off`. A bare number is hours.
    #[arg(long, value_name = "TIME", value_parser = parse_hours)]
    every: Option<u32>,
    /// Keep so many of the newest backups [default: as before, or 7].
    #[arg(long, value_name = "COUNT", value_parser = value::count, requires = "every")]
    keep: Option<u32>,
    /// Delete the backup with this number, a copy, or the data that a restore replaced.
    #[arg(long, value_name = "NUMBER", conflicts_with = "every")]
    delete: Option<u64>,
    /// Write the backup with this number to standard output, compressed by gzip.
    #[arg(long, value_name = "NUMBER", group = "source", conflicts_with_all = ["every", "delete"])]
    download: Option<u64>,
    /// List the files in the backup with this number, for a directory.
    #[arg(long, value_name = "NUMBER", group = "source", conflicts_with_all = ["all", "every", "delete", "adopt"])]
    list: Option<u64>,
    /// Download only these files and folders, as a tar.gz; or list only this folder.
    #[arg(
        long = "path",
        value_name = "PATH",
        num_args = 1..,
        requires = "source",
        conflicts_with_all = ["all", "every", "delete", "adopt"]
    )]
    paths: Vec<String>,
    /// Download only this file, as it is.
    #[arg(
        long,
        value_name = "PATH",
        requires = "download",
        conflicts_with_all = ["all", "every", "delete", "adopt", "list", "paths"]
    )]
    file: Option<String>,
    /// Add a backup from the bucket that the cluster does not know, as listed by `pm cluster bucket`.
    #[arg(long, value_name = "OBJECT", conflicts_with_all = ["every", "delete", "download"])]
    adopt: Option<String>,
    /// Skip the confirmation prompt.
    #[arg(long)]
    yes: bool,
}

/// The default number of backups that are kept.
const DEFAULT_KEEP: u32 = 7;

fn parse_hours(text: &str) -> Result<u32, String> {
    const HOUR_MS: u64 = 3_600_000;
    let hours = match text.parse() {
        Ok(value::Time(span)) if span.0 % HOUR_MS == 0 => u32::try_from(span.0 / HOUR_MS).ok(),
        _ if text == "off" => Some(0),
        _ => text.trim().parse().ok(),
    };
    hours.ok_or_else(|| format!("`{text}` is not `off` or whole hours, such as 6h or 1d"))
}

/// Deletes a backup, after confirmation.
async fn delete(
    connection: &Connection,
    application: &ApplicationView,
    service: &ServiceName,
    number: u64,
    is_confirmed: bool,
) -> CommandResult {
    let action = format!("delete backup {number} of `{service}`");
    if !is_confirmed {
        let warning = format!("Backup {number} of `{service}` will be deleted, and cannot be brought back.");
        let command = format!("service backup {} {service} --delete {number}", application.name);
        confirm::ask(&warning, service.as_str(), &action, &command_with_yes(&command, &application.workspace))?;
    }

    connection.destroy(&DELETE_BACKUP, (application.id, service.clone(), number), &action).await?;
    connection.print(&json!({ "deleted": number }), |_| format!("Deleted backup {number} of `{service}`."))
}

/// Makes a backup now, changes the schedule, or handles an existing backup.
pub(super) async fn run(connection: &Connection, arguments: &BackupArguments) -> CommandResult {
    let target = &arguments.target;
    if arguments.all {
        return super::sets::back_up(connection, &target.application).await;
    }

    if let Some(number) = arguments.list {
        return files::list(connection, target, number, &arguments.paths).await;
    }
    if let Some(number) = arguments.download {
        if let Some(file) = &arguments.file {
            return files::download_file(connection, target, number, file).await;
        }
        if !arguments.paths.is_empty() {
            return files::download_archive(connection, target, number, &arguments.paths).await;
        }
    }

    let action = format!("back up a service of `{}`", target.application);
    let ApplicationService { application, service } = find(connection, target, &action).await?;
    let names = (application.id, service.name.clone());
    let key = idempotency_key()?;
    let client = &connection.client;

    if let Some(hours) = arguments.every {
        let current_keep = service.plan.map_or(DEFAULT_KEEP, |plan| plan.keep);
        let keep = arguments.keep.unwrap_or(current_keep);
        let plan = (hours > 0).then_some(BackupPlan { hours, keep });
        return set_backup_schedule(connection, application.id, service.name, plan).await;
    }
    if let Some(number) = arguments.delete {
        return delete(connection, &application, &service.name, number, arguments.yes).await;
    }
    if let Some(number) = arguments.download {
        let backup = (application.id, service.name, number);
        let content = client.stream(&DOWNLOAD, backup, None).await.map_err(connection.failed(&action))?;
        return write_out(connection, content, &action).await;
    }

    wait_for_backup(connection, ServiceRef::new(application.id, &service.name), &action).await?;
    let accepted = match &arguments.adopt {
        None => {
            warn_that_backups_lack_files(connection, &application);
            client.change(&BACK_UP, names, &(), Some(&key)).await
        }
        Some(object) => {
            let request =
                AdoptRequest { application: application.id, service: service.name.clone(), object: object.clone() };
            client.change(&ADOPT, (), &request, Some(&key)).await
        }
    };
    let accepted = accepted.map_err(connection.failed(action.clone()))?;

    let service = follow(connection, ServiceRef::new(application.id, &service.name), accepted, &action).await?;
    let created = service.backups.iter().max_by_key(|backup| backup.number);
    connection.print(&created, |_| describe_newest(&service))
}

async fn set_backup_schedule(
    connection: &Connection,
    application: ApplicationId,
    service: ServiceName,
    plan: Option<BackupPlan>,
) -> CommandResult {
    let action = format!("schedule the backups of `{service}`");
    let names = (application, service.clone());
    let request = PlanRequest { plan };
    connection.change(&PLAN, names, &request, &action).await?;
    connection.print(&plan, |plan| match plan {
        Some(BackupPlan { hours, keep }) => {
            format!("`{service}` is backed up every {hours}h, and the last {keep} backups are kept.")
        }
        None => format!("Stopped the scheduled backups of `{service}`."),
    })
}
