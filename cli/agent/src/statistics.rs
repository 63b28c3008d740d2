//! Statistics of this node over time: what each instance used, and what the machine had free.
//!
//! ```text
//! each second:  machine, heart, router ─► seconds, an hour of them in memory
//!                                    └──► minutes, a month of them on disk ─► pacemakers ask
//! ```
//! The roles count, and are read once a second. Failures here are logged, and affect nothing else.

mod answer;
mod chunks;
mod machine;
mod minutes;
mod seconds;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::statistics::{Counters, Moment};
use common::time::{Span, Timestamp};
use host::error_chain;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::clock::now;
use crate::statistics::machine::Machine;
use crate::statistics::minutes::Minutes;
use crate::statistics::seconds::Seconds;

/// The directory of the minutes, within the node's data directory.
const STATISTICS_DIRECTORY: &str = "statistics";
const MINUTE: u64 = 60;

/// The statistics of this node; clones share them.
#[derive(Clone)]
pub(crate) struct Statistics {
    /// The counters of the running roles.
    counters: Arc<Mutex<BTreeMap<&'static str, Counters>>>,
    recent: Arc<Mutex<RecentStatistics>>,
    data: PathBuf,
}

/// The statistics in memory.
#[derive(Debug, Default)]
struct RecentStatistics {
    seconds: Seconds,
    minute: CurrentMinute,
}

/// The minute that has not been written to disk yet.
#[derive(Clone, Debug, Default)]
struct CurrentMinute {
    start: u64,
    /// The counts so far.
    counts: Moment,
}

common::debug_fields!(Statistics);

impl Statistics {
    /// Statistics in this data directory, which continue the minutes that it already contains.
    pub(crate) fn new(data: &Path) -> Self {
        Self { counters: Arc::default(), recent: Arc::default(), data: data.to_owned() }
    }

    /// Adds the counters of a role; replaces earlier counters of the same name.
    pub(crate) fn add(&self, role: &'static str, counters: Counters) {
        self.counters.lock().insert(role, counters);
    }

    /// Collects statistics until the shutdown.
    pub(crate) async fn run(self, shutdown: CancellationToken) -> Result<(), !> {
        let mut collector = StatisticsCollector::new(self);
        let mut last_tick = Instant::now();
        loop {
            let next_tick = Instant::now() + until_next_second(now());
            let is_last = tokio::select! {
                () = sleep_until(next_tick) => false,
                () = shutdown.cancelled() => true,
            };
            let elapsed = last_tick.elapsed();
            last_tick += elapsed;
            let elapsed = Span(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX));

            // Writing to disk may block.
            let tick = host::spawn_blocking(move || {
                collector.tick(now(), elapsed);
                if is_last {
                    collector.end_minute();
                }
                collector
            });
            match tick.await {
                Ok(returned_collector) if !is_last => collector = returned_collector,
                Ok(_) => return Ok(()),
                Err(error) => {
                    tracing::error!(error = error_chain(&error), "stopped collecting statistics: a task failed");
                    shutdown.cancelled().await;
                    return Ok(());
                }
            }
        }
    }

    fn with_recent<T>(&self, work: impl FnOnce(&mut RecentStatistics) -> T) -> T {
        work(&mut self.recent.lock())
    }
}

fn until_next_second(now: Timestamp) -> Duration {
    Duration::from_millis(1000 - now.0 % 1000)
}

/// Reads the counters and stores the results.
struct StatisticsCollector {
    statistics: Statistics,
    machine: Machine,
    minutes: Minutes,
    /// The last write to disk failed.
    is_failing: bool,
}

impl StatisticsCollector {
    fn new(statistics: Statistics) -> Self {
        Self {
            machine: Machine::new(&statistics.data),
            minutes: Minutes::new(&statistics.data.join(STATISTICS_DIRECTORY)),
            is_failing: false,
            statistics,
        }
    }

    /// Stores what happened in the time that has `elapsed`.
    fn tick(&mut self, now: Timestamp, elapsed: Span) {
        let mut moment = Moment { machine: self.machine.sample(elapsed), ..Moment::default() };
        for counters in self.statistics.counters.lock().values_mut() {
            counters(elapsed, &mut moment);
        }

        // The middle of the elapsed time, because a slightly late tick must not count for the next second.
        let second = now.0.saturating_sub(elapsed.0 / 2) / 1000;
        let start = second - second % MINUTE;
        if self.statistics.with_recent(|recent| recent.minute.start) != start {
            self.end_minute();
        }
        self.statistics.with_recent(|recent| {
            recent.seconds.add(second, &moment);
            recent.minute.start = start;
            recent.minute.counts.add_period(moment);
        });
    }

    /// Writes the current minute to disk, even if it is not complete.
    fn end_minute(&mut self) {
        let minute = self.statistics.with_recent(|recent| std::mem::take(&mut recent.minute));
        if minute.counts == Moment::default() {
            return;
        }

        let result = self.minutes.add(minute.start, &minute.counts);
        if let Err(error) = &result
            && !self.is_failing
        {
            let directory = self.minutes.directory().display();
            tracing::warn!(
                %error,
                %directory,
                "could not write the statistics to disk: only those of the last hour are available"
            );
        }
        self.is_failing = result.is_err();
    }
}

#[cfg(test)]
mod tests;
