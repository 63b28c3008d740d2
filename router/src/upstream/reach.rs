//! Whether a backend accepts connections, as found by all workers and by checks that pacemakers request.
//!
//! A heart sees whether an application listens, but not whether a firewall or a wrong address blocks its requests.
//! Workers notice that when they connect, and then all workers prefer other backends. Routers that send no requests to
//! a backend know nothing about it, so when another router reports a problem, pacemakers ask them to check
//! ([`Reachability::probe`]). Reports contain the results.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use node::dialer::Dialer;
use parking_lot::Mutex;
use tokio::time::timeout;

/// A live machine responds within this time, unless an application's backlog of connections is full. Then its kernel
/// is silent too, and only time tells the two apart.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// A backend that accepts no connection and answers no request for this long is unreachable. A busy one would have
/// answered something by then, and a machine with a new address would have reported it.
const SILENCE_LIMIT: Duration = Duration::from_secs(6);
/// The limit for a backend that refuses connections. A server that reloads its code is away for seconds, and its heart
/// restarts a server that does not come back.
const REFUSAL_LIMIT: Duration = Duration::from_secs(10);
/// The least time between two checks of a backend because of slow responses.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// How long reports contain the result of a requested check; pacemakers repeat the request every second while it
/// matters.
const RESULT_TTL: Duration = Duration::from_secs(5);

/// Whether one backend is reachable.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    /// Read for every request, and therefore outside the lock.
    is_failing: AtomicBool,
    /// False for nearly every backend; then reports skip it.
    should_report: AtomicBool,
    state: Mutex<BackendReach>,
}

#[derive(Debug, Default)]
struct BackendReach {
    /// Set while workers cannot connect.
    failing: Option<FailureStreak>,
    /// When the backend was last checked because of a slow response.
    probed_at: Option<Instant>,
    /// The last check that a pacemaker has requested.
    last_probe: Option<ProbeResult>,
}

/// The result of a requested check.
#[derive(Clone, Copy, Debug)]
struct ProbeResult {
    ended_at: Instant,
    /// `None` if the backend accepted the connection.
    failing: Option<FailureStreak>,
}

/// A series of connection attempts that have all failed in the same way.
#[derive(Clone, Copy, Debug)]
struct FailureStreak {
    since: Instant,
    is_refusing: bool,
}

impl FailureStreak {
    /// Adds a failed attempt that started at `started`.
    fn extend(previous: Option<Self>, started: Instant, is_refusing: bool) -> Self {
        previous.filter(|previous| previous.is_refusing == is_refusing).unwrap_or(Self { since: started, is_refusing })
    }

    fn has_lasted(self, limit: Duration, now: Instant) -> bool {
        let timeout = if self.is_refusing { REFUSAL_LIMIT } else { limit };
        now.saturating_duration_since(self.since) >= timeout
    }
}

impl Reachability {
    /// True while a worker cannot connect; other backends are preferred then.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// Records a failed connection attempt that started at `started`.
    pub(crate) fn record_failure(&self, started: Instant, is_refusing: bool) {
        let mut state = self.state.lock();
        state.failing = Some(FailureStreak::extend(state.failing, started, is_refusing));
        self.is_failing.store(true, Ordering::Relaxed);
        self.should_report.store(true, Ordering::Relaxed);
    }

    /// True if the backend has been unreachable for too long.
    pub(crate) fn is_unreachable(&self) -> bool {
        let failing = self.state.lock().failing;
        failing.is_some_and(|failing| failing.has_lasted(SILENCE_LIMIT, Instant::now()))
    }

    /// Called when a worker has connected or received a response, or when no worker tries any longer.
    pub(crate) fn clear(&self) {
        if self.is_failing() {
            self.state.lock().failing = None;
            self.is_failing.store(false, Ordering::Relaxed);
        }
    }

