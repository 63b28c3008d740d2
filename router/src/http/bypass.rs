//! State that a client's stream and its request handler share, which hyper does not see.
//!
//! Only the task of one connection uses both. The locks exist because hyper requires streams that can be sent between
//! threads; they are never contended.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use socket2::Socket;

use crate::http::refusal::Refusal;

/// Interim responses that may be queued for a client; further ones are dropped.
const INTERIM_MAX_BYTES: usize = 64 * 1024;

/// The framing of the body that follows a request head.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BodyFraming {
    /// A body of this length; 0 means that the next head follows.
    Length(u64),
    /// A chunked body.
    Chunks,
}

/// The original of a head that was replaced for hyper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OriginalHead {
    /// The path and query as the client wrote them. They start with a slash and contain no spaces or control
    /// characters.
    Target(Bytes),
    /// The request is refused.
    Refused(Refusal),
}

/// The handler has reported nothing since the last read.
const UNSET: u64 = u64::MAX;
const CHUNKS: u64 = u64::MAX - 1;

/// State that bypasses hyper.
#[derive(Debug)]
pub(crate) struct Bypass {
    framing: AtomicU64,
    /// The client has requested a protocol upgrade that was not declined.
    may_be_tunnel: AtomicBool,
    /// `original` is set.
    has_original: AtomicBool,
    original: Mutex<Option<OriginalHead>>,
    /// `output` has interim responses or a waiting task.
    has_output: AtomicBool,
    output: Mutex<PendingOutput>,
    /// The socket, if its client is still sending or reading after the last response.
    lingering: Mutex<Option<Socket>>,
}

/// Output that waits for the client's stream.
#[derive(Debug, Default)]
struct PendingOutput {
    /// Heads of interim responses.
    interim: Vec<u8>,
    waiter: Waiter,
}

/// A task that waits until everything that hyper has written so far has reached the kernel.
#[derive(Debug, Default)]
enum Waiter {
    #[default]
    Nobody,
    Waiting(Waker),
    /// The output has reached the kernel.
    Done,
}

impl Default for Bypass {
    fn default() -> Self {
        Self {
            framing: AtomicU64::new(UNSET),
            may_be_tunnel: AtomicBool::new(false),
            has_original: AtomicBool::new(false),
            original: Mutex::default(),
            has_output: AtomicBool::new(false),
            output: Mutex::default(),
            lingering: Mutex::default(),
        }
    }
}

impl Bypass {
    /// Records what follows the head that the handler was called with.
    pub(crate) fn set_framing(&self, framing: BodyFraming) {
        let number = match framing {
            BodyFraming::Length(length) => length.min(CHUNKS - 1),
            BodyFraming::Chunks => CHUNKS,
        };
        self.framing.store(number, Ordering::Relaxed);
    }

    /// `None` if the handler was not called since the last read.
    pub(crate) fn take_framing(&self) -> Option<BodyFraming> {
        let number = self.framing.load(Ordering::Relaxed);
        self.framing.store(UNSET, Ordering::Relaxed);
        match number {
            UNSET => None,
            CHUNKS => Some(BodyFraming::Chunks),
            length => Some(BodyFraming::Length(length)),
        }
    }

    /// Records whether the next bytes may not be HTTP.
    pub(crate) fn set_may_be_tunnel(&self, value: bool) {
        self.may_be_tunnel.store(value, Ordering::Relaxed);
    }

    pub(crate) fn may_be_tunnel(&self) -> bool {
        self.may_be_tunnel.load(Ordering::Relaxed)
    }

    /// Sets the original of the head that hyper reads next.
    pub(crate) fn set_original(&self, original: Option<OriginalHead>) {
        if original.is_some() {
            *self.original.lock() = original;
            self.has_original.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn take_original(&self) -> Option<OriginalHead> {
        if !self.has_original.load(Ordering::Relaxed) {
            return None;
        }
        self.has_original.store(false, Ordering::Relaxed);
        self.original.lock().take()
    }

    /// Queues an interim response (1xx) for the client's stream.
    pub(crate) fn send_interim(&self, status: StatusCode, headers: &HeaderMap) {
        let mut head = format!("HTTP/1.1 {status}\r\n").into_bytes();
        for (name, value) in headers {
            head.extend_from_slice(name.as_str().as_bytes());
            head.extend_from_slice(b": ");
            head.extend_from_slice(value.as_bytes());
            head.extend_from_slice(b"\r\n");
        }
        head.extend_from_slice(b"\r\n");

        let interim = &mut self.output.lock().interim;
        if interim.len() + head.len() <= INTERIM_MAX_BYTES {
            interim.extend_from_slice(&head);
            self.has_output.store(true, Ordering::Relaxed);
        }
    }

    /// True when hyper's next flush must handle interim responses or a waiting task.
    pub(crate) fn has_output(&self) -> bool {
        self.has_output.load(Ordering::Relaxed)
    }

    /// Runs `write` on the rest of the interim responses; `write` returns the number of bytes written.
    pub(crate) fn write_interim<E>(
        &self,
        mut write: impl FnMut(&[u8]) -> Poll<Result<usize, E>>,
    ) -> Poll<Result<(), E>> {
        let interim = &mut self.output.lock().interim;
        while !interim.is_empty() {
            match write(interim) {
                Poll::Ready(Ok(written)) => drop(interim.drain(..written)),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => return Poll::Pending,
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Called when all output for the client has reached the kernel.
    pub(crate) fn mark_flushed(&self) {
        self.has_output.store(false, Ordering::Relaxed);
        let waiter = &mut self.output.lock().waiter;
        if let Waiter::Waiting(waker) = waiter {
            waker.wake_by_ref();
            *waiter = Waiter::Done;
        }
    }

    /// Waits for the next [`mark_flushed`](Self::mark_flushed).
    pub(crate) fn poll_flushed(&self, ctx: &mut Context<'_>) -> Poll<()> {
        let waiter = &mut self.output.lock().waiter;
        if let Waiter::Done = waiter {
            *waiter = Waiter::Nobody;
            return Poll::Ready(());
        }

        *waiter = Waiter::Waiting(ctx.waker().clone());
        self.has_output.store(true, Ordering::Relaxed);
        Poll::Pending
    }

    /// Stores the socket of a client that is still sending or reading.
    pub(crate) fn set_lingering(&self, socket: Socket) {
        *self.lingering.lock() = Some(socket);
    }

    pub(crate) fn take_lingering(&self) -> Option<Socket> {
        self.lingering.lock().take()
    }
}
