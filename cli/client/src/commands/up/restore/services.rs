//! Restores the services of a restored cluster, each from the newest data that works.
//!
//! The old cluster went on after its backup. So the bucket may have newer backups than the state knows, and may have
//! lost the ones that it knows.

use common::api::applications::ServiceView;
use common::api::buckets::{ADOPT, AdoptRequest, UNKNOWN, UnknownBackup};
use common::api::services::RestoreRequest;
use common::api::{ApplicationView, NoQuery};
use common::time::Timestamp;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::ACTION;
use crate::commands::service::orders::{RestoreTarget, ServiceRef, wait_until};
use crate::commands::service::{describe_restore, follow_order, order_restore};
use crate::connection::{Connection, idempotency_key};
use crate::error::{CommandError, CommandResult, code};
use crate::terminal::output::{ago, local};
use crate::terminal::suggestion::typed_application;

/// The restores that are followed at once. The cluster decides how many of them run.
const CONCURRENCY: usize = 16;

/// A service whose data was on a lost machine.
struct LostService<'a> {
    connection: &'a Connection,
    application: &'a ApplicationView,
    service: &'a ServiceView,
}

/// Waits for the restores of an interrupted run. Another order would be refused, or replace their data with older data.
async fn wait_for_earlier_run(connection: &Connection) -> CommandResult {
    let applications = connection.client.applications(None, None).await;
    for application in applications.map_err(connection.failed(ACTION))? {
        let own = application.services.iter().filter(|service| service.of.is_none());
        for service in own.filter(|service| service.missing.is_some() && service.under_way.is_some()) {
            let service = ServiceRef::new(application.id, &service.name);
            wait_until(connection, service, ACTION, |service| service.under_way.is_none()).await?;
        }
    }
    Ok(())
}

/// Restores every service whose data is missing, in a cluster whose backup was `backup_time` then. Returns false if one could
/// not be restored.
pub(super) async fn restore_missing(connection: &Connection, backup_time: Timestamp) -> CommandResult<bool> {
    connection.inform(&format!(
        "The code, settings and secrets are from {} ({}).",
        local(backup_time),
        ago(backup_time)
    ));
    wait_for_earlier_run(connection).await?;
    let client = &connection.client;
    let found = tokio::try_join!(client.applications(None, None), client.get(&UNKNOWN, (), &NoQuery {}));
    let (applications, mut newer) = found.map_err(connection.failed(ACTION))?;
    newer.unknown.retain(|backup| backup.may_follow(backup_time));
    for failure in &newer.failures {
        connection.inform(&format!("notice: {failure}"));
    }
    let lost = applications.iter().flat_map(|application| {
        let services = application.services.iter().filter(|service| service.of.is_none() && service.missing.is_some());
        services.map(move |service| LostService { connection, application, service })
    });
    let restores = stream::iter(lost).map(async |lost| {
        let restored = lost.restore(&newer.unknown).await?;
        let (typed, name) = (typed_application(lost.application), &lost.service.name);
        connection.inform(&match &restored {
            Some(service) => describe_restore(lost.application, service),
            None => format!(
                "could not restore `{name}`: `pm service show {typed} {name}` says what you can do"
            ),
        });
        let data = restored.as_ref().and_then(|service| service.ended.as_ref()?.restored);
        if let Some(data) = data.filter(|data| data.at > backup_time) {
            connection.inform(&format!(
                "notice: `{name}` of `{}` is {} newer than its code and secrets: repeat any deployment or setting from after {}",
                lost.application.name, data.at.since(backup_time).rounded(), local(backup_time)
            ));
        }
        Ok::<_, CommandError>(restored.is_some())
    });
    let outcomes: Vec<bool> = restores.buffer_unordered(CONCURRENCY).try_collect().await?;
    Ok(!outcomes.contains(&false))
}

impl LostService<'_> {
    /// Adopts the newest of the `unknown` backups, and lets the cluster choose. If that fails, tries each backup.
    async fn restore(&self, unknown: &[UnknownBackup]) -> CommandResult<Option<ServiceView>> {
        let (connection, application, name) = (self.connection, self.application, &self.service.name);
        let action = format!("restore `{name}` of `{}`", application.name);
        let newest = unknown
            .iter()
            .find(|backup| backup.is_backup_of(application.workspace.as_str(), application.name.as_str(), name));
        let adopted = match newest {
            Some(backup) => match self.adopt(backup, &action).await {
                Err(error) if !is_unusable(&error) => return self.report(Err(error)),
                outcome => self.report(outcome)?,
            },
            None => None,
        };
        let numbers = adopted.as_ref().unwrap_or(self.service).sources().filter_map(|copy| copy.backup);
        for backup in [None].into_iter().chain(numbers.map(Some)) {
            let request = RestoreRequest { backup, ..RestoreRequest::default() };
            let target = RestoreTarget { application, service: name };
            let outcome = order_restore(connection, target, &request, &action).await;
            let is_unusable = outcome.as_ref().is_err_and(is_unusable);
            let restored = self.report(outcome)?;
            if !is_unusable {
                return Ok(restored);
            }
        }
        Ok(None)
    }

    async fn adopt(&self, backup: &UnknownBackup, action: &str) -> CommandResult<ServiceView> {
        let request = AdoptRequest {
            application: self.application.id,
            service: self.service.name.clone(),
            object: backup.object.clone(),
        };
        let accepted = self.connection.client.change(&ADOPT, (), &request, Some(&idempotency_key()?)).await;
        let accepted = accepted.map_err(self.connection.failed(action))?;
        follow_order(self.connection, ServiceRef::new(request.application, &request.service), accepted, action).await
    }

    /// Prints a failure, so that the next source can be tried. Only Ctrl-C ends the whole restore.
    fn report(&self, outcome: CommandResult<ServiceView>) -> CommandResult<Option<ServiceView>> {
        match outcome {
            Err(error) if error.code != code::INTERRUPTED => {
                self.connection.inform(&format!("notice: could not {}: {}", error.action, error.reason));
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }
}

/// True if the cluster has tried a source in vain. Only that justifies older data; after other errors, users try again.
fn is_unusable(error: &CommandError) -> bool {
    error.code == code::FAILED
}
