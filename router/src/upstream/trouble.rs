//! The evidence that a backend hangs or fails. Routers only report it: the leader decides, after requests of its own.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::assignment::InstanceTrouble;
use common::id::InstanceId;
use common::time::Span;
use parking_lot::Mutex;

/// A client that leaves sooner has changed its mind, and did not time out.
pub(crate) const GIVEN_UP_AFTER: Duration = Duration::from_secs(1);
/// The time for which a failure is reported.
const FAILURE_RETENTION: Duration = Duration::from_secs(60);
/// The waiting requests that are worth a report, although none has timed out yet.
const WAITING_MIN: u64 = 10;
/// The silence after which other backends are preferred.
const AVOIDED_AFTER: Duration = Duration::from_secs(5);
/// The limits on the sample of failed paths: the number of paths, and the length of each path.
const PATHS_MAX: usize = 5;
const PATH_MAX_BYTES: usize = 200;

/// The recent failures of one backend.
#[derive(Debug, Default)]
pub(crate) struct Trouble {
    /// Both are read for every request, and therefore outside the lock.
    has_answered: AtomicBool,
    is_avoided: AtomicBool,
    history: Mutex<History>,
}

#[derive(Debug, Default)]
struct History {
    last_failure: Option<Instant>,
    /// The requests in flight at the last response. They may be WebSockets or streams.
    open: u64,
    silent_since: Option<Instant>,
    timeouts: u64,
    paths: VecDeque<String>,
}

impl Trouble {
    /// Records the head of any response.
    pub(crate) fn record_answer(&self) {
        if !self.has_answered.load(Ordering::Relaxed) {
            self.has_answered.store(true, Ordering::Relaxed);
        }
    }

    /// Records a request that got no response in time.
    pub(crate) fn record_timeout(&self, now: Instant) {
        let mut history = self.history.lock();
        history.timeouts += 1;
        history.last_failure = Some(now);
    }

    /// Records a `GET` that failed.
    pub(crate) fn record_error(&self, path: &str, now: Instant) {
        let mut history = self.history.lock();
        history.last_failure = Some(now);
        if path.len() <= PATH_MAX_BYTES {
            history.paths.retain(|earlier| earlier != path);
            history.paths.truncate(PATHS_MAX - 1);
            history.paths.push_front(path.to_owned());
        }
    }

    /// True while requests should go to other backends, if there are any.
    pub(crate) fn is_avoided(&self) -> bool {
        self.is_avoided.load(Ordering::Relaxed)
    }

    /// Updates the history for a report, and returns it unless all is well.
    pub(crate) fn report(&self, instance: InstanceId, in_flight: u64, now: Instant) -> Option<InstanceTrouble> {
        let mut history = self.history.lock();
        if history.last_failure.is_some_and(|at| now.duration_since(at) > FAILURE_RETENTION) {
            history.last_failure = None;
            history.timeouts = 0;
            history.paths = VecDeque::new();
        }
        if self.has_answered.swap(false, Ordering::Relaxed) {
            history.open = in_flight;
            history.timeouts = 0;
        }

        history.open = history.open.min(in_flight);
        let unanswered = history.timeouts + in_flight - history.open;
        history.silent_since = if unanswered > 0 { history.silent_since.or(Some(now)) } else { None };
        let silent_for = history.silent_since.map(|since| now.duration_since(since)).unwrap_or_default();
        self.is_avoided.store(history.timeouts >= 3 && silent_for >= AVOIDED_AFTER, Ordering::Relaxed);

        (history.last_failure.is_some() || unanswered >= WAITING_MIN).then(|| InstanceTrouble {
            instance,
            silent_for: Span::seconds(silent_for.as_secs()),
            unanswered,
            failed_paths: history.paths.iter().cloned().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_streams_are_no_trouble_but_timeouts_are_until_a_response() {
        let trouble = Trouble::default();
        let start = Instant::now();
        let report = |seconds| {
            trouble
                .report(InstanceId(1), 50, start + Duration::from_secs(seconds))
                .map(|report| (report.silent_for, report.unanswered, trouble.is_avoided()))
        };

        trouble.record_answer();
        assert_eq!([report(0), report(10)], [None, None]);

        (0..3).for_each(|_| trouble.record_timeout(start));
        assert_eq!([report(11), report(20)], [Some((Span(0), 3, false)), Some((Span::seconds(9), 3, true))]);

        trouble.record_answer();
        assert_eq!([report(21), report(61)], [Some((Span(0), 0, false)), None]);
    }
}
