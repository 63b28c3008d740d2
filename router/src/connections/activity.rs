//! Timeouts of client connections.
//!
//! hyper has one timer for idle connections and slow heads, which it allocates for each request, and none for slow
//! readers. Here, a connection only stores its deadlines, in whole seconds of its worker's clock, and the worker
//! checks all connections once a second.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use common::time::Span;

use crate::http::bypass::Bypass;

/// The longest time that a closing connection may take to flush its output.
const FLUSH_LIMIT_SECONDS: u32 = 600;

/// How long a client that has sent nothing yet may take for its first request once its worker drains.
const DRAIN_GRACE_SECONDS: u32 = 1;

/// A client that has been idle for this long is unlikely to send its next request soon.
const REST_SECONDS: u32 = 2;

/// The interval between checks for an idle tunnel.
const TUNNEL_IDLE_CHECK: Duration = Duration::from_secs(60);

/// No deadline.
const NO_DEADLINE: u32 = 0;

/// A worker's clock in seconds since its start, plus one.
#[derive(Debug)]
pub(crate) struct Clock(AtomicU32);

impl Clock {
    pub(crate) fn new() -> Self {
        Self(AtomicU32::new(1))
    }

    /// Advances the clock by one second.
    pub(crate) fn tick(&self) -> u32 {
        self.0.fetch_add(1, Ordering::Relaxed).wrapping_add(1)
    }

    fn now(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The configured timeouts, in seconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientTimeouts {
    /// From the first byte of a request to the end of its head.
    pub(crate) head: u32,
    /// Between requests.
    pub(crate) idle: u32,
    /// Between two reads of a request body that the router is waiting for.
    pub(crate) body: u32,
    /// Between two writes to a client that reads slowly.
    pub(crate) write: u32,
    /// Replaces the last two for a client that [may pause](Activity::allow_long_pauses).
    pub(crate) long_pause: u32,
    /// Without any answer from the client's machine.
    pub(crate) silence: u32,
}

/// What a connection was doing when it timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeoutKind {
    /// Nothing: it was between requests.
    Idle,
    /// It was in the middle of a request or response.
    Stalled,
}

/// The deadlines and state of one client connection.
#[derive(Debug)]
pub(crate) struct Activity {
    clock: Arc<Clock>,
    limits: ClientTimeouts,
    read_deadline: AtomicU32,
    write_deadline: AtomicU32,
    /// Requests in progress; more than one only with HTTP/2.
    requests: AtomicU32,
    /// True within a head, and before the first byte of the first head.
    is_in_head: AtomicBool,
    /// The client has sent at least one byte.
    has_sent: AtomicBool,
    /// The HTTP server holds no part of the next request.
    is_between_requests: AtomicBool,
    is_multiplexed: AtomicBool,
    may_pause: AtomicBool,
    last_bytes: AtomicU32,
    written: AtomicU64,
    /// The response was cut off, so closing the connection must not look like its end.
    is_aborted: AtomicBool,
    pub(crate) bypass: Bypass,
}

impl Activity {
    pub(crate) fn new(clock: Arc<Clock>, limits: ClientTimeouts) -> Self {
        let now = clock.now();
        Self {
            read_deadline: AtomicU32::new(now.wrapping_add(limits.head)),
            write_deadline: AtomicU32::new(NO_DEADLINE),
            requests: AtomicU32::new(0),
            is_in_head: AtomicBool::new(true),
            has_sent: AtomicBool::new(false),
            is_between_requests: AtomicBool::new(false),
            is_multiplexed: AtomicBool::new(false),
            may_pause: AtomicBool::new(false),
            last_bytes: AtomicU32::new(now),
            written: AtomicU64::new(0),
            is_aborted: AtomicBool::new(false),
            bypass: Bypass::default(),
            clock,
            limits,
        }
    }

    /// Called when a complete request head has been read.
    pub(crate) fn on_request(&self, version: http::Version) {
        if version == http::Version::HTTP_2 {
            self.is_multiplexed.store(true, Ordering::Relaxed);
        }

        self.is_in_head.store(false, Ordering::Relaxed);
        self.read_deadline.store(NO_DEADLINE, Ordering::Relaxed);
        let requests = self.requests.load(Ordering::Relaxed);
        self.requests.store(requests.wrapping_add(1), Ordering::Relaxed);
        if requests == 0 {
            self.may_pause.store(false, Ordering::Relaxed);
        }
    }

