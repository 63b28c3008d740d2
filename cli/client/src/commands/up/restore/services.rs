//! Restores the services of a restored cluster, each from the newest data that works.
//!
//! The old cluster kept running after its backup was made. So the bucket may have backups of services that are newer
//! than the restored state knows, and may no longer have the backups that the state lists.
//!
//! The cluster holds each application until all its data is back, and then starts it.

use std::collections::VecDeque;

use common::api::applications::ServiceView;
use common::api::buckets::{ADOPT, AdoptRequest, UNKNOWN, UnknownBackup};
use common::api::services::{RESTORE, RestoreRequest};
use common::api::{ApplicationView, NoQuery};
use common::data_ages::{self, DataAge, DataRole};
use common::size::ByteSize;
use common::time::Timestamp;
use common::workspace::PREVIEW_OF;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::ACTION;
use crate::commands::service::orders::{RestoreTarget, ServiceRef, wait_until};
use crate::commands::service::resume::{QueueConsent, resume, resume_workers};
use crate::commands::service::{describe_restore, follow_order, order_restore};
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::application_argument;

/// The restores that are followed at once. The cluster decides how many of them run.
const CONCURRENCY: usize = 16;

/// A service whose data was on a lost machine.
struct LostService<'a> {
    connection: &'a Connection,
    application: &'a ApplicationView,
    service: &'a ServiceView,
}

/// True for a service of the application itself whose data is missing.
fn is_lost(service: &ServiceView) -> bool {
    service.belongs_to.is_none() && service.missing.is_some()
}

/// Waits for the restores that an interrupted run has ordered. A second order would be refused, or would replace the
/// restored data with older data.
async fn wait_for_earlier_run(connection: &Connection) -> CommandResult {
    let applications = connection.client.applications(None, None).await.map_err(connection.failed(ACTION))?;
    for application in applications {
        for service in application.services.iter().filter(|service| is_lost(service) && service.under_way.is_some()) {
            let service = ServiceRef::new(application.id, &service.name);
            wait_until(connection, service, ACTION, |service| service.under_way.is_none()).await?;
        }
    }
    Ok(())
}

/// Gives up the lost data of previews, which have no scheduled backups. Otherwise, no restore would ever be complete.
async fn start_previews_empty(connection: &Connection) -> CommandResult {
    let client = &connection.client;
    let (applications, workspaces) =
        tokio::try_join!(client.applications(None, None), client.workspaces()).map_err(connection.failed(ACTION))?;

    for application in &applications {
        let is_preview = workspaces
            .iter()
            .any(|workspace| workspace.stub == application.workspace && workspace.tags.contains_key(PREVIEW_OF));
        if !is_preview {
            continue;
        }

        for service in &application.services {
            if !is_lost(service) || service.sources().next().is_some() {
                continue;
            }
            let request = RestoreRequest { empty: true, ..RestoreRequest::default() };
            connection.change(&RESTORE, (application.id, service.name.clone()), &request, ACTION).await?;
            connection.inform(&format!(
                "notice: `{}` of the preview in `{}` starts empty, because previews are not backed up",
                service.name, application.workspace
            ));
        }
    }

    Ok(())
}

/// Restores every service whose data is missing, in a cluster whose backup was made at `backup_time`. Returns false if
/// a service could not be restored.
pub(super) async fn restore_missing(
    connection: &Connection,
    backup_time: Timestamp,
    consent: QueueConsent,
) -> CommandResult<bool> {
    connection.inform(&format!(
        "The code, settings and secrets are from {} ({}).",
        local(backup_time),
        ago(backup_time)
    ));
    wait_for_earlier_run(connection).await?;
    start_previews_empty(connection).await?;

    let client = &connection.client;
    let (applications, objects) =
        tokio::try_join!(client.applications(None, None), client.get(&UNKNOWN, (), &NoQuery {}))
            .map_err(connection.failed(ACTION))?;
    for failure in &objects.failures {
        connection.inform(&format!("notice: {failure}"));
    }

    let lost_services = applications.iter().flat_map(|application| {
        application.services.iter().filter(|service| is_lost(service)).map(move |service| LostService {
            connection,
            application,
            service,
        })
    });
    let restores = stream::iter(lost_services).map(async |lost| {
        let restored = lost.restore(&objects.unknown, backup_time).await?;
        lost.print_result(restored.as_ref(), backup_time);
        Ok::<_, CommandError>((lost.application.id, restored))
    });
    let outcomes: Vec<_> = restores.buffer_unordered(CONCURRENCY).try_collect().await?;
    let is_complete = outcomes.iter().all(|(_, restored)| restored.is_some());

    for application in &applications {
        let ages: Vec<DataAge> = outcomes
            .iter()
            .filter(|(id, _)| *id == application.id)
            .filter_map(|(_, restored)| age_of(restored.as_ref()?))
            .collect();
        for difference in data_ages::describe_differences(&application.name, &ages) {
            connection.inform(&format!("notice: {difference}"));
        }

        // An application without lost data of its own may wait for another application's, which may stay missing.
        if application.services.iter().any(is_lost) || (application.is_held_for_restore && is_complete) {
            resume(connection, application.id, consent).await?;
        } else if application.is_held_for_restore || application.has_older_queue {
            resume_workers(connection, application.id, consent).await?;
        }
    }

    Ok(is_complete)
}

/// The age of the data that a service in use was restored with.
fn age_of(service: &ServiceView) -> Option<DataAge> {
    if !service.is_used {
        return None;
    }

    let role = DataRole::of(service.kind.as_ref()?.as_str())?;
    Some(DataAge { service: service.name.clone(), role, at: service.ended.as_ref()?.restored?.at })
}

