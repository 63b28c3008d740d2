//! The duty that drops the versions with the oldest packages while the disk of a pacemaker is crowded.

use std::sync::Arc;
use std::time::Duration;

use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::packages::old::packages_to_drop;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::consensus::membership::Members;

/// The time between two looks at the disks.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The time until the next look after versions were dropped. By then, every pacemaker has deleted their packages.
const FREED_WITHIN: Duration = Duration::from_secs(45);

/// Keeps the pacemakers' disks from filling up with old packages.
#[derive(Clone, Debug)]
pub(crate) struct CrowdedDisks {
    proposer: Proposer,
    members: Members,
    replica: Arc<Replica>,
}

impl CrowdedDisks {
    pub(crate) fn new(proposer: &Proposer, members: &Members, replica: &Arc<Replica>) -> Self {
        Self { proposer: proposer.clone(), members: members.clone(), replica: Arc::clone(replica) }
    }
}

impl Duty for CrowdedDisks {
    type Key = ();
    type Task = ();

    /// The one task never ends, so there is nothing to look for.
    const POLL_DELAY: Duration = POLL_INTERVAL;

    fn due(&mut self, _: &State) -> Vec<((), ())> {
        vec![((), ())]
    }

    async fn attempt(&self, (): &mut ()) -> AttemptOutcome {
        let excess = self.members.disk_excess().await;
        let now = self.replica.now();
        let (old_versions, deleted_applications) = self.replica.read(|state| packages_to_drop(state, excess, now));
        let delay =
            if old_versions.is_empty() && deleted_applications.is_empty() { POLL_INTERVAL } else { FREED_WITHIN };

        for versions in old_versions {
            let application = versions.application;
            tracing::warn!(
                %application,
                versions = ?versions.versions,
                "dropping old releases, because the disk of a pacemaker is crowded"
            );
            if let Err(reason) = propose_as_platform(&self.proposer, Command::DropVersions(versions)).await {
                tracing::warn!(%application, reason, "could not drop old releases");
            }
        }

        for application in deleted_applications {
            let command = Command::ForgetDeleted(application);
            if let Err(reason) = propose_as_platform(&self.proposer, command).await {
                tracing::warn!(reason, "could not forget a deleted application");
            }
        }

        AttemptOutcome::RetryAfter(delay)
    }
}
