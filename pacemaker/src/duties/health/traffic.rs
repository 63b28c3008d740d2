//! The duties that read the routers' statistics: for the state of applications, and for the error rate of new releases.

use std::collections::BTreeMap;
use std::time::Duration;

use common::api::statistics::SeriesGrouping;
use common::id::ApplicationId;
use common::statistics::{PeriodMetrics, Window};
use common::time::Span;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordTrouble};
use pacemaker_core::health::watch::watch_of;
use pacemaker_core::records::health::{ReleaseWatch, Symptom};
use pacemaker_raft::Replica;
use pacemaker_views::notifications::figures::Traffic;
use pacemaker_views::releases::weights::verdict::{WINDOW, more_errors};

use super::Examiner;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::monitoring::statistics::{StatisticsCollector, StatisticsRequest, point};

/// The time between two looks at all applications.
const TROUBLE_INTERVAL: Duration = Duration::from_secs(5);
/// The number of these looks in a minute.
const LOOKS_PER_MINUTE: u64 = 12;
/// The time between two looks at a new release.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// The length of a step of the statistics, in seconds.
const STEP_SECONDS: u64 = 5;
/// Numbers of steps, which are counted back from the newest step.
const LAST_STEP: u64 = 1;
const LAST_TEN_SECONDS: u64 = 10 / STEP_SECONDS;
const LAST_HALF_MINUTE: u64 = 30 / STEP_SECONDS;
const ALL_STEPS: u64 = u64::MAX;

/// The time in which a new release may have errors, because its caches and pools are empty.
const WARM_UP: Span = Span::seconds(10);

fn subjects(seconds: u64, by: SeriesGrouping, application: Option<ApplicationId>) -> StatisticsRequest {
    StatisticsRequest::new(Window::recent(seconds, STEP_SECONDS, wall_clock()), Some(by), application)
}

/// The sum of the last `count` steps.
fn sum(steps: &BTreeMap<u64, PeriodMetrics>, window: Window, count: u64) -> PeriodMetrics {
    let mut total = PeriodMetrics::default();
    for (_, step) in steps.range(window.count.saturating_sub(count)..) {
        total.add_period(step);
    }
    total
}

/// The requests to each application in the last minute, or in the last ten seconds if these seconds went well.
pub(crate) async fn recent_traffic(
    statistics: &StatisticsCollector,
    replica: &Replica,
) -> BTreeMap<ApplicationId, Traffic> {
    let subjects = StatisticsRequest { needs_requests: true, ..subjects(60, SeriesGrouping::Application, None) };
    let answers = statistics.query(subjects, replica.read(State::nodes)).await;

    answers
        .applications
        .iter()
        .filter_map(|(subject, steps)| {
            let traffic_in = |count| {
                let total = sum(steps, subjects.window, count);
                Some(Traffic {
                    requests: total.latency.requests(),
                    errors: total.errors,
                    median_us: total.latency.percentile(50)?,
                })
            };
            let traffic =
                traffic_in(LAST_TEN_SECONDS).filter(|recent| recent.is_good()).or_else(|| traffic_in(ALL_STEPS))?;
            Some((subject.application, traffic))
        })
        .collect()
}

#[derive(Clone)]
pub(super) struct Troubles(pub(super) Examiner);

impl Duty for Troubles {
    type Key = ();
    /// The number of looks so far.
    type Task = u64;
    const POLL_DELAY: Duration = TROUBLE_INTERVAL;

    fn due(&mut self, state: &State) -> Vec<((), u64)> {
        if state.instances().is_empty() { Vec::new() } else { vec![((), 0)] }
    }

    /// Records a new state at once, and new figures once a minute.
    async fn attempt(&self, looks: &mut u64) -> AttemptOutcome {
        *looks += 1;
        let are_figures_due = looks.is_multiple_of(LOOKS_PER_MINUTE);
        let traffic = recent_traffic(&self.0.statistics, &self.0.replica).await;

        let records: Vec<_> = self.0.replica.read(|state| {
            state
                .applications()
                .values()
                .filter_map(|application| {
                    let trouble = traffic.get(&application.id).and_then(|traffic| traffic.trouble());
                    let old_state = application.trouble.as_ref().map(|trouble| trouble.state);
                    let new_state = trouble.as_ref().map(|trouble| trouble.state);
                    let needs_figures = new_state.is_some() && are_figures_due;
                    (old_state != new_state || needs_figures)
                        .then_some(RecordTrouble { application: application.id, trouble })
                })
                .collect()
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
        state.applications().keys().filter_map(|id| Some((*id, (*id, watch_of(state, *id)?)))).collect()
    }

    async fn attempt(&self, &mut (id, watch): &mut Self::Task) -> AttemptOutcome {
        if self.compare(id, watch).await.is_none() {
            return AttemptOutcome::Done;
        }
        if self.0.start_baseline(id, watch, Symptom::Errors).await {
            return AttemptOutcome::Done;
        }

        let was_better = self.0.is_baseline_better(id).await;
        // The second look sees whether the errors continue while the old release works. The pause also spares the old
        // release.
        host::delay(Duration::from_secs(STEP_SECONDS + 2)).await;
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
        let age = self.0.replica.now().since(watch.since);
        if age < WARM_UP {
            return None;
        }

        let subjects = subjects((age.0 + WINDOW.0) / 1000, SeriesGrouping::Version, Some(id));
        let measured = self.0.statistics.query(subjects, self.0.replica.read(State::nodes)).await;

        let figures = |version, count| {
            let (_, steps) = measured.applications.iter().find(|(subject, _)| subject.version == Some(version))?;
            Some(point(&sum(steps, subjects.window, count), 1))
        };

        let new = figures(watch.version, LAST_HALF_MINUTE)?;
        let old = figures(watch.baseline, ALL_STEPS)?;
        let is_still_failing = figures(watch.version, LAST_STEP)?.errors > 0;
        if !is_still_failing || !more_errors(&new, &old) {
            return None;
        }

        Some(format!(
            "{} of its last {} requests failed, compared with {} of {} in release {}",
            new.errors, new.requests, old.errors, old.requests, watch.baseline
        ))
    }
}
