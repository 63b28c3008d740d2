//! The duty that looks for problems while there are channels, and records which have begun and ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::api::statistics::SeriesGrouping;
use common::id::ApplicationId;
use common::statistics::Window;
use common::time::Span;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordIncidents};
use pacemaker_core::notifications::{Alert, disk_forecast, forecast_cause};
use pacemaker_core::records::users::Scope;
use pacemaker_raft::{Proposer, Replica};
use tokio::time::Instant;

use crate::consensus::membership::Members;
use crate::duties::images::ImageUpdates;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::leader::Leader;
use crate::monitoring::statistics::{MergedStatistics, Rounds, Subjects};

/// The time between two looks at the state.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks of the machines, and of the requests to applications.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two forecasts, which read a week of statistics on every node, in steps of six hours.
const FORECAST_INTERVAL: Duration = Duration::from_secs(3_600);
const FORECAST_SECONDS: (u64, u64) = (7 * 24 * 3_600, 6 * 3_600);
/// For how many TTLs a condition must hold before it is reported, and be gone before it is over. The cluster replaces
/// the instances of a lost machine in less, and an agent restarts in less.
pub(super) const SETTLED_TTLS: u32 = 5;
/// The most changes in one entry of the log, which stays far below a megabyte.
const CHANGES_MAX: usize = 100;

/// The sources of problems.
#[derive(Clone, Debug)]
pub(crate) struct Sources {
    pub(crate) replica: Arc<Replica>,
    pub(crate) members: Members,
    pub(crate) leader: Leader,
    pub(crate) statistics: Arc<Rounds>,
    pub(crate) image_updates: ImageUpdates,
}

/// Looks for problems.
#[derive(Clone, Debug)]
pub(crate) struct AlertMonitor {
    pub(crate) proposer: Proposer,
    pub(crate) sources: Sources,
}

/// The leader's memory between two looks.
#[derive(Default)]
pub(crate) struct MonitorState {
    /// The alerts of the last check, and when the next one is due.
    checked: (Vec<Alert>, Option<Instant>),
    /// The applications with requests in the last check.
    served: BTreeSet<ApplicationId>,
    /// The last forecasts, and when the next ones are due.
    forecasts: (Vec<Alert>, Option<Instant>),
    /// The causes of the forecasts for nodes that did not respond: they are neither present nor over.
    unknown: BTreeSet<String>,
    /// Since when each cause has differed from what the log says: present and not reported, or the reverse.
    pending_since: BTreeMap<(String, bool), Instant>,
}

impl Duty for AlertMonitor {
    type Key = ();
    type Task = MonitorState;

    fn due(&mut self, state: &State) -> Vec<((), MonitorState)> {
        let has_channels = state.channels().next().is_some();
        has_channels.then(Default::default).into_iter().collect()
    }

    async fn attempt(&self, watch: &mut MonitorState) -> AttemptOutcome {
        let replica = &self.sources.replica;
        if replica.read(|state| state.channels().next().is_none()) {
            return AttemptOutcome::Done;
        }
        self.sources.refresh(watch).await;
        let record = replica.read(|state| watch.changes(state, Instant::now()));
        if record != RecordIncidents::default() {
            let recorded = self.proposer.propose(Command::RecordIncidents(record)).await;
            if !matches!(recorded, Ok(Ok(_))) {
                tracing::debug!(?recorded, "could not record problems for notifications: trying again");
            }
        }
        AttemptOutcome::RetryAfter(POLL_INTERVAL)
    }
}