impl LostService<'_> {
    /// Adopts the newest of the `unknown` backups, and lets the cluster choose the source. If that source is unusable,
    /// tries each backup in turn. Returns the restored service, or none if it could not be restored.
    async fn restore(&self, unknown: &[UnknownBackup], backup_time: Timestamp) -> CommandResult<Option<ServiceView>> {
        let connection = self.connection;
        let application = self.application;
        let name = &self.service.name;
        let action = format!("restore `{name}` of `{}`", application.name);

        let adopted = match self.newest_backup(unknown, backup_time) {
            Some(backup) => match self.adopt_backup(backup, &action).await {
                // The backup may be good, so do not fall back to older data.
                Err(error) if !is_unusable(&error) => return self.report_failure(Err(error)),
                outcome => self.report_failure(outcome)?,
            },
            None => None,
        };

        let service = adopted.as_ref().unwrap_or(self.service);
        let mut best_time = service.sources().next().and_then(|copy| copy.at);
        // Without a number, the cluster chooses the source.
        let numbers = service.sources().filter_map(|copy| copy.backup);
        let mut candidates: VecDeque<Option<u64>> = [None].into_iter().chain(numbers.map(Some)).collect();

        while let Some(backup) = candidates.pop_front() {
            let request = RestoreRequest { backup, ..RestoreRequest::default() };
            let target = RestoreTarget { application, service: name };
            let outcome = order_restore(connection, target, &request, &action).await;
            let may_try_next = outcome.as_ref().is_err_and(is_unusable);
            let restored = self.report_failure(outcome)?;
            if !may_try_next {
                return Ok(restored);
            }

            // If the cluster has found a gap in the archive, it now chooses the times before that gap.
            let time = self.time_of_best_source(&action).await?;
            if time.is_some() && time < best_time {
                best_time = time;
                candidates.push_front(None);
            }
        }
        Ok(None)
    }

    async fn time_of_best_source(&self, action: &str) -> CommandResult<Option<Timestamp>> {
        let service = ServiceRef::new(self.application.id, &self.service.name);
        let service = wait_until(self.connection, service, action, |_| true).await?;
        Ok(service.sources().next().and_then(|copy| copy.at))
    }

    /// The newest of the `unknown` objects that is a backup of the service. Names newer objects that may be backups.
    fn newest_backup<'a>(&self, unknown: &'a [UnknownBackup], backup_time: Timestamp) -> Option<&'a UnknownBackup> {
        let application = self.application;
        let name = &self.service.name;
        let newest_copy = self.service.sources().filter_map(|copy| copy.at).max();

        for backup in unknown {
            let is_candidate = backup.belongs_to(application.workspace.as_str(), application.name.as_str(), name)
                && backup.may_be_newest(backup_time, newest_copy);
            if !is_candidate {
                continue;
            }
            if backup.is_adoptable(self.service.kind.as_ref()) {
                return Some(backup);
            }
            if backup.content().is_none() {
                self.connection.inform(&format!(
                    "notice: skipping an object of `{name}` from {} ({}), because it may be replaced data: if it is a \
                     backup, `pm service backup {} {name} --adopt {}` adds it",
                    local(backup.at),
                    ByteSize(backup.size),
                    application_argument(application),
                    backup.object
                ));
            }
        }
        None
    }

    /// Adds a backup from the bucket to the backups of the service, and returns the service with it.
    async fn adopt_backup(&self, backup: &UnknownBackup, action: &str) -> CommandResult<ServiceView> {
        let request = AdoptRequest {
            application: self.application.id,
            service: self.service.name.clone(),
            object: backup.object.clone(),
        };
        let accepted = self
            .connection
            .client
            .change(&ADOPT, (), &request, Some(&idempotency_key()?))
            .await
            .map_err(self.connection.failed(action))?;
        follow_order(self.connection, ServiceRef::new(request.application, &request.service), accepted, action).await
    }

    /// Prints a failure, so that the next source can be tried. Only Ctrl-C ends the whole restore.
    fn report_failure(&self, outcome: CommandResult<ServiceView>) -> CommandResult<Option<ServiceView>> {
        match outcome {
            Err(error) if error.code != code::INTERRUPTED => {
                self.connection.inform(&format!("notice: could not {}: {}", error.action, error.reason));
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Prints how the restore has ended, and a notice if the data is newer than the backup of the cluster.
    fn print_result(&self, restored: Option<&ServiceView>, backup_time: Timestamp) {
        let name = &self.service.name;
        let Some(service) = restored else {
            let application = application_argument(self.application);
            self.connection.inform(&format!(
                "could not restore `{name}`: `pm service show {application} {name}` says what you can do"
            ));
            return;
        };
        self.connection.inform(&describe_restore(self.application, service));

        if let Some(data) = service.ended.as_ref().and_then(|ended| ended.restored)
            && data.at > backup_time
        {
            self.connection.inform(&format!(
                "notice: `{name}` of `{}` is {} newer than its code and secrets: \
                 repeat any deployment or setting from after {}",
                self.application.name,
                data.at.since(backup_time).rounded(),
                local(backup_time)
            ));
        }
    }
}

/// True if the cluster has tried a source, and the source did not work. Only that justifies restoring older data. After
/// any other error, the user runs the command again.
fn is_unusable(error: &CommandError) -> bool {
    error.code == code::FAILED
}
