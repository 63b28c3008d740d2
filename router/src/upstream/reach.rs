//! Whether a backend accepts connections, as found by all workers and by checks that pacemakers request.
//!
//! A heart sees whether an application listens, but not whether a firewall or a wrong address blocks its requests.
//! Workers notice that when they connect, and then all workers prefer other backends. Routers that send no requests to
//! a backend know nothing about it, so when another router reports a problem, pacemakers ask them to check
//! ([`Reachability::look`]). Reports contain the results.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::time::timeout;

/// A live machine responds within this time, unless an application's backlog of connections is full. Then its kernel
/// is silent too, and only time tells the two apart.
pub(crate) const ANSWERS_WITHIN: Duration = Duration::from_millis(1_500);
/// A backend that accepts no connection and answers no request for this long is unreachable. A busy one would have
/// answered something by then, and a machine with a new address would have reported it.
const SILENT_FOR: Duration = Duration::from_secs(6);
/// The same for a backend that refuses connections. A server that reloads its code is away for seconds, and its heart
/// restarts one that does not come back.
const REFUSING_FOR: Duration = Duration::from_secs(10);
/// The least time between two checks of a backend because of slow responses.
const SEEN_FOR: Duration = Duration::from_secs(10);
/// How long reports contain the result of a requested check; pacemakers repeat the request every second while it
/// matters.
const TOLD_FOR: Duration = Duration::from_secs(5);

/// Whether one backend is reachable.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    /// Read for every request, and therefore outside the lock.
    is_failing: AtomicBool,
    /// False for nearly every backend; then reports skip it.
    is_notable: AtomicBool,
    known: Mutex<BackendReach>,
}

#[derive(Debug, Default)]
struct BackendReach {
    /// Set while workers cannot connect.
    failing: Option<FailureStreak>,
    /// When it was last checked because of a slow response.
    looked_at: Option<Instant>,
    /// When the last requested check ended, and its result.
    looked: Option<(Instant, Option<FailureStreak>)>,
}

/// A series of connection attempts that have all failed in the same way.
#[derive(Clone, Copy, Debug)]
struct FailureStreak {
    since: Instant,
    is_refusing: bool,
}

impl FailureStreak {
    /// Adds a failed attempt that started at `begun`.
    fn go_on(before: Option<Self>, begun: Instant, is_refusing: bool) -> Self {
        before
            .filter(|before| before.is_refusing == is_refusing)
            .unwrap_or(Self {
                since: begun,
                is_refusing,
            })
    }

    fn is_for(self, silent: Duration, now: Instant) -> bool {
        let patience = if self.is_refusing {
            REFUSING_FOR
        } else {
            silent
        };
        now.saturating_duration_since(self.since) >= patience
    }
}

