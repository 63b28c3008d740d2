//! The duty that restarts static and PHP sites after an upgrade, so that the new `pm` serves their files.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::id::{ApplicationId, VersionNumber};
use common::protocol::Feature;
use pacemaker_core::State;
use pacemaker_core::command::{Command, Restart};
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::cluster::outdated::due_site_restarts;

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::leader::Leader;

/// The time between two searches for such sites. It also lets an upgrade finish before the first restart.
const SEARCH_DELAY: Duration = Duration::from_secs(60);

/// Restarts one site at a time.
#[derive(Clone, Debug)]
pub(crate) struct SiteRestarts {
    proposer: Proposer,
    leader: Leader,
    replica: Arc<Replica>,
}

impl Duty for SiteRestarts {
    type Key = ();
    /// The releases that this leader has tried to restart. After a failure, the cluster's status still lists them.
    type Task = BTreeSet<(ApplicationId, VersionNumber)>;

    fn due(&mut self, state: &State) -> Vec<((), Self::Task)> {
        // From this feature on, the cluster's status lists the older instances.
        let is_upgraded = state.supports(Feature::ServerRestarts);
        if is_upgraded && !state.instances().is_empty() { vec![((), BTreeSet::new())] } else { Vec::new() }
    }

    async fn attempt(&self, tried: &mut Self::Task) -> AttemptOutcome {
        host::delay(SEARCH_DELAY).await;

        loop {
            // This fails only if the leadership is lost, which also ends this duty.
            let reports = self.leader.local_reports().await.unwrap_or_default();
            let sites = self.replica.read(|state| due_site_restarts(state, &reports));
            let Some((application, release)) = sites.into_iter().find(|site| !tried.contains(site)) else {
                return AttemptOutcome::RetryAfter(Duration::ZERO);
            };

            tried.insert((application, release));
            self.restart(application).await;
        }
    }
}

impl SiteRestarts {
    pub(crate) fn new(proposer: &Proposer, leader: &Leader, replica: &Arc<Replica>) -> Self {
        Self { proposer: proposer.clone(), leader: leader.clone(), replica: Arc::clone(replica) }
    }

    /// Returns when the restart has ended.
    async fn restart(&self, application: ApplicationId) {
        tracing::info!(%application, "restarting a site that an older pm serves");
        if let Err(error) = propose_as_platform(&self.proposer, Command::Restart(Restart { application })).await {
            tracing::warn!(%application, error, "could not restart a site that an older pm serves");
            return;
        }

        let has_job = |state: &State| state.applications().get(&application).is_some_and(|record| record.job.is_some());
        self.replica.wait_for(|state| (!has_job(state)).then_some(())).await;
    }
}
