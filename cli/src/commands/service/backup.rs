//! `pm service backup`: makes, schedules, downloads and deletes backups.

use std::time::Duration;

use clap::Args;
use common::api::applications::{ServiceView, VIEW};
use common::api::backups::{BackupReason, TEMPORARY, TemporaryRequest};
use common::api::buckets::{ADOPT, AdoptRequest};
use common::api::services::{
    BACK_UP, BackupPlan, DELETE_BACKUP, DOWNLOAD, OrderAccepted, OrderView, PLAN, PlanRequest,
};
use common::id::{ApplicationId, JobId, ServiceName};
use common::size::ByteSize;
use host::printable;
use serde_json::json;
use tokio::time::Instant;

use super::transfer::write_out;
use super::{ServiceTarget, find};
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::value;

/// Arguments of `pm service backup`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
  pm service backup shop                       makes a backup now, in addition to the nightly ones
  pm service backup shop --all                 makes one of each database and directory, as a set
  pm service backup shop --every 1d --keep 14  makes one every day, and keeps two weeks of them
  pm service backup shop --every off           stops scheduled backups, including the nightly ones
  pm service backup shop --download 3 > 3.gz   writes backup 3 to a file
  pm service backup shop --delete 3            deletes backup 3")]
pub(crate) struct BackupArguments {
    #[command(flatten)]
    target: ServiceTarget,
    /// Back up all databases and directories of the application as one set.
    #[arg(long, conflicts_with_all = ["service", "every", "delete", "download", "adopt"])]
    all: bool,
    /// Make a backup at this interval, such as 6h or 1d; or `off`. A bare number is hours.
    #[arg(long, value_name = "TIME", value_parser = hours)]
    every: Option<u32>,
    /// Keep so many of the newest backups [default: as before, or 7].
    #[arg(long, value_name = "COUNT", value_parser = value::count, requires = "every")]
    keep: Option<u32>,
    /// Delete the backup with this number, a copy, or the data that a restore replaced.
    #[arg(long, value_name = "NUMBER", conflicts_with = "every")]
    delete: Option<u64>,
    /// Write the backup with this number to standard output, compressed by gzip.
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["every", "delete"])]
    download: Option<u64>,
    /// Add a backup from the bucket that the cluster does not know, as listed by `pm cluster bucket`.
    #[arg(long, value_name = "OBJECT", conflicts_with_all = ["every", "delete", "download"])]
    adopt: Option<String>,
}

/// The default number of backups that are kept.
const DEFAULT_KEEP: u32 = 7;
/// The time between two requests for the state of a task.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

fn hours(text: &str) -> Result<u32, String> {
    const HOUR_MS: u64 = 3_600_000;
    let hours = match text.parse() {
        Ok(value::Time(span)) if span.0 % HOUR_MS == 0 => u32::try_from(span.0 / HOUR_MS).ok(),
        _ if text == "off" => Some(0),
        _ => text.trim().parse().ok(),
    };
    hours.ok_or_else(|| format!("`{text}` is not `off` or whole hours, such as 6h or 1d"))
}

/// Makes a backup now, changes the schedule, or handles an existing backup.
pub(super) async fn run(connection: &Connection, arguments: &BackupArguments) -> CommandResult {
    let target = &arguments.target;
    if arguments.all {
        return super::sets::back_up(connection, &target.application).await;
    }
    let action = format!("back up a service of `{}`", target.application);
    let (application, service) = find(connection, target, &action).await?;
    let names = (application.id, service.name.clone());
    let key = idempotency_key()?;
    let client = &connection.client;
    if let Some(hours) = arguments.every {
        let before = service.plan.map_or(DEFAULT_KEEP, |plan| plan.keep);
        let keep = arguments.keep.unwrap_or(before);
        let plan = (hours > 0).then_some(BackupPlan { hours, keep });
        return schedule(connection, application.id, service.name, plan).await;
    }
    if let Some(number) = arguments.delete {
        let one = (application.id, service.name.clone(), number);
        connection.change(&DELETE_BACKUP, one, &(), &action).await?;
        return connection.print(&json!({ "deleted": number }), |_| {
            format!("Deleted backup {number} of `{}`.", service.name)
        });
    }
    if let Some(number) = arguments.download {
        let one = (application.id, service.name, number);
        let content = client.stream(&DOWNLOAD, one, None).await;
        return write_out(
            connection,
            content.map_err(connection.failed(&action))?,
            &action,
        )
        .await;
    }
    wait_for_backup(
        connection,
        ServiceRef::new(application.id, &service.name),
        &action,
    )
    .await?;
    let accepted = match &arguments.adopt {
        None => client.change(&BACK_UP, names, &(), Some(&key)).await,
        Some(object) => {
            let request = AdoptRequest {
                application: application.id,
                service: service.name.clone(),
                object: object.clone(),
            };
            client.change(&ADOPT, (), &request, Some(&key)).await
        }
    };
    let accepted = accepted.map_err(connection.failed(action.clone()))?;
    let service = follow(
        connection,
        ServiceRef::new(application.id, &service.name),
        accepted,
        &action,
    )
    .await?;
    let created = service.backups.iter().max_by_key(|backup| backup.number);
    connection.print(&created, |_| describe_newest(&service))
}

