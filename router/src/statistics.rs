//! Request counters without locks or shared cache lines.
//!
//! Each worker has its own copy of every counter, and only that worker writes to it, so adding is a plain load and
//! store. [`metrics`] adds up the copies for each scrape.

pub(crate) mod access_log;
pub(crate) mod metrics;
pub(crate) mod tally;

mod retired;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::id::{ApplicationId, InstanceTypeName};
use common::routing_table::Route;
use http::StatusCode;

use crate::http::refusal::Refusal;
use crate::statistics::access_log::RouteFields;
pub(crate) use crate::statistics::retired::RetiredCounters;
use crate::statistics::tally::Tallies;

/// Upper bounds of the duration histogram in microseconds; one more bucket is unbounded.
pub(crate) const BUCKETS: [u64; 13] = [
    1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// A counter with one writer.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    /// Adds; only the worker that owns the counter may call this.
    pub(crate) fn add(&self, amount: u64) {
        let sum = self.0.load(Ordering::Relaxed).wrapping_add(amount);
        self.0.store(sum, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The names of one instance type in metrics and logs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RouteLabels {
    pub(crate) workspace: String,
    pub(crate) application_name: String,
    pub(crate) application: ApplicationId,
    pub(crate) instance_type: InstanceTypeName,
}

impl RouteLabels {
    pub(crate) fn of(route: &Route) -> Self {
        Self {
            workspace: route.workspace.clone(),
            application_name: route.application_name.clone(),
            application: route.application,
            instance_type: route.instance_type.clone(),
        }
    }
}

/// The counters of one instance type.
#[derive(Debug)]
pub(crate) struct RouteStatistics {
    pub(crate) labels: RouteLabels,
    /// The labels as the access log has them.
    pub(crate) log_fields: RouteFields,
    /// Requests for which there was no instance.
    pub(crate) no_backend: Tallies,
    /// Created when a worker first counts: most applications of a large cluster get few requests.
    workers: Box<[OnceLock<Box<RouteCounters>>]>,
}

impl RouteStatistics {
    pub(crate) fn new(labels: RouteLabels, no_backend: Tallies, workers: usize) -> Self {
        let log_fields = RouteFields::new(&labels);
        Self { labels, log_fields, no_backend, workers: (0..workers).map(|_| OnceLock::new()).collect() }
    }

    /// The copy of one worker.
    pub(crate) fn for_worker(&self, worker: usize) -> &RouteCounters {
        self.workers[worker].get_or_init(Box::default)
    }

    /// The sum of one counter over all workers.
    pub(crate) fn sum(&self, counter: impl Fn(&RouteCounters) -> &Counter) -> u64 {
        self.workers.iter().filter_map(OnceLock::get).map(|copy| counter(copy).get()).sum()
    }

    /// Adds the counts of another copy; no worker may still use either of them.
    fn merge(&self, other: &Self) {
        let sum = self.for_worker(0);
        for copy in other.workers.iter().filter_map(OnceLock::get) {
            for (counter, source) in sum.all().zip(copy.all()) {
                counter.add(source.get());
            }
        }
    }
}

/// One worker's copy of an instance type's counters, aligned to two cache lines so that copies never share one.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct RouteCounters {
    /// By status class: 1xx (upgrades) to 5xx.
    pub(crate) statuses: [Counter; 5],
    /// Ended by the client or the backend before the response was complete.
    pub(crate) aborted: Counter,
    pub(crate) bytes_in: Counter,
    pub(crate) bytes_out: Counter,
    /// Per bucket of [`BUCKETS`], not cumulative.
    pub(crate) durations: [Counter; BUCKETS.len() + 1],
    pub(crate) duration_sum_us: Counter,
}

impl RouteCounters {
    /// All counters, always in the same order.
    fn all(&self) -> impl Iterator<Item = &Counter> {
        let Self { statuses, aborted, bytes_in, bytes_out, durations, duration_sum_us } = self;
        let single = [aborted, bytes_in, bytes_out, duration_sum_us];
        statuses.iter().chain(durations).chain(single)
    }

    /// Counts a request that has ended.
    pub(crate) fn record(&self, status: StatusCode, duration: Duration) {
        let class = usize::from(status.as_u16() / 100).clamp(1, 5) - 1;
        self.statuses[class].add(1);
        let microseconds = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let bucket = BUCKETS.iter().position(|bound| microseconds <= *bound).unwrap_or(BUCKETS.len());
        self.durations[bucket].add(1);
        self.duration_sum_us.add(microseconds);
    }
}

/// One worker's counters that belong to no instance type.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct WorkerStatistics {
    pub(crate) connections_accepted: Counter,
    pub(crate) connections_closed: Counter,
    pub(crate) connections_timed_out: Counter,
    pub(crate) connections_evicted: Counter,
    pub(crate) connections_parked: Counter,
    pub(crate) connections_resumed: Counter,
    pub(crate) responses_stalled: Counter,
    pub(crate) handshakes: Counter,
    pub(crate) handshakes_failed: Counter,
    pub(crate) tunnels_opened: Counter,
    pub(crate) tunnels_closed: Counter,
    /// Requests that are waiting for a backend now: a gauge, not a counter.
    pub(crate) requests_held: AtomicU64,
    pub(crate) backend_connections: Counter,
    pub(crate) retries: Counter,
    pub(crate) ejections: Counter,
    pub(crate) readmissions: Counter,
    /// Errors that the router generated, by [`Refusal`].
    pub(crate) refusals: RefusalCounters,
}

/// A counter for each reason of a refusal, by its index.
#[derive(Debug)]
pub(crate) struct RefusalCounters(pub(crate) [Counter; Refusal::ALL.len()]);

impl Default for RefusalCounters {
    fn default() -> Self {
        Self(Refusal::ALL.map(|_| Counter::default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_counted_once_by_status_and_once_by_duration() {
        let counters = RouteCounters::default();

        counters.record(StatusCode::NOT_FOUND, Duration::from_millis(3));
        counters.record(StatusCode::OK, Duration::from_secs(60));

        assert_eq!(counters.statuses[3].get(), 1);
        assert_eq!(counters.statuses[1].get(), 1);
        assert_eq!(counters.durations[2].get(), 1);
        assert_eq!(counters.durations[BUCKETS.len()].get(), 1);
        assert_eq!(counters.duration_sum_us.get(), 60_003_000);
    }
}
