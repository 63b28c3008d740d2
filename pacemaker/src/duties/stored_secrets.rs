//! The duty that seals the secrets which earlier formats have stored as plain values.

use std::sync::Arc;
use std::time::Duration;

use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::command::{Command, SealStoredSecrets};
use pacemaker_core::definition::stored_secrets::{StoredSecret, secrets_to_seal};
use pacemaker_raft::Proposer;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::auth::sealing::Sealer;

/// The most secrets in one command. Its entry in the log must stay small, even if they are all long.
const SECRETS_PER_COMMAND: usize = 8;
/// The pause after a refusal, which usually means that an application is being deployed.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Proposes the commands that seal the secrets.
#[derive(Clone, Debug)]
pub(crate) struct StoredSecrets {
    proposer: Proposer,
    sealer: Arc<Sealer>,
    /// True once this leader has found nothing to seal. New values are sealed when they are set, so it stops looking.
    is_finished: bool,
}

impl StoredSecrets {
    pub(crate) fn new(proposer: &Proposer, sealer: &Arc<Sealer>) -> Self {
        Self { proposer: proposer.clone(), sealer: Arc::clone(sealer), is_finished: false }
    }
}

impl Duty for StoredSecrets {
    type Key = ();
    type Task = SealStoredSecrets;

    // Each look reads all variables of the cluster.
    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        if self.is_finished || !state.supports(Feature::RecognizedSecrets) {
            return Vec::new();
        }

        let secrets: Vec<StoredSecret> = secrets_to_seal(state)
            .into_iter()
            .take(SECRETS_PER_COMMAND)
            .map(|(name, text)| StoredSecret::new(name, text, self.sealer.seal(name, text)))
            .collect();
        self.is_finished = secrets.is_empty();
        if self.is_finished { Vec::new() } else { vec![((), SealStoredSecrets { secrets })] }
    }

    async fn attempt(&self, task: &mut Self::Task) -> AttemptOutcome {
        match propose_as_platform(&self.proposer, Command::SealStoredSecrets(task.clone())).await {
            Ok(()) => AttemptOutcome::Done,
            Err(reason) => {
                tracing::debug!(reason, "could not seal stored secrets: trying again");
                AttemptOutcome::RetryAfter(RETRY_DELAY)
            }
        }
    }
}
