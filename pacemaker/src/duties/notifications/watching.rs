//! The duty that looks for problems while there are channels, and records which have begun and ended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use common::id::ApplicationId;
use common::statistics::Window;
use common::time::Span;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordIncidents};
use pacemaker_core::notifications::alert::Alert;
use pacemaker_core::notifications::{self, incidents};
use pacemaker_core::records::users::Scope;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::log_drains::has_log_drains;
use pacemaker_views::notifications::figures::{self, disk_forecast, forecast_cause};
use pacemaker_views::notifications::set_aside::set_aside_alerts;
use pacemaker_views::notifications::{alerts, endings, reminder};
use tokio::time::Instant;

use crate::consensus::membership::Members;
use crate::duties::images::ImageUpdates;
use crate::duties::runner::{AttemptOutcome, Duty};
use crate::leader::Leader;
use crate::monitoring::statistics::{MergedStatistics, StatisticsCollector, StatisticsRequest};

/// The time between two looks at the state.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks of the machines, and of the requests to applications.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The time between two forecasts, which read statistics on every node.
const FORECAST_INTERVAL: Duration = Duration::from_secs(3_600);
/// A forecast reads a week of statistics, in steps of six hours.
const FORECAST_HISTORY_SECONDS: u64 = 7 * 24 * 3_600;
const FORECAST_STEP_SECONDS: u64 = 6 * 3_600;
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
    pub(crate) statistics: Arc<StatisticsCollector>,
    pub(crate) image_updates: ImageUpdates,
}

/// Looks for problems.
#[derive(Clone, Debug)]
pub(crate) struct AlertMonitor {
    pub(crate) proposer: Proposer,
    pub(crate) sources: Sources,
    /// The term in which this pacemaker leads.
    pub(crate) term: u64,
}

/// The leader's memory between two looks.
#[derive(Default)]
pub(crate) struct MonitorState {
    /// The alerts of the last check.
    check_alerts: Vec<Alert>,
    next_check: Option<Instant>,
    /// The applications with requests in the last check.
    served: BTreeSet<ApplicationId>,
    /// The alerts of the last forecast.
    forecast_alerts: Vec<Alert>,
    next_forecast: Option<Instant>,
    /// The causes of the forecasts for nodes that did not respond: they are neither present nor over.
    unknown_causes: BTreeSet<String>,
    /// Since when each cause has differed from what the log says.
    pending_since: BTreeMap<PendingChange, Instant>,
}

/// A difference between the present problems and the log, which is recorded once it has settled.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum PendingChange {
    /// This cause is present, but not reported.
    Began(String),
    /// This cause is reported, but no longer present.
    Ended(String),
}

impl Duty for AlertMonitor {
    type Key = ();
    type Task = MonitorState;

    fn begin(&mut self, term: u64) {
        self.term = term;
    }

    fn due(&mut self, state: &State) -> Vec<((), MonitorState)> {
        let has_channels = state.channels().next().is_some();
        if has_channels { vec![((), MonitorState::default())] } else { Vec::new() }
    }

    async fn attempt(&self, monitor: &mut MonitorState) -> AttemptOutcome {
        let replica = &self.sources.replica;
        if replica.read(|state| state.channels().next().is_none()) {
            return AttemptOutcome::Done;
        }

        self.sources.refresh(monitor).await;
        let record = replica.read(|state| monitor.track_changes(state, Instant::now()));
        if record != RecordIncidents::default() {
            // What a leader saw while it was cut off must not reach the log through its successor.
            let recorded = self.proposer.propose_as_leader(self.term, Command::RecordIncidents(record)).await;
            if !matches!(recorded, Ok(Ok(_))) {
                tracing::debug!(?recorded, "could not record problems for notifications: trying again");
            }
        }

        AttemptOutcome::RetryAfter(POLL_INTERVAL)
    }
}