/// The message about a backup that was just made.
pub(super) fn describe_newest(service: &ServiceView) -> String {
    let Some(backup) = service.backups.iter().max_by_key(|backup| backup.number) else {
        return "Made the backup, which newer ones have already replaced.".to_owned();
    };
    let consistency = backup
        .consistency
        .as_ref()
        .map(|one| format!(" {}", printable(&one.describe())));
    format!(
        "Made backup {} of `{}` ({}).{}",
        backup.number,
        service.name,
        ByteSize(backup.size),
        consistency.unwrap_or_default()
    )
}

async fn schedule(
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
            format!(
                "`{service}` is backed up every {hours}h, and the last {keep} backups are kept."
            )
        }
        None => format!("Stopped the scheduled backups of `{service}`."),
    })
}

/// Makes a backup that is kept for a week, and returns its number.
pub(super) async fn make_temporary(
    connection: &Connection,
    application: ApplicationId,
    service: &ServiceName,
    occasion: BackupReason,
) -> CommandResult<u64> {
    let action = format!("back up `{service}`");
    wait_for_backup(connection, ServiceRef::new(application, service), &action).await?;
    let names = (application, service.clone());
    let request = TemporaryRequest { occasion };
    let accepted = connection
        .change(&TEMPORARY, names, &request, &action)
        .await?;
    let backups = follow(
        connection,
        ServiceRef::new(application, service),
        accepted,
        &action,
    )
    .await?
    .backups;
    let created = backups
        .iter()
        .filter(|backup| backup.occasion == Some(occasion));
    let number = created.map(|backup| backup.number).max();
    number.ok_or_else(|| CommandError::failed(action, "the backup was deleted"))
}

/// A service of an application.
#[derive(Clone, Copy)]
pub(crate) struct ServiceRef<'a> {
    pub(crate) application: ApplicationId,
    pub(crate) service: &'a ServiceName,
}

impl<'a> ServiceRef<'a> {
    pub(crate) fn new(application: ApplicationId, service: &'a ServiceName) -> Self {
        Self {
            application,
            service,
        }
    }
}

/// Waits for a backup that is being made, such as the nightly one, because a service does one thing at a time.
pub(super) async fn wait_for_backup(
    connection: &Connection,
    names: ServiceRef<'_>,
    action: &str,
) -> CommandResult {
    let is_idle = |service: &ServiceView| service.under_way != Some(OrderView::BackUp);
    wait_until(connection, names, action, is_idle)
        .await
        .map(|_| ())
}

/// Shows the progress of a restore or a move until its job has ended. The caller reports a failure of the work.
pub(super) async fn show_job(
    connection: &Connection,
    job: Option<JobId>,
    action: &str,
) -> CommandResult {
    let Some(job) = job else { return Ok(()) };
    connection.inform(&format!("This is job {job}: `pm job abort {job}` ends it."));
    match crate::connection::follow::follow(connection, job, action).await {
        Err(error) if error.code != code::JOB_FAILED => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Shows the job of an order, and waits until that is done.
pub(super) async fn complete(
    connection: &Connection,
    names: ServiceRef<'_>,
    accepted: OrderAccepted,
    action: &str,
) -> CommandResult<ServiceView> {
    show_job(connection, accepted.job, action).await?;
    follow(connection, names, accepted, action).await
}

/// Waits until a task is done. It continues even if this command is interrupted.
pub(crate) async fn follow(
    connection: &Connection,
    names: ServiceRef<'_>,
    accepted: OrderAccepted,
    action: &str,
) -> CommandResult<ServiceView> {
    let at = accepted.at.as_ref();
    let names = at.map_or(names, |at| ServiceRef::new(at.application, &at.service));
    let has_ended = |service: &ServiceView| {
        let ended = service.ended.as_ref();
        ended.is_some_and(|ended| ended.order >= accepted.order)
    };
    let service = wait_until(connection, names, action, has_ended).await?;
    match service
        .ended
        .as_ref()
        .and_then(|ended| ended.failure.clone())
    {
        Some(reason) => Err(CommandError::failed(action, reason)),
        None => Ok(service),
    }
}

pub(super) async fn wait_until(
    connection: &Connection,
    ServiceRef {
        application,
        service,
    }: ServiceRef<'_>,
    action: &str,
    is_reached: impl Fn(&ServiceView) -> bool,
) -> CommandResult<ServiceView> {
    let mut is_spinning = false;
    loop {
        let mut services = connection
            .get(&VIEW, application, action)
            .await?
            .services
            .into_iter();
        let service = services.find(|one| one.name == *service);
        let service =
            service.ok_or_else(|| CommandError::failed(action, "the service was deleted"))?;
        if is_reached(&service) {
            connection.progress.clear();
            return Ok(service);
        }
        if !std::mem::replace(&mut is_spinning, true) {
            let job = service.job.map(|job| format!(" (job {job})"));
            connection
                .progress
                .spin(&format!("{action}{} …", job.unwrap_or_default()));
        }
        tokio::time::sleep_until(Instant::now() + POLL_INTERVAL).await;
    }
}
