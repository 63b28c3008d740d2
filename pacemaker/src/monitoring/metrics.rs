//! The pacemaker's metrics for Prometheus.

use std::sync::Arc;

use pacemaker_raft::LogMetrics;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode_registry;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// The prefix of all names.
pub(crate) const PREFIX: &str = "pm_pacemaker";
/// The results of an attempt or a slot.
const CRON_OUTCOMES: [&str; 8] =
    ["succeeded", "failed", "timed_out", "lost", "replaced", "aborted", "skipped", "missed"];

/// The metrics; clones share their values.
#[derive(Clone, Debug)]
pub(crate) struct Metrics {
    /// Flushes and proposals.
    pub(crate) log: LogMetrics,
    /// Requests by route and status.
    pub(crate) requests: Family<RequestLabel, Counter>,
    /// Bytes of packages that were received.
    pub(crate) package_bytes_received: Counter,
    /// Bytes of packages that were sent.
    pub(crate) package_bytes_sent: Counter,
    /// Packages that the state references but that are missing from this disk.
    pub(crate) packages_missing: Gauge,
    /// Passes of the leader's loop.
    pub(crate) ticks: Counter,
    /// Actions that the leader has proposed.
    pub(crate) actions: Counter,
    /// The last log index applied.
    pub(crate) applied: Gauge,
    /// The Raft term.
    pub(crate) term: Gauge,
    /// 1 on the leader.
    pub(crate) is_leader: Gauge,
    /// Attempts of cron runs that ended, and slots that were not run.
    pub(crate) cron_runs: Family<CronLabel, Counter>,
    /// The time from a slot to the first byte of its request.
    pub(crate) cron_lateness_seconds: Histogram,
    /// Current requests of crons.
    pub(crate) crons_in_flight: Gauge,
    /// Crons that failed several times in a row.
    pub(crate) crons_failing: Gauge,
    /// Services whose last backup failed or is overdue.
    pub(crate) backups_failing: Gauge,
    /// The number of outdated items; 0 on followers.
    pub(crate) outdated: Gauge,
    /// The age of each node's newest report, by node and role.
    pub(crate) node_report_age_ms: Family<NodeReportLabel, Gauge>,
    registry: Shared,
}

#[derive(Clone)]
struct Shared(Arc<Registry>);

common::debug_fields!(Shared);

/// The result of an attempt or a slot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct CronLabel {
    /// One of [`CRON_OUTCOMES`].
    pub(crate) outcome: &'static str,
}

/// A type of request and its answer.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct RequestLabel {
    /// GET, POST…
    pub(crate) method: &'static str,
    /// The path with its parameters as placeholders.
    pub(crate) route: &'static str,
    /// The status of the answer.
    pub(crate) status: u16,
}

/// The sender of a report.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct NodeReportLabel {
    /// The node's number.
    pub(crate) node: u64,
    /// `heart` or `router`.
    pub(crate) role: &'static str,
}

impl Metrics {
    /// Creates the metrics, all at zero.
    pub(crate) fn new() -> Self {
        let mut metrics = Self {
            log: LogMetrics::default(),
            requests: Family::default(),
            package_bytes_received: Counter::default(),
            package_bytes_sent: Counter::default(),
            packages_missing: Gauge::default(),
            ticks: Counter::default(),
            actions: Counter::default(),
            applied: Gauge::default(),
            term: Gauge::default(),
            is_leader: Gauge::default(),
            cron_runs: Family::default(),
            // From 1 ms to 33 s, after which a slot is considered missed.
            cron_lateness_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            crons_in_flight: Gauge::default(),
            crons_failing: Gauge::default(),
            backups_failing: Gauge::default(),
            outdated: Gauge::default(),
            node_report_age_ms: Family::default(),
            registry: Shared(Arc::default()),
        };

        // The series start at zero, so that even the first missed slot is an increase.
        for outcome in CRON_OUTCOMES {
            drop(metrics.cron_runs.get_or_create(&CronLabel { outcome }));
        }

        metrics.registry = Shared(Arc::new(metrics.register()));
        metrics
    }

    fn register(&self) -> Registry {
        let mut registry = Registry::with_prefix(PREFIX);
        self.log.register(&mut registry);

        registry.register("requests", "Requests by route and status", self.requests.clone());
        registry.register_with_unit(
            "packages_received",
            "Package bytes received",
            Unit::Bytes,
            self.package_bytes_received.clone(),
        );
        registry.register_with_unit(
            "packages_sent",
            "Package bytes sent",
            Unit::Bytes,
            self.package_bytes_sent.clone(),
        );
        registry.register(
            "packages_lacking",
            "Packages that the cluster knows but this pacemaker's disk lacks",
            self.packages_missing.clone(),
        );

        registry.register("ticks", "Passes of the leader's loop", self.ticks.clone());
        registry.register("actions", "Actions proposed", self.actions.clone());
        registry.register("raft_applied_index", "The last log index applied", self.applied.clone());
        registry.register("raft_term", "The Raft term", self.term.clone());
        registry.register("raft_is_leader", "1 on the leader", self.is_leader.clone());
        registry.register("outdated", "Updates that are due", self.outdated.clone());

        self.register_crons(&mut registry);
        registry.register(
            "backups_failing",
            "Services whose last backup failed or is overdue",
            self.backups_failing.clone(),
        );
        registry.register(
            "sighting_age_milliseconds",
            "Age of each node's newest report",
            self.node_report_age_ms.clone(),
        );
        registry
    }

    fn register_crons(&self, registry: &mut Registry) {
        registry.register(
            "cron_runs",
            "Attempts of cron runs that ended, and slots that were not run",
            self.cron_runs.clone(),
        );
        registry.register_with_unit(
            "cron_lateness",
            "Time from a slot to the first byte of its request",
            Unit::Seconds,
            self.cron_lateness_seconds.clone(),
        );
        registry.register(
            "crons_in_flight",
            "Current requests of crons at this pacemaker",
            self.crons_in_flight.clone(),
        );
        registry.register("crons_failing", "Crons whose last three runs or more failed", self.crons_failing.clone());
    }

    /// This process's metrics, without the closing `# EOF`.
    pub(crate) fn text(&self) -> String {
        write(&self.registry.0)
    }
}

/// A registry in Prometheus' format, without the closing `# EOF`.
pub(crate) fn write(registry: &Registry) -> String {
    let mut text = String::new();
    if encode_registry(&mut text, registry).is_err() {
        tracing::error!("could not write metrics to a string");
    }
    text
}
