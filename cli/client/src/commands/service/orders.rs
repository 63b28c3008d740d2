//! Orders backups and restores, follows them, and describes their results.

use std::time::Duration;

use common::api::applications::{ApplicationView, ServiceView, VIEW};
use common::api::backups::{BackupReason, TEMPORARY, TemporaryRequest};
use common::api::services::{BackupView, OrderAccepted, OrderView, RESTORE, RestoreRequest, RestoredData};
use common::api::stories::NextStep;
use common::id::{ApplicationId, JobId, ServiceName};
use common::size::ByteSize;
use common::time::Timestamp;
use host::printable;

use crate::connection::Connection;
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::{ago, local};

/// The time between two requests for the state of a task.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A service with its application.
#[derive(Clone)]
pub(super) struct ApplicationService {
    pub(super) application: ApplicationView,
    pub(super) service: ServiceView,
}

/// Makes a backup that is kept for a week, and returns it.
pub(super) async fn make_temporary(
    connection: &Connection,
    application: ApplicationId,
    service: &ServiceName,
    occasion: BackupReason,
) -> CommandResult<BackupView> {
    let action = format!("back up `{service}`");
    wait_for_backup(connection, ServiceRef::new(application, service), &action).await?;

    let names = (application, service.clone());
    let request = TemporaryRequest { occasion };
    let accepted = connection.change(&TEMPORARY, names, &request, &action).await?;
    let backups = follow(connection, ServiceRef::new(application, service), accepted, &action).await?.backups;

    backups
        .into_iter()
        .filter(|backup| backup.occasion == Some(occasion) && !backup.is_before_release)
        .max_by_key(|backup| backup.number)
        .ok_or_else(|| CommandError::failed(action, "the backup was deleted"))
}

/// A service of an application.
#[derive(Clone, Copy)]
pub(crate) struct ServiceRef<'a> {
    pub(crate) application: ApplicationId,
    pub(crate) service: &'a ServiceName,
}

impl<'a> ServiceRef<'a> {
    pub(crate) fn new(application: ApplicationId, service: &'a ServiceName) -> Self {
        Self { application, service }
    }
}

/// Waits for a backup that is being made, such as the nightly one, because a service does one thing at a time.
pub(super) async fn wait_for_backup(connection: &Connection, names: ServiceRef<'_>, action: &str) -> CommandResult {
    let is_idle = |service: &ServiceView| service.under_way != Some(OrderView::BackUp);
    wait_until(connection, names, action, is_idle).await.map(|_| ())
}

/// Shows the progress of a restore or a move until its job has ended. The caller reports a failure of the work.
/// Returns the next steps of a job that has succeeded.
pub(super) async fn show_job(
    connection: &Connection,
    job: Option<JobId>,
    action: &str,
) -> CommandResult<Vec<NextStep>> {
    let Some(job) = job else { return Ok(Vec::new()) };
    connection.inform(&format!("This is job {job}: `pm job abort {job}` ends it."));
    match crate::connection::follow::follow(connection, job, action).await {
        Err(error) if error.code != code::JOB_FAILED => Err(error),
        Err(_) => Ok(Vec::new()),
        Ok(view) => Ok(view.next_steps),
    }
}

/// Shows the job of an order, and waits until the order is done.
pub(super) async fn complete(
    connection: &Connection,
    names: ServiceRef<'_>,
    accepted: OrderAccepted,
    action: &str,
) -> CommandResult<ServiceView> {
    show_job(connection, accepted.job, action).await?;
    follow(connection, names, accepted, action).await
}

/// Waits until an order is done. The cluster continues with the order even if this command is interrupted.
pub(crate) async fn follow(
    connection: &Connection,
    names: ServiceRef<'_>,
    accepted: OrderAccepted,
    action: &str,
) -> CommandResult<ServiceView> {
    // The result may appear on the managed server's service instead.
    let names = accepted.at.as_ref().map_or(names, |origin| ServiceRef::new(origin.application, &origin.service));
    let has_ended = |service: &ServiceView| service.ended.as_ref().is_some_and(|ended| ended.order >= accepted.order);

    let service = wait_until(connection, names, action, has_ended).await?;
    match service.ended.as_ref().and_then(|ended| ended.failure.clone()) {
        Some(reason) => Err(CommandError::failed(action, reason)),
        None => Ok(service),
    }
}