impl Reachability {
    /// True while a worker cannot connect; other backends are preferred then.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing.load(Ordering::Relaxed)
    }

    /// Records a failed connection attempt that started at `begun`.
    pub(crate) fn fail(&self, begun: Instant, is_refusing: bool) {
        let mut known = self.known();
        known.failing = Some(FailureStreak::go_on(known.failing, begun, is_refusing));
        self.is_failing.store(true, Ordering::Relaxed);
        self.is_notable.store(true, Ordering::Relaxed);
    }

    /// True if the backend has been unreachable for too long.
    pub(crate) fn is_out(&self) -> bool {
        let failing = self.known().failing;
        failing.is_some_and(|failing| failing.is_for(SILENT_FOR, Instant::now()))
    }

    /// Called when a worker has connected or received a response, or when no worker tries any longer.
    pub(crate) fn clear(&self) {
        if self.is_failing() {
            self.known().failing = None;
            self.is_failing.store(false, Ordering::Relaxed);
        }
    }

    /// True if the caller should check whether the backend is alive, because no check was made recently. If the
    /// network failed while a connection was idle, a request on it looks just like one with a slow response.
    pub(crate) fn begin_look(&self) -> bool {
        let mut known = self.known();
        let is_due = known.looked_at.is_none_or(|at| at.elapsed() >= SEEN_FOR);
        if is_due {
            known.looked_at = Some(Instant::now());
        }
        is_due
    }

    /// Tries to connect to `address` on behalf of a pacemaker; sends no data.
    pub(crate) async fn look(&self, address: SocketAddr) {
        let begun = Instant::now();
        let is_refusing = match timeout(ANSWERS_WITHIN, TcpStream::connect(address)).await {
            Ok(Ok(_stream)) => None,
            Ok(Err(error)) if is_ours(&error) => return,
            Ok(Err(error)) => Some(is_refusal(&error)),
            Err(_elapsed) => Some(false),
        };
        let mut known = self.known();
        let before = known.looked.and_then(|(_, failing)| failing);
        let failing =
            is_refusing.map(|is_refusing| FailureStreak::go_on(before, begun, is_refusing));
        known.looked = Some((Instant::now(), failing));
        self.is_notable.store(true, Ordering::Relaxed);
    }

    /// Whether the backend is reachable, if that is worth reporting.
    pub(crate) fn verdict(&self, now: Instant) -> Option<bool> {
        if !self.is_notable.load(Ordering::Relaxed) {
            return None;
        }
        let mut known = self.known();
        let is_told = |at: Instant| now.saturating_duration_since(at) < TOLD_FOR;
        known.looked = known.looked.filter(|(at, _)| is_told(*at));
        let is_notable = known.failing.is_some() || known.looked.is_some();
        self.is_notable.store(is_notable, Ordering::Relaxed);
        if known
            .failing
            .is_some_and(|failing| failing.is_for(SILENT_FOR, now))
        {
            return Some(false);
        }
        match known.looked? {
            (_, None) => Some(true),
            // Another router has already waited long enough.
            (_, Some(failing)) => failing.is_for(Duration::ZERO, now).then_some(false),
        }
    }

    fn known(&self) -> MutexGuard<'_, BackendReach> {
        // Each change is a single step, so a panic elsewhere cannot leave the state inconsistent.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// True if the machine is alive and refused the connection.
pub(crate) fn is_refusal(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset
    )
}

/// True if this process or machine caused the failure, not the backend.
pub(crate) fn is_ours(error: &io::Error) -> bool {
    use rustix::io::Errno;
    [
        Errno::MFILE,
        Errno::NFILE,
        Errno::NOBUFS,
        Errno::NOMEM,
        Errno::ADDRNOTAVAIL,
    ]
    .into_iter()
    .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_fails_for_a_while_is_said() {
        let reach = Reachability::default();
        let begin = Instant::now();
        let after = |time| begin + time;
        assert_eq!(reach.verdict(begin), None);

        reach.fail(begin, true);
        assert!(reach.is_failing());
        assert_eq!(reach.verdict(after(SILENT_FOR)), None);
        assert_eq!(reach.verdict(after(REFUSING_FOR)), Some(false));

        let later = after(REFUSING_FOR);
        reach.fail(later, false);
        assert_eq!(reach.verdict(later), None, "it fails in another way");
        assert_eq!(reach.verdict(later + SILENT_FOR), Some(false));

        reach.clear();
        assert!(!reach.is_failing());
        assert_eq!(reach.verdict(later + SILENT_FOR), None);
    }

    #[test]
    fn answers_are_told_for_a_while() {
        let reach = Reachability::default();
        let now = Instant::now();
        reach.is_notable.store(true, Ordering::Relaxed);
        reach.known().looked = Some((now, None));
        assert_eq!(reach.verdict(now), Some(true));

        let failing = FailureStreak::go_on(None, now, false);
        reach.known().looked = Some((now, Some(failing)));
        assert_eq!(reach.verdict(now), Some(false));
        assert!(!reach.is_failing(), "workers find out by themselves");

        assert_eq!(reach.verdict(now + TOLD_FOR), None);
        assert!(!reach.is_notable.load(Ordering::Relaxed));
    }
}