    /// Lets the client pause for long, until it starts a request while none is in progress. That includes the time
    /// after the response, whose end may still be waiting in hyper or in the socket.
    pub(crate) fn allow_long_pauses(&self) {
        self.may_pause.store(true, Ordering::Relaxed);
    }

    /// True if the client speaks HTTP/2.
    pub(crate) fn is_multiplexed(&self) -> bool {
        self.is_multiplexed.load(Ordering::Relaxed)
    }

    pub(crate) fn may_pause(&self) -> bool {
        self.may_pause.load(Ordering::Relaxed)
    }

    /// The seconds for which the client may read nothing.
    pub(crate) fn write_limit(&self) -> u32 {
        self.pause_limit(self.limits.write)
    }

    /// How long a visitor may pause in the middle of a request's body.
    pub(crate) fn usual_body_limit(&self) -> Duration {
        Duration::from_secs(self.limits.body.into())
    }

    /// How long the client's machine may answer nothing, even during a long pause.
    pub(crate) fn silence_limit(&self) -> Duration {
        Duration::from_secs(self.limits.silence.into())
    }

    fn pause_limit(&self, usual: u32) -> u32 {
        if self.may_pause() { self.limits.long_pause } else { usual }
    }

    /// Called when the response was handed to hyper, or the request was abandoned.
    pub(crate) fn on_request_end(&self) {
        let requests = self.requests.load(Ordering::Relaxed).saturating_sub(1);
        self.requests.store(requests, Ordering::Relaxed);
        if requests == 0 {
            self.read_deadline.store(self.deadline_in(self.limits.idle), Ordering::Relaxed);
        }
    }

    /// Called when the router waits for more of a request's body.
    pub(crate) fn on_body_pending(&self) {
        if self.read_deadline.load(Ordering::Relaxed) == NO_DEADLINE {
            self.read_deadline.store(self.deadline_in(self.pause_limit(self.limits.body)), Ordering::Relaxed);
        }
    }

    /// Called when more of a request's body has arrived.
    pub(crate) fn on_body_received(&self) {
        self.read_deadline.store(NO_DEADLINE, Ordering::Relaxed);
    }

    /// The timeout that has expired at `now`, if any.
    pub(crate) fn expired(&self, now: u32) -> Option<TimeoutKind> {
        let is_past = |deadline: &AtomicU32| {
            let deadline = deadline.load(Ordering::Relaxed);
            deadline != NO_DEADLINE && deadline < now
        };

        if is_past(&self.write_deadline) {
            return Some(TimeoutKind::Stalled);
        }
        if !is_past(&self.read_deadline) {
            return None;
        }

        let is_idle = self.requests.load(Ordering::Relaxed) == 0 && !self.is_in_head.load(Ordering::Relaxed);
        Some(if is_idle { TimeoutKind::Idle } else { TimeoutKind::Stalled })
    }

    /// True when the connection has been idle for too long, but its remaining output cannot be flushed.
    pub(crate) fn is_stuck(&self, now: u32) -> bool {
        let idle_until = self.read_deadline.load(Ordering::Relaxed);
        if self.expired(now) != Some(TimeoutKind::Idle) {
            return false;
        }

        let makes_no_progress = self.seconds_since_bytes() > self.write_limit();
        let is_overdue = now.saturating_sub(idle_until) > self.pause_limit(FLUSH_LIMIT_SECONDS);
        makes_no_progress || is_overdue
    }

    /// The time in seconds of the worker's clock.
    pub(crate) fn now(&self) -> u32 {
        self.clock.now()
    }

