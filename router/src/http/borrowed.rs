//! Response bodies of HTTP/2 clients, which the worker can reclaim from clients that stop reading.
//!
//! hyper polls a body only when the client has opened its stream's flow control window, so a client that never does
//! would block a request and its backend forever. Therefore, such bodies are only lent to hyper: once a second, the
//! worker reclaims those whose client has read nothing for too long. The stream itself stays with hyper until its
//! client acts or its connection ends; other requests of the connection continue. HTTP/1 does not need this, because
//! its socket shows when a client stops reading.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use crate::connections::activity::Activity;
use crate::http::backend_body::BodyError;
use crate::http::body::ResponseBody;

/// A connection that carries at least this much within one timeout is slow, not stalled: its streams share it, and
/// each waits for its turn. This is how much hyper buffers per stream.
const PROGRESS_MIN_BYTES: u64 = 64 * 1024;

/// A body is reclaimed after this many timeouts at the latest, whatever its connection carries.
const TIMEOUTS_MAX: u32 = 10;

/// A response's body as hyper sees it.
#[derive(Debug)]
pub(crate) enum ClientBody {
    /// Owned by hyper.
    Owned(ResponseBody),
    /// Lent to hyper, and can be reclaimed.
    Borrowed(BorrowedBody),
}

/// A reference to a body in [`BodyRegistry`]. When hyper drops the reference, the body is removed from the registry.
#[derive(Debug)]
pub(crate) struct BorrowedBody {
    bodies: Rc<BodyRegistry>,
    number: u64,
    state: Rc<BorrowState>,
}

/// The bodies that one worker has lent to hyper.
#[derive(Debug, Default)]
pub(crate) struct BodyRegistry {
    borrowed: RefCell<HashMap<u64, Rc<BorrowState>>>,
    next: Cell<u64>,
}

#[derive(Debug)]
struct BorrowState {
    /// `None` after it was reclaimed.
    body: RefCell<Option<ResponseBody>>,
    activity: Arc<Activity>,
    wait: Cell<Option<Wait>>,
}

/// The body is waiting for its client to read.
#[derive(Clone, Copy, Debug)]
struct Wait {
    /// In seconds of the worker's clock.
    since: u32,
    /// The number of the current timeout, counted from 1.
    timeouts: u32,
    /// Bytes that the connection had carried when the current timeout started.
    written: u64,
}

impl ClientBody {
    /// Lends `body` to a client that may have several requests on its connection.
    pub(crate) fn new(bodies: Rc<BodyRegistry>, activity: Arc<Activity>, body: ResponseBody) -> Self {
        let wait = Cell::new(Some(Wait::begin(&activity)));
        let state = Rc::new(BorrowState { body: RefCell::new(Some(body)), activity, wait });

        let number = bodies.next.get();
        bodies.next.set(number.wrapping_add(1));
        bodies.borrowed.borrow_mut().insert(number, Rc::clone(&state));
        Self::Borrowed(BorrowedBody { bodies, number, state })
    }
}

impl BodyRegistry {
    /// Starts to read ahead of clients that keep a body waiting. With a small window, they could take minutes for the
    /// bytes after which a body starts by itself.
    pub(crate) fn read_ahead_of_waiting(&self) {
        for state in self.borrowed.borrow().values().filter(|state| state.wait.get().is_some()) {
            if let Some(body) = state.body.borrow_mut().as_mut() {
                body.read_ahead();
            }
        }
    }

    /// Reclaims the bodies that clients have not read from for too long; returns their number.
    pub(crate) fn reclaim(&self, now: u32) -> u64 {
        let stalled: Vec<Rc<BorrowState>> =
            self.borrowed.borrow().values().filter(|state| state.is_stalled(now)).map(Rc::clone).collect();
        for state in &stalled {
            drop(state.body.borrow_mut().take());
        }
        u64::try_from(stalled.len()).unwrap_or(0)
    }
}

impl Wait {
    fn begin(activity: &Activity) -> Self {
        Self { since: activity.now(), timeouts: 1, written: activity.written() }
    }

    /// The state at `now`; `None` after the timeout.
    fn at(self, now: u32, limit: u32, written: u64) -> Option<Self> {
        if now.saturating_sub(self.since) <= limit.saturating_mul(self.timeouts) {
            return Some(self);
        }

        let has_progress = written.saturating_sub(self.written) >= PROGRESS_MIN_BYTES;
        if !has_progress || self.timeouts >= TIMEOUTS_MAX {
            return None;
        }
        Some(Self { since: self.since, timeouts: self.timeouts + 1, written })
    }
}

impl BorrowState {
    fn is_stalled(&self, now: u32) -> bool {
        let Some(wait) = self.wait.get() else {
            return false;
        };
        self.wait.set(wait.at(now, self.activity.write_limit(), self.activity.written()));
        self.wait.get().is_none()
    }
}

impl Body for ClientBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        match self.get_mut() {
            Self::Owned(body) => body.poll_frame_then_fail(ctx),
            Self::Borrowed(BorrowedBody { state, .. }) => {
                let mut body = state.body.borrow_mut();
                let Some(body) = body.as_mut() else {
                    return Poll::Ready(Some(Err(BodyError::TakenBack)));
                };

                let polled = Pin::new(body).poll_frame(ctx);
                let awaits_client = polled.is_ready();
                state.wait.set(awaits_client.then(|| Wait::begin(&state.activity)));
                polled
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Owned(body) => body.is_end_stream(),
            Self::Borrowed(BorrowedBody { state, .. }) => {
                let body = state.body.borrow();
                body.as_ref().is_some_and(ResponseBody::is_end_stream)
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Owned(body) => body.size_hint(),
            Self::Borrowed(BorrowedBody { state, .. }) => {
                let body = state.body.borrow();
                body.as_ref().map_or_else(SizeHint::default, Body::size_hint)
            }
        }
    }
}

impl Drop for BorrowedBody {
    fn drop(&mut self) {
        let removed = self.bodies.borrowed.borrow_mut().remove(&self.number);
        // Dropped after the map is released, because the end of a body has many effects.
        drop(removed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u32 = 60;

    #[test]
    fn stream_on_a_slow_connection_gets_a_longer_but_bounded_timeout() {
        let started = Wait { since: 1, timeouts: 1, written: 0 };
        assert!(started.at(1 + LIMIT, LIMIT, 0).is_some());
        assert!(started.at(2 + LIMIT, LIMIT, 0).is_none());
        assert!(started.at(2 + LIMIT, LIMIT, PROGRESS_MIN_BYTES - 1).is_none(), "answers to pings are no progress");

        let mut wait = Some(started);
        let mut written = 0;
        let mut now = 1;
        while let Some(waiting) = wait {
            now += 1;
            written += PROGRESS_MIN_BYTES;
            wait = waiting.at(now, LIMIT, written);
        }
        assert_eq!(now, 2 + LIMIT * TIMEOUTS_MAX);
    }
}
