//! Replaces the data of a service with a backup, with its data at an earlier time, or with another service's data.

use std::iter::once;

use common::api::ProblemCode;
use common::api::applications::ServiceView;
use common::api::services::{BackupView, Origin, RESTORE, RestoreRequest};
use common::api::stories::NextStep;
use common::id::ServiceName;
use common::time::Timestamp;
use serde_json::json;

use super::orders::{
    ApplicationService, RestoreTarget, ServiceRef, describe_time, restore_with_next_steps, restored_data, wait_until,
    warn_about_backup, warn_before_restore,
};
use crate::commands::job::describe_next_step;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::{ago, local};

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
    pub(super) service: &'a ApplicationService,
    pub(super) moment: Moment,
}

/// The result of a restore.
pub(super) struct RestoreOutcome {
    /// The number of the backup that was restored; none if the data was read from an archive or a server.
    pub(super) backup: Option<u64>,
    /// The service as it is afterwards.
    service: ServiceView,
    /// The commands that bring back the replaced data.
    next_steps: Vec<NextStep>,
}

impl DataSource<'_> {
    /// Warns about what replacing the data of `target` would delete, and about migrations that this data may lack.
    pub(super) fn warn_before_replacing(self, connection: &Connection, target: &ApplicationService) {
        let (backup, data_time) = match self.moment {
            Moment::Backup(number) => {
                let backup = self.service.service.backups.iter().find(|backup| backup.number == number);
                (backup, backup.map(BackupView::data_time))
            }
            Moment::Time(to) => (None, Some(to)),
            Moment::Present => (None, None),
        };

        if let Some(backup) = backup {
            warn_about_backup(connection, backup);
        }
        let own_backup = if self.service.application.id == target.application.id { backup } else { None };
        warn_before_restore(connection, &target.service, own_backup, data_time);
    }

    /// Restores this data into a service, or next to the service's live data if `copy` has a name.
    pub(super) async fn restore(
        self,
        connection: &Connection,
        ApplicationService { application, service }: &ApplicationService,
        copy: Option<&ServiceName>,
        action: &str,
    ) -> CommandResult<RestoreOutcome> {
        let ApplicationService { application: source_application, service: source_service } = self.service;
        let is_other_service = source_application.id != application.id || source_service.name != service.name;
        let mut request = RestoreRequest {
            belongs_to: is_other_service
                .then(|| Origin { application: source_application.id, service: source_service.name.clone() }),
            copy: copy.cloned(),
            ..RestoreRequest::default()
        };

        if let Moment::Time(to) = self.moment {
            connection.inform(&format!(
                "Recovering `{}` as it was at {} ({}).",
                source_service.name,
                local(to),
                ago(to)
            ));
        }

        let target = RestoreTarget { application, service: &service.name };
        match self.moment {
            Moment::Backup(number) => request.backup = Some(number),
            Moment::Time(to) => request.to = Some(to),
            Moment::Present => request.clone = true,
        }
        let Some(backup) = request.backup else {
            return run_job(connection, target, &request, action).await;
        };

        let (after, next_steps) = restore_with_next_steps(connection, target, &request, action)
            .await
            .map_err(|error| suggest_exact_data(error, self.moment))?;
        Ok(RestoreOutcome { backup: Some(backup), service: after, next_steps })
    }
}

/// Starts and follows the job that restores the data of a time or of another service.
async fn run_job(
    connection: &Connection,
    target: RestoreTarget<'_>,
    request: &RestoreRequest,
    action: &str,
) -> CommandResult<RestoreOutcome> {
    let id = target.application.id;
    let moment = request.to.map_or(Moment::Present, Moment::Time);
    let accepted = connection
        .change(&RESTORE, (id, target.service.clone()), request, action)
        .await
        .map_err(|error| suggest_exact_data(error, moment))?;
    let job = accepted.job.ok_or_else(|| CommandError::failed(action, "the cluster has named no job"))?;

    connection.inform(&format!("This is job {job}: `pm job abort {job}` ends it."));
    let view = follow(connection, job, action).await?;
    let backup = view.story.backup;

    // The job has ended, so this only fetches the service.
    let after = wait_until(connection, ServiceRef::new(id, target.service), action, |_| true).await?;
    Ok(RestoreOutcome { backup, service: after, next_steps: view.next_steps })
}

/// If the restore needs an approval, adds the option with which to repeat the command. An approval covers only the
/// data that was requested, but `--file` and `--to latest` mean different data each time.
fn suggest_exact_data(error: CommandError, moment: Moment) -> CommandError {
    if error.code != ProblemCode::ApprovalRequired || matches!(moment, Moment::Present) {
        return error;
    }
    error.next(format!("then name the data for `pm service restore` with `{}`", moment.flag()))
}

/// Replaces the data of a service, and prints the result. `message` receives a name for the restored data, and
/// returns the first words of the printed sentence.
pub(super) async fn replace(
    connection: &Connection,
    target: &ApplicationService,
    source: DataSource<'_>,
    message: impl FnOnce(String) -> String,
) -> CommandResult {
    let ApplicationService { application, service } = target;
    let action = format!("restore a service of `{}`", application.name);
    let RestoreOutcome { backup, service: after, next_steps } =
        source.restore(connection, target, None, &action).await?;

    // Data that an earlier restore replaced does not undo this restore.
    let replaced = replaced_data_backup(&after).filter(|number| Some(*number) != replaced_data_backup(service));
    let result = json!({ "backup": backup, "replaced": replaced, "at": restored_data(&after).map(|data| data.at) });
    connection.print(&result, |_| {
        let summary = format!(
            "{} into `{}` of `{}`.{}",
            message(describe_source(backup)),
            service.name,
            application.name,
            describe_time(&after)
        );
        let sentences: Vec<String> = once(summary).chain(next_steps.iter().map(describe_next_step)).collect();
        sentences.join(" ")
    })
}

/// The data that was restored, such as `backup 3`.
pub(super) fn describe_source(backup: Option<u64>) -> String {
    backup.map_or_else(|| "the archive".to_owned(), |number| format!("backup {number}"))
}

/// The number of the backup that has the most recently replaced data.
pub(super) fn replaced_data_backup(service: &ServiceView) -> Option<u64> {
    service.backups.iter().find(|backup| backup.is_replaced_data()).map(|backup| backup.number)
}
