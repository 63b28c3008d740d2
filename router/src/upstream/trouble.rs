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
/// The silence after which streamed uploads are blamed for the requests that wait behind them.
const HELD_AFTER: Duration = Duration::from_secs(5);
/// The time for which such uploads are reported, so that `pm why` still names them when a user has noticed.
const UPLOAD_RETENTION: Duration = Duration::from_mins(10);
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
    /// The streamed uploads in flight, and how many of them are among `open`.
    uploads: u64,
    open_uploads: u64,
    /// When uploads last kept other requests waiting, and their number.
    last_hold: Option<(Instant, u64)>,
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

    /// Counts the start of a streamed upload.
    pub(crate) fn start_upload(&self) {
        self.history.lock().uploads += 1;
    }

    pub(crate) fn end_upload(&self) {
        self.history.lock().uploads -= 1;
    }

    /// The number of uploads that have recently kept other requests waiting, as [`report`](Self::report) has found.
    pub(crate) fn slow_uploads(&self, now: Instant) -> Option<u64> {
        let (at, uploads) = self.history.lock().last_hold?;
        (now.duration_since(at) <= UPLOAD_RETENTION).then_some(uploads)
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
            history.open_uploads = history.uploads;
            history.timeouts = 0;
        }

        history.open = history.open.min(in_flight);
        let unanswered = history.timeouts + in_flight - history.open;
        history.silent_since = if unanswered > 0 { history.silent_since.or(Some(now)) } else { None };
        let silent_for = history.silent_since.map(|since| now.duration_since(since)).unwrap_or_default();
        self.is_avoided.store(history.timeouts >= 3 && silent_for >= AVOIDED_AFTER, Ordering::Relaxed);

        history.open_uploads = history.open_uploads.min(history.uploads);
        let are_others_waiting = unanswered > history.uploads - history.open_uploads;
        if history.uploads > 0 && are_others_waiting && silent_for >= HELD_AFTER {
            history.last_hold = Some((now, history.uploads));
        }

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
    fn slow_upload_is_reported_only_if_another_request_waits_behind_it() {
        let trouble = Trouble::default();
        let start = Instant::now();
        let slow_uploads = |seconds, in_flight| {
            let now = start + Duration::from_secs(seconds);
            trouble.report(InstanceId(1), in_flight, now);
            trouble.slow_uploads(now)
        };

        trouble.start_upload();
        assert_eq!([slow_uploads(0, 1), slow_uploads(10, 1)], [None, None]);

        trouble.record_answer();
        assert_eq!([slow_uploads(11, 1), slow_uploads(12, 2), slow_uploads(17, 2)], [None, None, Some(1)]);

        trouble.end_upload();
        assert_eq!([slow_uploads(600, 0), slow_uploads(700, 0)], [Some(1), None]);
    }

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
