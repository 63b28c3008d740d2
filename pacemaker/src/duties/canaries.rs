//! The duty that compares each release that has a weight with the current release, and rolls it back if it is worse.

use std::sync::Arc;
use std::time::Duration;

use common::api::statistics::SeriesGrouping;
use common::id::ApplicationId;
use common::node::NodeState;
use common::statistics::{PeriodMetrics, Subject, Window};
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, FailCanary};
use pacemaker_core::records::rules::Canary;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::releases::weights::verdict::{WINDOW, regression};
use pacemaker_views::releases::weights::{self, RunningCanary};

use super::runner::{AttemptOutcome, Duty, propose_as_platform};
use crate::monitoring::statistics::{StatisticsCollector, StatisticsRequest, point};

/// The time between two comparisons.
const COMPARISON_INTERVAL: Duration = Duration::from_secs(3);

/// Statistics end up to this many seconds ago.
const STATISTICS_LAG: u64 = 2;

/// Watches releases with a weight.
#[derive(Clone, Debug)]
pub(crate) struct Canaries {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) statistics: Arc<StatisticsCollector>,
}

impl Duty for Canaries {
    type Key = ApplicationId;
    type Task = ApplicationId;

    const POLL_DELAY: Duration = COMPARISON_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, ApplicationId)> {
        state
            .applications()
            .values()
            .filter(|application| application.rules.trial.is_some())
            .map(|application| (application.id, application.id))
            .collect()
    }

    async fn attempt(&self, &mut application: &mut ApplicationId) -> AttemptOutcome {
        if let Some(RunningCanary { canary, crash_reason }) =
            self.replica.read(|state| weights::canary(state, application))
            && let Some(reason) = self.compare(application, canary).await.or(crash_reason)
        {
            tracing::info!(%application, version = %canary.version, reason, "rolling back a release with a weight");
            let command = Command::FailCanary(FailCanary { application, trial: canary, reason });
            if let Err(error) = propose_as_platform(&self.proposer, command).await {
                tracing::warn!(%application, error, "could not roll back a release with a weight: comparing again");
            }
        }
        AttemptOutcome::Done
    }
}

impl Canaries {
    /// Compares the requests since the release got its weight, so that an earlier trial does not count.
    async fn compare(&self, application: ApplicationId, canary: Canary) -> Option<String> {
        let age = self.replica.now().since(canary.since).min(WINDOW);
        let seconds = age.duration().as_secs().checked_sub(STATISTICS_LAG).filter(|seconds| *seconds > 0)?;
        let subjects = StatisticsRequest::new(
            Window::recent(seconds, 1, wall_clock()),
            Some(SeriesGrouping::Version),
            Some(application),
        );

        let mut nodes = self.replica.read(State::nodes);
        nodes.retain(|node| matches!(node.state, NodeState::Active | NodeState::Draining));
        let measured = self.statistics.query(subjects, nodes).await;

        let [new, current] = [canary.version, canary.baseline].map(|version| {
            let subject = Subject { version: Some(version), ..Subject::of(application) };
            let mut sum = PeriodMetrics::default();
            for (_, amount) in measured.applications.get(&subject).into_iter().flatten() {
                sum.add_period(amount);
            }
            point(&sum, seconds)
        });
        regression(&new, &current)
    }
}