    /// Bytes sent to the client.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Makes the connection end with a reset, because the response has no other way to show that it was cut off.
    pub(crate) fn abort(&self) {
        self.is_aborted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_aborted(&self) -> bool {
        self.is_aborted.load(Ordering::Relaxed)
    }

    /// True when part of a request's head has been read.
    pub(crate) fn is_in_head(&self) -> bool {
        self.is_in_head.load(Ordering::Relaxed) && self.has_sent.load(Ordering::Relaxed)
    }

    /// True while the next bytes belong to a head: from the start of the connection, even before the client has sent
    /// anything, and from the first byte of each later head.
    pub(crate) fn awaits_head(&self) -> bool {
        self.is_in_head.load(Ordering::Relaxed)
    }

    /// Shortens the deadline of a client that has not sent anything yet.
    pub(crate) fn start_drain(&self) {
        if self.awaits_head() && !self.has_sent.load(Ordering::Relaxed) {
            self.read_deadline.store(self.deadline_in(DRAIN_GRACE_SECONDS), Ordering::Relaxed);
        }
    }

    /// Called when there is nothing to read. If `is_between_requests`, no part of the next request has been read
    /// either.
    pub(crate) fn on_read_pending(&self, is_between_requests: bool) {
        self.is_between_requests.store(is_between_requests, Ordering::Relaxed);
    }

    /// True when the connection is idle and will probably stay idle for a while.
    pub(crate) fn is_resting(&self) -> bool {
        self.is_between_requests.load(Ordering::Relaxed)
            && self.requests.load(Ordering::Relaxed) == 0
            && self.write_deadline.load(Ordering::Relaxed) == NO_DEADLINE
            && self.seconds_since_bytes() >= REST_SECONDS
    }

    /// When a byte was last sent or received, if no request is in progress.
    pub(crate) fn idle_since(&self) -> Option<u32> {
        (self.requests.load(Ordering::Relaxed) == 0).then(|| self.last_bytes.load(Ordering::Relaxed))
    }

    /// Seconds since a byte was last sent or received.
    pub(crate) fn seconds_since_bytes(&self) -> u32 {
        self.clock.now().saturating_sub(self.last_bytes.load(Ordering::Relaxed))
    }

    /// Resolves when no byte has passed through a tunnel for `limit`, or by default for a long pause.
    pub(crate) async fn until_idle(&self, limit: Option<Span>) {
        let limit = limit.map_or_else(|| Duration::from_secs(self.limits.long_pause.into()), Span::duration);
        let mut interval = tokio::time::interval(TUNNEL_IDLE_CHECK.min(limit));
        while u64::from(self.seconds_since_bytes()) < limit.as_secs().max(1) {
            interval.tick().await;
        }
    }

    fn deadline_in(&self, seconds: u32) -> u32 {
        self.clock.now().wrapping_add(seconds).max(1)
    }

    /// Called when bytes of a body have arrived, perhaps after its response.
    pub(crate) fn on_body_read(&self) {
        self.last_bytes.store(self.clock.now(), Ordering::Relaxed);
    }

    /// Called when bytes have arrived that may start a head.
    pub(crate) fn on_read(&self) {
        self.last_bytes.store(self.clock.now(), Ordering::Relaxed);
        self.has_sent.store(true, Ordering::Relaxed);
        self.is_between_requests.store(false, Ordering::Relaxed);

        let starts_head = self.requests.load(Ordering::Relaxed) == 0
            && !self.is_in_head.load(Ordering::Relaxed)
            && !self.is_multiplexed.load(Ordering::Relaxed);
        if starts_head {
            self.is_in_head.store(true, Ordering::Relaxed);
            self.read_deadline.store(self.deadline_in(self.limits.head), Ordering::Relaxed);
        }
    }

    pub(crate) fn on_write(&self, length: usize) {
        let length = u64::try_from(length).unwrap_or(0);
        let written = self.written.load(Ordering::Relaxed);
        self.written.store(written.wrapping_add(length), Ordering::Relaxed);

        self.last_bytes.store(self.clock.now(), Ordering::Relaxed);
        if self.write_deadline.load(Ordering::Relaxed) != NO_DEADLINE {
            self.write_deadline.store(NO_DEADLINE, Ordering::Relaxed);
        }
    }

    pub(crate) fn on_write_blocked(&self) {
        if self.write_deadline.load(Ordering::Relaxed) == NO_DEADLINE {
            self.write_deadline.store(self.deadline_in(self.write_limit()), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: ClientTimeouts =
        ClientTimeouts { head: 15, idle: 75, body: 60, write: 60, long_pause: 3_600, silence: 90 };

    fn activity() -> (Arc<Clock>, Activity) {
        let clock = Arc::new(Clock::new());
        (Arc::clone(&clock), Activity::new(clock, LIMITS))
    }

    fn expired_after(clock: &Clock, activity: &Activity, seconds: u32) -> Option<TimeoutKind> {
        (0..seconds).map(|_| clock.tick()).last().and_then(|now| activity.expired(now))
    }

    #[test]
    fn unfinished_request_head_counts_as_a_stall() {
        let (clock, activity) = activity();
        assert_eq!(expired_after(&clock, &activity, LIMITS.head), None);
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Stalled));
    }

    #[test]
    fn a_connection_between_requests_may_idle_longer() {
        let (clock, activity) = activity();
        activity.on_request(http::Version::HTTP_11);
        assert_eq!(expired_after(&clock, &activity, 10_000), None, "a backend may think");

        activity.on_request_end();
        assert_eq!(expired_after(&clock, &activity, LIMITS.idle), None);
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Idle));

        activity.on_read();
        assert_eq!(expired_after(&clock, &activity, LIMITS.head), None);
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Stalled));
    }

    #[test]
    fn request_head_starts_with_its_first_byte() {
        let (_clock, activity) = activity();
        assert!(!activity.is_in_head(), "nothing was sent");

        activity.on_read();
        assert!(activity.is_in_head());
        activity.on_request(http::Version::HTTP_11);
        assert!(!activity.is_in_head());
        activity.on_request_end();
        assert!(!activity.is_in_head());
        activity.on_read();
        assert!(activity.is_in_head());
    }

    #[test]
    fn drain_timeout_applies_only_to_clients_that_have_sent_nothing() {
        let (clock, activity) = activity();
        activity.start_drain();
        assert_eq!(expired_after(&clock, &activity, DRAIN_GRACE_SECONDS), None);
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Stalled));

        let (clock, activity) = self::activity();
        activity.on_read();
        activity.start_drain();
        assert_eq!(expired_after(&clock, &activity, LIMITS.head), None);
    }

    #[test]
    fn a_body_that_stops_is_a_stall() {
        let (clock, activity) = activity();
        activity.on_request(http::Version::HTTP_11);
        activity.on_body_pending();

        assert_eq!(expired_after(&clock, &activity, LIMITS.body), None);
        activity.on_body_received();
        assert_eq!(expired_after(&clock, &activity, 1), None);
        activity.on_body_pending();
        assert_eq!(expired_after(&clock, &activity, LIMITS.body + 1), Some(TimeoutKind::Stalled));
    }

    #[test]
    fn a_reader_that_stops_is_a_stall() {
        let (clock, activity) = activity();
        activity.on_request(http::Version::HTTP_11);
        activity.on_write_blocked();

        assert_eq!(expired_after(&clock, &activity, LIMITS.write), None);
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Stalled));
        activity.on_write(1);
        assert_eq!(expired_after(&clock, &activity, 1), None);
    }

    #[test]
    fn long_pauses_are_allowed_until_the_next_request() {
        let (clock, activity) = activity();
        activity.on_request(http::Version::HTTP_11);
        activity.allow_long_pauses();
        activity.on_body_pending();
        activity.on_write_blocked();

        assert_eq!(expired_after(&clock, &activity, LIMITS.long_pause), None);
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Stalled));

        activity.on_write(1);
        activity.on_request_end();
        assert_eq!(expired_after(&clock, &activity, LIMITS.long_pause), Some(TimeoutKind::Idle));
        assert!(!activity.is_stuck(clock.now()), "the socket may hold the end of the response");

        activity.on_request(http::Version::HTTP_11);
        activity.on_write_blocked();
        assert_eq!(expired_after(&clock, &activity, LIMITS.write + 1), Some(TimeoutKind::Stalled));
    }

    #[test]
    fn idle_connection_stays_open_while_pending_output_makes_progress() {
        let (clock, activity) = activity();
        activity.on_request(http::Version::HTTP_2);
        activity.on_request_end();

        let mut now = clock.now();
        let started = now;
        while !activity.is_stuck(now) {
            activity.on_write(1);
            now = clock.tick();
        }

        assert_eq!(now - started, LIMITS.idle + FLUSH_LIMIT_SECONDS + 1);

        let (clock, activity) = self::activity();
        activity.on_request(http::Version::HTTP_2);
        activity.on_request_end();
        while !activity.is_stuck(clock.now()) {
            clock.tick();
        }
        assert_eq!(expired_after(&clock, &activity, 1), Some(TimeoutKind::Idle));
        assert_eq!(clock.now(), LIMITS.idle + 3);
    }
}