/// Polls a service until `is_reached` accepts it, and returns that view of the service.
pub(crate) async fn wait_until(
    connection: &Connection,
    ServiceRef { application, service }: ServiceRef<'_>,
    action: &str,
    mut is_reached: impl FnMut(&ServiceView) -> bool,
) -> CommandResult<ServiceView> {
    let mut is_spinning = false;
    loop {
        let services = connection.get(&VIEW, application, action).await?.services;
        let Some(service) = services.into_iter().find(|view| view.name == *service) else {
            return Err(CommandError::failed(action, "the service was deleted"));
        };

        if is_reached(&service) {
            connection.progress.clear();
            return Ok(service);
        }

        if !is_spinning {
            is_spinning = true;
            let job = service.job.map(|job| format!(" (job {job})"));
            connection.progress.spin(&format!("{action}{} …", job.unwrap_or_default()));
        }
        host::delay(POLL_INTERVAL).await;
    }
}

/// The service whose data is replaced.
#[derive(Clone, Copy)]
pub(crate) struct RestoreTarget<'a> {
    pub(crate) application: &'a ApplicationView,
    pub(crate) service: &'a ServiceName,
}

/// Warns about the replaced data that a restore will delete, and about migrations that its data may lack. `source` is
/// set if the restore reads one of the service's own backups.
pub(super) fn warn_before_restore(
    connection: &Connection,
    service: &ServiceView,
    source: Option<&BackupView>,
    data_time: Option<Timestamp>,
) {
    let migration_warning = data_time.and_then(|time| service.migration_warning(time));
    for warning in service.displacement_warning(source).into_iter().chain(migration_warning) {
        connection.warn(warning);
    }
}

/// Repeats the warnings of a backup that is about to be restored.
pub(super) fn warn_about_backup(connection: &Connection, backup: &BackupView) {
    for warning in &backup.warnings {
        connection.warn(format!("backup {}: {}", backup.number, printable(&warning.message)));
    }
}

/// Orders a restore, and returns the service as it is afterwards.
pub(crate) async fn run_restore(
    connection: &Connection,
    target: RestoreTarget<'_>,
    request: &RestoreRequest,
    action: &str,
) -> CommandResult<ServiceView> {
    let (service, _) = restore_with_next_steps(connection, target, request, action).await?;
    Ok(service)
}

/// Like [`run_restore`], and also returns the commands that bring back the replaced data.
pub(super) async fn restore_with_next_steps(
    connection: &Connection,
    RestoreTarget { application, service }: RestoreTarget<'_>,
    request: &RestoreRequest,
    action: &str,
) -> CommandResult<(ServiceView, Vec<NextStep>)> {
    wait_for_backup(connection, ServiceRef::new(application.id, service), action).await?;

    let names = (application.id, service.clone());
    let accepted = connection.change(&RESTORE, names, request, action).await?;
    let next_steps = show_job(connection, accepted.job, action).await?;
    let after = follow(connection, ServiceRef::new(application.id, service), accepted, action).await?;
    Ok((after, next_steps))
}

/// The message about a backup that was just made.
pub(super) fn describe_newest(service: &ServiceView) -> String {
    let Some(backup) = service.backups.iter().max_by_key(|backup| backup.number) else {
        return "Made the backup, which newer ones have already replaced.".to_owned();
    };

    let consistency = backup.consistency.as_ref().map(|consistency| format!(" {}", printable(&consistency.describe())));
    let warnings: Vec<String> =
        backup.warnings.iter().map(|warning| format!("\nwarning: {}", printable(&warning.message))).collect();
    format!(
        "Made backup {} of `{}` ({}).{}{}",
        backup.number,
        service.name,
        ByteSize(backup.size),
        consistency.unwrap_or_default(),
        warnings.concat()
    )
}

/// The source of the restore that has just ended.
pub(super) fn restored_data(service: &ServiceView) -> Option<RestoredData> {
    service.ended.as_ref()?.restored
}

/// The sentence about the age of the restored data, with a leading space; empty if the cluster does not report it.
pub(super) fn describe_time(service: &ServiceView) -> String {
    restored_data(service)
        .map(|source| format!(" The data is from {} ({}).", local(source.at), ago(source.at)))
        .unwrap_or_default()
}

/// The message about a restore whose source the cluster has chosen.
pub(crate) fn describe_restore(application: &ApplicationView, service: &ServiceView) -> String {
    let source = match restored_data(service).map(|source| source.backup) {
        Some(Some(number)) => format!("backup {number}"),
        Some(None) => "the archive".to_owned(),
        None => "the last backup".to_owned(),
    };
    format!("Restored {source} into `{}` of `{}`.{}", service.name, application.name, describe_time(service))
}
