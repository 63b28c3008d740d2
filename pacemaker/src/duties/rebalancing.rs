//! The duty that plans the next move of a rebalancing.

use std::sync::Arc;
use std::time::Duration;

use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::procedures;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::leader::Leader;

/// The pause while reports are missing, or after a move was refused because the cluster has changed.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Continues the rebalancing.
#[derive(Clone, Debug)]
pub(crate) struct RebalanceDuty {
    pub(crate) proposer: Proposer,
    pub(crate) leader: Leader,
    pub(crate) replica: Arc<Replica>,
}

impl Duty for RebalanceDuty {
    type Key = ();
    type Task = ();

    fn due(&mut self, state: &State) -> Vec<((), ())> {
        if procedures::due_rebalancing(state).is_some() { vec![((), ())] } else { Vec::new() }
    }

    async fn attempt(&self, (): &mut ()) -> AttemptOutcome {
        if self.replica.read(procedures::due_rebalancing).is_none() {
            return AttemptOutcome::Done;
        }

        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.unwrap_or_default();
        if let Some(next) = self.replica.read(|state| procedures::continue_rebalancing(state, &reports)) {
            match propose_as_platform(&self.proposer, Command::ContinueRebalancing(next)).await {
                Ok(()) => return AttemptOutcome::Done,
                Err(reason) => {
                    tracing::debug!(reason, "could not begin the next move: planning again");
                }
            }
        }
        AttemptOutcome::RetryAfter(RETRY_DELAY)
    }
}
