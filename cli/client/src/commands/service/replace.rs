//! Replaces the data of a service with a backup, with that of a time, or with that of another service.

use common::api::ProblemCode;
use common::api::applications::ServiceView;
use common::api::backups::BackupReason;
use common::api::services::{Origin, RESTORE, RestoreRequest};
use common::id::ServiceName;
use common::protocol::Feature;
use common::time::Timestamp;
use serde_json::json;

use super::orders::{
    RestoreTarget, Service, ServiceRef, describe_time, make_temporary, restored, run_restore, wait_until,
};
use super::recover;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::typed_application;

/// The state of a service's data that is restored.
#[derive(Clone, Copy)]
pub(super) enum Moment {
    Backup(u64),
    Time(Timestamp),
    Present,
}

impl Moment {
    /// The option of `pm service restore` that names exactly this state.
    pub(super) fn flag(self) -> String {
        match self {
            Self::Backup(number) => format!("--backup {number}"),
            Self::Time(to) => format!("--to {to}"),
            Self::Present => String::new(),
        }
    }
}

/// The data of a service at some moment.
#[derive(Clone, Copy)]
pub(super) struct DataSource<'a> {
    pub(super) service: &'a Service,
    pub(super) moment: Moment,
}

impl DataSource<'_> {
    /// Restores it into a service, or next to that as a copy. Returns the number of its backup, and that service.
    pub(super) async fn restore(
        self,
        connection: &Connection,
        (application, service): &Service,
        copy: Option<&ServiceName>,
        action: &str,
    ) -> CommandResult<(u64, ServiceView)> {
        let (source, of) = self.service;
        let is_other = source.id != application.id || of.name != service.name;
        let mut request = RestoreRequest {
            of: is_other.then(|| Origin { application: source.id, service: of.name.clone() }),
            copy: copy.cloned(),
            ..RestoreRequest::default()
        };
        if let Moment::Time(to) = self.moment {
            connection.inform(&format!("Recovering `{}` as it was at {} ({}).", of.name, local(to), ago(to)));
        }
        let target = RestoreTarget { application, service: &service.name };
        let backup = match self.moment {
            Moment::Backup(number) => number,
            moment if connection.supports(Feature::RestoreJobs, action).await? => {
                match moment {
                    Moment::Time(to) => request.to = Some(to),
                    Moment::Backup(_) | Moment::Present => request.clone = true,
                }
                return run_job(connection, target, &request, action).await;
            }
            Moment::Time(to) => recover::make_backup(connection, self.service, to).await?,
            Moment::Present => make_temporary(connection, source.id, &of.name, BackupReason::Clone).await?,
        };
        request.backup = Some(backup);
        let after = run_restore(connection, target, &request, action).await;
        Ok((backup, after.map_err(|error| name_data(error, Moment::Backup(backup)))?))
    }
}

/// Follows the job that makes a backup and restores it.
async fn run_job(
    connection: &Connection,
    target: RestoreTarget<'_>,
    request: &RestoreRequest,
    action: &str,
) -> CommandResult<(u64, ServiceView)> {
    let (id, moment) = (target.application.id, request.to.map_or(Moment::Present, Moment::Time));
    let accepted = connection.change(&RESTORE, (id, target.service.clone()), request, action).await;
    let job = accepted.map_err(|error| name_data(error, moment))?.job;
    let job = job.ok_or_else(|| CommandError::failed(action, "the cluster has named no job"))?;
    connection.inform(&format!("This is job {job}: `pm job abort {job}` ends it."));
    let backup = follow(connection, job, action).await?.story.backup.unwrap_or_default();
    let after = wait_until(connection, ServiceRef::new(id, target.service), action, |_| true).await?;
    Ok((backup, after))
}

/// An approval covers only the same data, but `--file` and `--to latest` mean other data each time.
fn name_data(error: CommandError, moment: Moment) -> CommandError {
    if error.code != ProblemCode::ApprovalRequired || matches!(moment, Moment::Present) {
        return error;
    }
    error.next(format!("then name the data for `pm service restore` with `{}`", moment.flag()))
}

/// Replaces the data of a service, and prints the result. `message` makes its beginning from the backup's number.
pub(super) async fn replace(
    connection: &Connection,
    target: &Service,
    source: DataSource<'_>,
    message: impl FnOnce(u64) -> String,
) -> CommandResult {
    let (application, service) = target;
    let action = format!("restore a service of `{}`", application.name);
    let (backup, after) = source.restore(connection, target, None, &action).await?;
    let replaced = replaced(&after).filter(|number| Some(*number) != replaced(service));
    let result = json!({ "backup": backup, "replaced": replaced, "at": restored(&after).map(|data| data.at) });
    connection.print(&result, |_| {
        let (typed, name) = (typed_application(application), &service.name);
        let undo = replaced.map(|number| {
            format!(" The replaced data is kept for a week: `pm service restore {typed} {name} --backup {number}` restores it.")
        });
        format!("{} into `{name}` of `{}`.{}{}", message(backup), application.name, describe_time(&after), undo.unwrap_or_default())
    })
}

/// The number of the most recently replaced data.
pub(super) fn replaced(service: &ServiceView) -> Option<u64> {
    let mut backups = service.backups.iter();
    Some(backups.find(|backup| backup.is_replaced_data())?.number)
}