    /// True if the caller should check whether the backend is alive, because no check was made recently. If the
    /// network failed while a connection was idle, a request on it looks just like a request with a slow response.
    pub(crate) fn claim_probe(&self) -> bool {
        let mut state = self.state.lock();
        let is_due = state.probed_at.is_none_or(|at| at.elapsed() >= PROBE_INTERVAL);
        if is_due {
            state.probed_at = Some(Instant::now());
        }
        is_due
    }

    /// Tries to connect to `address` on behalf of a pacemaker; sends no data.
    pub(crate) async fn probe(&self, dialer: &Dialer, address: SocketAddr) {
        let started = Instant::now();
        let is_refusing = match timeout(PROBE_TIMEOUT, dialer.connect(address.into())).await {
            Ok(Ok(_stream)) => None,
            Ok(Err(error)) if is_local_error(&error) => return,
            Ok(Err(error)) => Some(is_refusal(&error)),
            Err(_elapsed) => Some(false),
        };

        let mut state = self.state.lock();
        let previous = state.last_probe.and_then(|probe| probe.failing);
        let failing = is_refusing.map(|is_refusing| FailureStreak::extend(previous, started, is_refusing));
        state.last_probe = Some(ProbeResult { ended_at: Instant::now(), failing });
        self.should_report.store(true, Ordering::Relaxed);
    }

    /// Whether the backend is reachable, if that is worth reporting.
    pub(crate) fn verdict(&self, now: Instant) -> Option<bool> {
        if !self.should_report.load(Ordering::Relaxed) {
            return None;
        }

        let mut state = self.state.lock();
        let is_fresh = |at: Instant| now.saturating_duration_since(at) < RESULT_TTL;
        state.last_probe = state.last_probe.filter(|probe| is_fresh(probe.ended_at));
        let should_report = state.failing.is_some() || state.last_probe.is_some();
        self.should_report.store(should_report, Ordering::Relaxed);

        if state.failing.is_some_and(|failing| failing.has_lasted(SILENCE_LIMIT, now)) {
            return Some(false);
        }
        match state.last_probe?.failing {
            None => Some(true),
            // Another router has already waited long enough.
            Some(failing) => failing.has_lasted(Duration::ZERO, now).then_some(false),
        }
    }
}

/// True if the machine is alive and refused the connection.
pub(crate) fn is_refusal(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset)
}

/// True if this process or machine caused the failure, not the backend.
pub(crate) fn is_local_error(error: &io::Error) -> bool {
    use rustix::io::Errno;
    [Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM, Errno::ADDRNOTAVAIL]
        .into_iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_persistent_failures_are_reported() {
        let reach = Reachability::default();
        let start = Instant::now();
        let after = |time| start + time;
        assert_eq!(reach.verdict(start), None);

        reach.record_failure(start, true);
        assert!(reach.is_failing());
        assert_eq!(reach.verdict(after(SILENCE_LIMIT)), None);
        assert_eq!(reach.verdict(after(REFUSAL_LIMIT)), Some(false));

        let later = after(REFUSAL_LIMIT);
        reach.record_failure(later, false);
        assert_eq!(reach.verdict(later), None, "it fails in another way");
        assert_eq!(reach.verdict(later + SILENCE_LIMIT), Some(false));

        reach.clear();
        assert!(!reach.is_failing());
        assert_eq!(reach.verdict(later + SILENCE_LIMIT), None);
    }

    #[test]
    fn probe_results_are_reported_until_they_expire() {
        let reach = Reachability::default();
        let now = Instant::now();
        reach.should_report.store(true, Ordering::Relaxed);
        reach.state.lock().last_probe = Some(ProbeResult { ended_at: now, failing: None });
        assert_eq!(reach.verdict(now), Some(true));

        let failing = FailureStreak::extend(None, now, false);
        reach.state.lock().last_probe = Some(ProbeResult { ended_at: now, failing: Some(failing) });
        assert_eq!(reach.verdict(now), Some(false));
        assert!(!reach.is_failing(), "workers find out by themselves");

        assert_eq!(reach.verdict(now + RESULT_TTL), None);
        assert!(!reach.should_report.load(Ordering::Relaxed));
    }
}
