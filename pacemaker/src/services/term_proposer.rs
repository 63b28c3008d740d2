//! Proposes the commands of the services' duty, fenced by the leader's term.

use pacemaker_core::command::{Command, Outcome, Rejection};
use pacemaker_raft::{ProposeError, Proposer};

/// Proposes commands only while this pacemaker leads in this term.
#[derive(Clone, Debug)]
pub(super) struct TermProposer {
    pub(super) proposer: Proposer,
    pub(super) term: u64,
}

impl TermProposer {
    pub(super) async fn propose(&self, command: Command) -> Result<Result<Outcome, Rejection>, ProposeError> {
        self.proposer.propose_as_leader(self.term, command).await
    }
}
