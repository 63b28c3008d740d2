//! The duty that announces the deletion of expired applications, and then deletes them.

use std::sync::Arc;
use std::time::Duration;

use common::id::ApplicationId;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Expire};
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::applications;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The pause after a deletion was refused, or began and may fail in its final backup.
const RETRY_DELAY: Duration = Duration::from_secs(3600);

/// Lets applications expire.
#[derive(Clone, Debug)]
pub(crate) struct Expiries {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
}

impl Duty for Expiries {
    type Key = ApplicationId;
    /// None once the command has been proposed.
    type Task = Option<Expire>;

    const POLL_DELAY: Duration = Duration::from_secs(60);

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Option<Expire>)> {
        applications::due_expiries(state, self.replica.now())
            .into_iter()
            .map(|expire| (expire.application, Some(expire)))
            .collect()
    }

    async fn attempt(&self, task: &mut Option<Expire>) -> AttemptOutcome {
        let Some(expire) = task.take() else {
            return AttemptOutcome::Done;
        };
        if let Err(reason) = propose_as_platform(&self.proposer, Command::Expire(expire)).await {
            tracing::warn!(application = %expire.application, reason, "could not let an application expire");
        }
        AttemptOutcome::RetryAfter(RETRY_DELAY)
    }
}
