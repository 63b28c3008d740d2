//! The metrics of the log, for Prometheus.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// The metrics of flushes and proposals; clones share their values.
#[derive(Clone, Debug)]
pub struct LogMetrics {
    /// The duration of one durable commit of the log.
    pub(crate) flush_seconds: Histogram,
    /// The time from a proposal to its answer.
    pub(crate) proposal_seconds: Histogram,
    /// Proposals by result.
    pub(crate) proposals: Family<ResultLabel, Counter>,
}

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct ResultLabel {
    /// `accepted`, `rejected` or `failed`.
    pub(crate) result: &'static str,
}

impl Default for LogMetrics {
    fn default() -> Self {
        // From 50 µs, about the fastest flush of a disk, to 1.6 s, longer than any request waits.
        let seconds = || Histogram::new(exponential_buckets(0.000_05, 2.0, 16));
        Self { flush_seconds: seconds(), proposal_seconds: seconds(), proposals: Family::default() }
    }
}

impl LogMetrics {
    /// Adds the metrics to a registry.
    pub fn register(&self, registry: &mut Registry) {
        registry.register_with_unit(
            "raft_flush",
            "Duration of one durable commit of the log",
            Unit::Seconds,
            self.flush_seconds.clone(),
        );
        registry.register_with_unit(
            "proposal",
            "Time from a proposal to its answer",
            Unit::Seconds,
            self.proposal_seconds.clone(),
        );
        registry.register("proposals", "Proposals by result", self.proposals.clone());
    }
}
