//! The duty that announces the deletion of expired applications, and then deletes them.

use std::sync::Arc;
use std::time::Duration;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Expire};
use pacemaker_views::applications;

use crate::duties::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::http::{Api, ApiResult, check_space, keeping_deletion};

/// The pause after a deletion was refused, or began and may fail in its final backup.
const RETRY_DELAY: Duration = Duration::from_secs(3600);

/// Lets applications expire.
#[derive(Clone)]
pub(crate) struct Expiries(pub(crate) Arc<Api>);

impl Duty for Expiries {
    type Key = ApplicationId;
    /// None once the command has been proposed.
    type Task = Option<Expire>;

    const POLL_DELAY: Duration = Duration::from_secs(60);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Option<Expire>)> {
        applications::due_expiries(state, self.0.replica.now())
            .into_iter()
            .map(|expire| (expire.application, Some(expire)))
            .collect()
    }

    async fn attempt(&self, task: &mut Option<Expire>) -> AttemptOutcome {
        let Some(expire) = task.take() else {
            return AttemptOutcome::Done;
        };

        let application = expire.application;
        match Box::pin(expiry_command(&self.0, expire)).await {
            Ok(Some(command)) => {
                if let Err(reason) = propose_as_platform(&self.0.proposer, command).await {
                    tracing::warn!(%application, reason, "could not let an application expire");
                }
            }
            Ok(None) => {}
            Err(failure) => {
                let reason = failure.detail();
                tracing::warn!(%application, reason, "could not prepare the deletion of an expired application");
            }
        }
        AttemptOutcome::RetryAfter(RETRY_DELAY)
    }
}

/// The command that announces the deletion, or begins it. None if the deletion is no longer due.
///
/// As in any other deletion, found files are kept first, or prevent it.
async fn expiry_command(api: &Api, expire: Expire) -> ApiResult<Option<Command>> {
    let id = expire.application;
    let is_announced = api
        .replica
        .read(|state| state.applications().get(&id).is_some_and(|application| application.expires.is_some()));

    if is_announced && let Some(command) = keeping_deletion(api, id).await? {
        check_space(api, id).await?;
        // Only `Expire` checks again that the deletion is due, and the search has taken some time.
        let now = api.replica.now();
        let is_due = api.replica.read(|state| applications::due_expiries(state, now).contains(&expire));
        return Ok(is_due.then_some(command));
    }

    Ok(Some(Command::Expire(expire)))
}