impl MonitorState {
    /// Remembers how the present problems differ from the recorded problems, and returns the differences that have
    /// settled.
    fn track_changes(&mut self, state: &State, now: Instant) -> RecordIncidents {
        let mut alerts = alerts::alerts(state, wall_clock());
        // The requests to an application that is down fail for the same reason.
        let unhealthy: BTreeSet<Scope> = alerts
            .iter()
            .filter(|alert| alert.notification.cause.contains("/type/"))
            .map(|alert| alert.place)
            .collect();
        let incidents = &state.notifications().incidents;
        let is_news =
            |alert: &&Alert| !unhealthy.contains(&alert.place) || incidents.contains_key(&alert.notification.cause);
        alerts.extend(self.check_alerts.iter().filter(is_news).chain(&self.forecast_alerts).cloned());

        let settle_time = state.settings().node_ttl.duration() * SETTLED_TTLS;
        let previously_pending = std::mem::take(&mut self.pending_since);
        // Keeps a change pending, and returns its age. A change that is not tracked in this look is forgotten.
        let mut track = |change: PendingChange| {
            let since = previously_pending.get(&change).copied().unwrap_or(now);
            self.pending_since.insert(change, since);
            now.duration_since(since)
        };

        let causes: BTreeSet<&String> = alerts.iter().map(|alert| &alert.notification.cause).collect();
        let over = incidents
            .iter()
            .filter(|(cause, _)| !causes.contains(cause) && !self.unknown_causes.contains(*cause))
            .filter(|(cause, _)| !endings::is_undecided(state, cause, &self.served))
            .filter(|&(cause, incident)| {
                incident.event.is_some() || track(PendingChange::Ended(cause.clone())) >= settle_time
            })
            .map(|(cause, _)| cause.clone())
            .take(CHANGES_MAX)
            .collect();
        let present = alerts
            .iter()
            .filter(|alert| !incidents::unnotified(state, alert).is_empty())
            .filter(|alert| {
                alert.event.is_some() || track(PendingChange::Began(alert.notification.cause.clone())) >= settle_time
            })
            .take(CHANGES_MAX)
            .cloned()
            .collect();

        RecordIncidents { present, over }
    }
}

impl Sources {
    /// Repeats the checks and the forecasts that are due.
    async fn refresh(&self, monitor: &mut MonitorState) {
        let is_due = |at: Option<Instant>| at.is_none_or(|at| at <= Instant::now());
        if is_due(monitor.next_check) {
            let (machine_alerts, (traffic_alerts, served), drain_alerts) =
                tokio::join!(self.machine_alerts(), self.traffic_alerts(), self.log_drain_alerts());
            let image_alerts = self.replica.read(|state| self.image_updates.alerts(state));
            let file_alerts = self.file_alerts().await;
            monitor.check_alerts = [machine_alerts, traffic_alerts, drain_alerts, image_alerts, file_alerts].concat();
            monitor.served = served;
            monitor.next_check = Some(Instant::now() + CHECK_INTERVAL);
        }

        if is_due(monitor.next_forecast) {
            let (answers, window) = self.forecast_statistics().await;
            let step = Span::seconds(window.step);
            monitor.unknown_causes = answers.silent.iter().copied().map(forecast_cause).collect();
            monitor.forecast_alerts = answers.nodes.iter().filter_map(|series| disk_forecast(series, step)).collect();
            monitor.next_forecast = Some(Instant::now() + FORECAST_INTERVAL);
        }
    }

    async fn machine_alerts(&self) -> Vec<Alert> {
        let is_wanted = |state: &State| {
            state
                .channels()
                .any(|(_, channel)| notifications::channels::concerns(state, &channel.subscription, Scope::Cluster))
        };
        if !self.replica.read(is_wanted) {
            return Vec::new();
        }

        let mut problems = self.members.examine().await.map(|(_, problems)| problems).unwrap_or_default();
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.ok();
        let now = self.replica.now();

        self.replica.read(|state| {
            if let Some(reports) = &reports {
                alerts::add_reported_problems(state, reports, &mut problems);
            }
            let mut alerts = alerts::machine_alerts(state, &problems);
            alerts.extend(reports.and_then(|reports| reminder::outdated_alert(state, &reports, now)));
            alerts
        })
    }

    /// The alerts about written files that were set aside.
    async fn file_alerts(&self) -> Vec<Alert> {
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.unwrap_or_default();
        self.replica.read(|state| set_aside_alerts(state, &reports))
    }

    async fn log_drain_alerts(&self) -> Vec<Alert> {
        if !self.replica.read(has_log_drains) {
            return Vec::new();
        }
        // This fails only if the leadership is lost, which also ends this duty.
        let reports = self.leader.local_reports().await.unwrap_or_default();
        self.replica.read(|state| figures::log_drain_alerts(state, &reports))
    }

    /// The alerts about requests, and the applications that had any.
    async fn traffic_alerts(&self) -> (Vec<Alert>, BTreeSet<ApplicationId>) {
        let traffic_by_application = crate::duties::health::recent_traffic(&self.statistics, &self.replica).await;
        let alerts = self.replica.read(|state| {
            traffic_by_application
                .iter()
                .filter_map(|(id, traffic)| figures::traffic_alert(state, *id, *traffic))
                .collect()
        });
        (alerts, traffic_by_application.into_keys().collect())
    }

    /// The statistics of the nodes that a forecast is based on, and their window.
    async fn forecast_statistics(&self) -> (Arc<MergedStatistics>, Window) {
        let window = Window::recent(FORECAST_HISTORY_SECONDS, FORECAST_STEP_SECONDS, wall_clock());
        let request = StatisticsRequest::new(window, None, None);
        (self.statistics.query(request, self.replica.read(State::nodes)).await, window)
    }
}
