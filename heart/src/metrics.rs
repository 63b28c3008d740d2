//! The heart's metrics for Prometheus.

mod usage;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use common::instance::InstanceState;
use common::time::Span;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::instances::snapshot::Snapshot;

pub(crate) use usage::{UsageCollector, count};

/// All states of instances, with their names in metrics.
const STATE_NAMES: [(InstanceState, &str); 7] = [
    (InstanceState::Allocated, "allocated"),
    (InstanceState::Registered, "registered"),
    (InstanceState::Starting, "starting"),
    (InstanceState::Running, "running"),
    (InstanceState::Stopping, "stopping"),
    (InstanceState::Stopped, "stopped"),
    (InstanceState::Failed, "failed"),
];

/// The heart's metrics.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: Registry,
    instances: Family<StateLabel, Gauge>,
    builds: Gauge,
    restarts: Counter,
    spawns: Histogram,
    report_failures: Counter,
    actions: Counter,
    since_contact: Gauge<f64, AtomicU64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabel {
    state: &'static str,
}

impl Metrics {
    pub(crate) fn new() -> Arc<Self> {
        let mut registry = Registry::with_prefix("pm_heart");
        let instances = Family::default();
        let builds = Gauge::default();
        let restarts = Counter::default();
        // From half a millisecond to a second.
        let spawns = Histogram::new(exponential_buckets(0.0005, 2.0, 12));
        let report_failures = Counter::default();
        let actions = Counter::default();
        let since_contact = Gauge::<f64, AtomicU64>::default();

        registry.register("silence_seconds", "Time since the last acknowledged report was sent", since_contact.clone());
        registry.register("instances", "Instances by state", Family::clone(&instances));
        registry.register("builds", "Builds on this node", builds.clone());
        registry.register("restarts", "Restarts after a failure, since the heart started", restarts.clone());
        registry.register(
            "spawn_seconds",
            "Time from the decision to start a process until it was executed",
            spawns.clone(),
        );
        registry.register("report_failures", "Reports without an acknowledgment", report_failures.clone());
        registry.register("actions", "Actions carried out", actions.clone());

        Arc::new(Self { registry, instances, builds, restarts, spawns, report_failures, actions, since_contact })
    }

    pub(crate) fn record_spawn(&self, elapsed: Duration) {
        self.spawns.observe(elapsed.as_secs_f64());
    }

    pub(crate) fn record_restart(&self) {
        self.restarts.inc();
    }

    pub(crate) fn record_report_failure(&self) {
        self.report_failures.inc();
    }

    pub(crate) fn record_action(&self) {
        self.actions.inc();
    }

    /// The metrics in Prometheus's text format, without the final line; `usage` has what instances use.
    pub(crate) fn text(
        &self,
        snapshot: &watch::Receiver<Snapshot>,
        usage: &UsageCollector<'_>,
        since_contact: Span,
    ) -> String {
        self.since_contact.set(since_contact.duration().as_secs_f64());
        {
            let snapshot = snapshot.borrow();
            for (state, name) in STATE_NAMES {
                let count = snapshot.instances.iter().filter(|instance| instance.state == state).count();
                self.instances.get_or_create(&StateLabel { state: name }).set(i64::try_from(count).unwrap_or(i64::MAX));
            }
            self.builds.set(i64::try_from(snapshot.builds.len()).unwrap_or(i64::MAX));
        }

        let mut text = String::new();
        prometheus_client::encoding::text::encode_registry(&mut text, &self.registry)
            .and_then(|()| usage.encode(&mut text))
            .expect("writing to a String cannot fail");
        text
    }
}

#[cfg(test)]
mod tests {
    use common::metrics::Names;

    use super::*;
    use crate::instances::snapshot::Usages;

    #[test]
    fn metrics_include_every_state_and_no_eof_marker() {
        let (_sender, snapshot) = watch::channel(Snapshot::default());
        let metrics = Metrics::new();
        metrics.record_restart();

        let usage = UsageCollector { assignment: None, usages: &Usages::new(), names: Names::Shown };
        let text = metrics.text(&snapshot, &usage, Span(1500));

        assert!(text.contains("pm_heart_instances{state=\"running\"} 0"), "{text}");
        assert!(text.contains("pm_heart_restarts_total 1"), "{text}");
        assert!(text.contains("pm_heart_silence_seconds 1.5"), "{text}");
        assert!(!text.contains("# EOF"));
    }
}
