//! The duty that restarts applications, one at a time, after a change of the isolation.

use std::time::Duration;

use pacemaker_core::State;
use pacemaker_core::command::{Command, ContinueIsolation};
use pacemaker_core::isolation::change::next_isolation_restart;
use pacemaker_raft::Proposer;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};

/// The pause after a proposal has failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Begins the restarts.
#[derive(Clone, Debug)]
pub(crate) struct IsolationRestarts {
    pub(crate) proposer: Proposer,
}

impl Duty for IsolationRestarts {
    type Key = ();
    /// None once the command has been proposed.
    type Task = Option<ContinueIsolation>;

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        match next_isolation_restart(state) {
            Some(next) => vec![((), Some(next))],
            None => Vec::new(),
        }
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        let Some(next) = task.take() else {
            return AttemptOutcome::Done;
        };
        match propose_as_platform(&self.proposer, Command::ContinueIsolation(next)).await {
            Ok(()) => AttemptOutcome::Done,
            Err(reason) => {
                tracing::debug!(
                    application = %next.application,
                    reason,
                    "could not begin a restart for the isolation: trying again"
                );
                AttemptOutcome::RetryAfter(RETRY_DELAY)
            }
        }
    }
}