impl MonitorState {
    /// The differences between the present problems and the recorded ones, as far as they have settled.
    fn changes(&mut self, state: &State, now: Instant) -> RecordIncidents {
        let mut alerts = state.alerts(wall_clock());
        // The requests to an application that is down fail for the same reason.
        let unhealthy: BTreeSet<Scope> =
            alerts.iter().filter(|one| one.notification.cause.contains("/type/")).map(|one| one.place).collect();
        let incidents = &state.notifications().incidents;
        let is_news = |one: &&Alert| !unhealthy.contains(&one.place) || incidents.contains_key(&one.notification.cause);
        alerts.extend(self.checked.0.iter().filter(is_news).chain(&self.forecasts.0).cloned());

        let settle_time = state.settings().node_ttl.duration() * SETTLED_TTLS;
        let before = std::mem::take(&mut self.pending_since);
        let mut has_settled = |cause: &str, is_present: bool| {
            let key = (cause.to_owned(), is_present);
            let since = before.get(&key).copied().unwrap_or(now);
            self.pending_since.insert(key, since);
            now.duration_since(since) >= settle_time
        };
        let causes: BTreeSet<&String> = alerts.iter().map(|one| &one.notification.cause).collect();
        let absent = incidents
            .iter()
            .filter(|(cause, _)| !causes.contains(cause) && !self.unknown.contains(*cause))
            .filter(|(cause, _)| !state.is_undecided(cause, &self.served));
        let resolved = absent.filter(|(cause, known)| known.event.is_some() || has_settled(cause, false));
        let resolved = resolved.map(|(cause, _)| cause.clone()).take(CHANGES_MAX).collect();
        let unreported = alerts.iter().filter(|one| !state.unnotified(one).is_empty());
        let present = unreported.filter(|one| one.event.is_some() || has_settled(&one.notification.cause, true));
        RecordIncidents { present: present.take(CHANGES_MAX).cloned().collect(), over: resolved }
    }
}

impl Sources {
    /// Repeats the checks and the forecasts that are due.
    async fn refresh(&self, watch: &mut MonitorState) {
        let is_due = |at: Option<Instant>| at.is_none_or(|at| at <= Instant::now());
        if is_due(watch.checked.1) {
            let (machine_alerts, (traffic_alerts, served), drain_alerts) =
                tokio::join!(self.machine_alerts(), self.traffic_alerts(), self.log_drain_alerts());
            let image_alerts = self.replica.read(|state| self.image_updates.alerts(state));
            let alerts = [machine_alerts, traffic_alerts, drain_alerts, image_alerts].concat();
            watch.served = served;
            watch.checked = (alerts, Some(Instant::now() + CHECK_INTERVAL));
        }
        if is_due(watch.forecasts.1) {
            let (answers, window) = self.query_stats(FORECAST_SECONDS, None).await;
            watch.unknown = answers.silent.iter().copied().map(forecast_cause).collect();
            let step = Span::seconds(window.step);
            let forecasts = answers.nodes.iter().filter_map(|one| disk_forecast(one, step));
            watch.forecasts = (forecasts.collect(), Some(Instant::now() + FORECAST_INTERVAL));
        }
    }

    async fn machine_alerts(&self) -> Vec<Alert> {
        let is_wanted =
            |state: &State| state.channels().any(|(_, one)| state.concerns(&one.subscription, Scope::Cluster));
        if !self.replica.read(is_wanted) {
            return Vec::new();
        }
        let problems = self.members.examine().await.map(|(_, problems)| problems);
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.ok();
        let now = self.replica.now();
        self.replica.read(|state| {
            let mut alerts = state.machine_alerts(&problems.unwrap_or_default());
            alerts.extend(reports.and_then(|reports| state.outdated_alert(&reports, now)));
            alerts
        })
    }

    async fn log_drain_alerts(&self) -> Vec<Alert> {
        if !self.replica.read(State::has_log_drains) {
            return Vec::new();
        }
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.unwrap_or_default();
        self.replica.read(|state| state.log_drain_alerts(&reports))
    }

    /// The alerts about requests, and the applications that had any.
    async fn traffic_alerts(&self) -> (Vec<Alert>, BTreeSet<ApplicationId>) {
        let all = crate::duties::health::recent_traffic(&self.statistics, &self.replica).await;
        let alerts = self
            .replica
            .read(|state| all.iter().filter_map(|(id, traffic)| state.traffic_alert(*id, *traffic)).collect());
        (alerts, all.into_keys().collect())
    }

    async fn query_stats(
        &self,
        (last, step): (u64, u64),
        by: Option<SeriesGrouping>,
    ) -> (Arc<MergedStatistics>, Window) {
        let window = Window::recent(last, step, wall_clock());
        let subjects = Subjects { window, by, application: None };
        (self.statistics.query(subjects, self.replica.read(State::nodes)).await, window)
    }
}
