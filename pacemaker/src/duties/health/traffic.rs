//! The duties that read the routers' statistics: for the state of applications, and for the error rate of new releases.

use std::collections::BTreeMap;
use std::time::Duration;

use common::api::statistics::SeriesGrouping;
use common::id::ApplicationId;
use common::protocol::Feature;
use common::statistics::{PeriodMetrics, Window};
use common::time::Span;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::applications::weights::{WINDOW, more_errors};
use pacemaker_core::command::{Command, RecordTrouble};
use pacemaker_core::notifications::Traffic;
use pacemaker_core::records::health::ReleaseWatch;
use pacemaker_raft::Replica;

use super::Examiner;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::monitoring::statistics::{Rounds, Subjects, point};

/// The time between two looks at all applications, and at a new release.
const TROUBLE_INTERVAL: Duration = Duration::from_secs(5);
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// The length of a step of the statistics, in seconds.
const STEP: u64 = 5;

/// The time in which a new release may have errors, because its caches and pools are empty.
const WARM_UP: Span = Span::seconds(10);

fn subjects(last: u64, by: SeriesGrouping, application: Option<ApplicationId>) -> Subjects {
    Subjects { window: Window::recent(last, STEP, wall_clock()), by: Some(by), application }
}

/// The sum of the last steps.
fn sum(steps: &BTreeMap<u64, PeriodMetrics>, window: Window, count: u64) -> PeriodMetrics {
    let mut all = PeriodMetrics::default();
    steps.range(window.count.saturating_sub(count)..).for_each(|(_, step)| all.add_period(step));
    all
}

/// The requests to each application in the last minute, or in the last ten seconds if those went well.
pub(crate) async fn recent_traffic(statistics: &Rounds, replica: &Replica) -> BTreeMap<ApplicationId, Traffic> {
    let subjects = subjects(60, SeriesGrouping::Application, None);
    let answers = statistics.query(subjects, replica.read(State::nodes)).await;
    let all = answers.applications.iter().filter_map(|(subject, steps)| {
        let traffic = |count| {
            let all = sum(steps, subjects.window, count);
            Some(Traffic {
                requests: all.latency.requests(),
                errors: all.errors,
                median_us: all.latency.percentile(50)?,
            })
        };
        Some((subject.application, traffic(2).filter(|recent| recent.is_good()).or_else(|| traffic(u64::MAX))?))
    });
    all.collect()
}

#[derive(Clone)]
pub(super) struct Troubles(pub(super) Examiner);

impl Duty for Troubles {
    type Key = ();
    /// The number of looks so far.
    type Task = u64;
    const POLL_DELAY: Duration = TROUBLE_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<((), u64)> {
        Vec::from_iter((state.supports(Feature::ReleaseComparison) && !state.instances().is_empty()).then_some(((), 0)))
    }

    /// Records a new state at once, and new figures once a minute.
    async fn attempt(&self, looks: &mut u64) -> AttemptOutcome {
        *looks += 1;
        let traffic = recent_traffic(&self.0.statistics, &self.0.replica).await;
        let records: Vec<_> = self.0.replica.read(|state| {
            let changed = state.applications().values().filter_map(|known| {
                let trouble = traffic.get(&known.id).and_then(|traffic| traffic.trouble());
                let [before, now] = [&known.trouble, &trouble].map(|one| one.as_ref().map(|one| one.state));
                (before != now || now.is_some() && looks.is_multiple_of(12))
                    .then_some(RecordTrouble { application: known.id, trouble })
            });
            changed.collect()
        });
        for record in records {
            if let Err(error) = self.0.proposer.propose(Command::RecordTrouble(record)).await {
                tracing::debug!(%error, "could not record the state of an application: trying again");
            }
        }
        AttemptOutcome::RetryAfter(TROUBLE_INTERVAL)
    }
}

#[derive(Clone)]
pub(super) struct ReleaseWatches(pub(super) Examiner);

impl Duty for ReleaseWatches {
    type Key = ApplicationId;
    type Task = (ApplicationId, ReleaseWatch);
    const POLL_DELAY: Duration = WATCH_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<(ApplicationId, Self::Task)> {
        state.applications().keys().filter_map(|id| Some((*id, (*id, state.watch_of(*id)?)))).collect()
    }

    async fn attempt(&self, &mut (id, watch): &mut Self::Task) -> AttemptOutcome {
        if self.compare(id, watch).await.is_none() {
            return AttemptOutcome::Done;
        }
        let was_better = self.0.is_baseline_better(id).await;
        // The second look sees whether the errors go on while the old release works. The pause also spares the old release.
        host::delay(Duration::from_secs(STEP + 2)).await;
        if was_better
            && let Some(reason) = self.compare(id, watch).await
            && self.0.is_baseline_better(id).await
        {
            self.0.roll_back(id, watch, reason).await;
        }
        AttemptOutcome::Done
    }
}

impl ReleaseWatches {
    /// Compares the last half minute with the five minutes before the switch. Errors that have ended do not count.
    async fn compare(&self, id: ApplicationId, watch: ReleaseWatch) -> Option<String> {
        let age = Some(self.0.replica.now().since(watch.since)).filter(|age| *age >= WARM_UP)?;
        let subjects = subjects((age.0 + WINDOW.0) / 1000, SeriesGrouping::Version, Some(id));
        let measured = self.0.statistics.query(subjects, self.0.replica.read(State::nodes)).await;
        let figures = |version, count| {
            let (_, steps) = measured.applications.iter().find(|(subject, _)| subject.version == Some(version))?;
            Some(point(&sum(steps, subjects.window, count), 1))
        };
        let (new, old) = (figures(watch.version, 6)?, figures(watch.baseline, u64::MAX)?);
        (figures(watch.version, 1)?.errors > 0 && more_errors(&new, &old)).then(|| {
            format!(
                "{} of its last {} requests failed, compared with {} of {} in release {}",
                new.errors, new.requests, old.errors, old.requests, watch.baseline
            )
        })
    }
}
