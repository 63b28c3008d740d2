//! One client connection: what its requests need to know, and how its worker watches and closes it.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use http::HeaderValue;
use tokio::sync::Semaphore;

use crate::connections::activity::{Activity, TimeoutKind};

/// The HTTP/2 flow control windows of a client, per request and per connection.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 256 * 1024;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;
/// The part of the connection's window that queued requests may fill. Running requests need the rest, or they could
/// never end.
pub(crate) const QUEUED_MAX_BYTES: u32 = CONNECTION_WINDOW_BYTES / 2;

/// The protocol that a client speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scheme {
    Http,
    Https,
    /// Plain HTTP on the HTTPS port, where it is not served.
    HttpOnHttpsPort,
}

impl Scheme {
    /// The scheme as in URLs.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Http | Self::HttpOnHttpsPort => "http",
            Self::Https => "https",
        }
    }
}

/// A connected client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) remote: SocketAddr,
    /// `remote` as the access log shows it.
    pub(crate) remote_text: Box<str>,
    pub(crate) scheme: Scheme,
    /// The address without the port, as in `X-Forwarded-For`.
    pub(crate) address: HeaderValue,
    /// The router trusts the client's forwarding headers.
    pub(crate) is_trusted: bool,
    /// The bytes that the client's requests may leave unread while they are queued.
    pub(crate) queue_space: Semaphore,
    pub(crate) activity: Arc<Activity>,
}

/// What the worker tells a connection to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionSignal {
    Continue,
    /// Finish the requests in progress, including a started head and the first request, but accept no others.
    Finish,
    /// Close immediately.
    End,
}

/// The worker's side of one open connection.
pub(crate) struct WatchedConnection {
    activity: Arc<Activity>,
    signal: Cell<ConnectionSignal>,
    waker: RefCell<Option<Waker>>,
    /// The connection's last response was sent, and only the client is still sending.
    is_lingering: Cell<bool>,
}

common::debug_fields!(WatchedConnection, signal);

impl WatchedConnection {
    pub(crate) fn new(activity: Arc<Activity>) -> Self {
        Self {
            activity,
            signal: Cell::new(ConnectionSignal::Continue),
            waker: RefCell::new(None),
            is_lingering: Cell::new(false),
        }
    }

    /// The worker's current signal. When it changes, the task registered with
    /// [`register_waker`](Self::register_waker) is woken.
    pub(crate) fn signal(&self) -> ConnectionSignal {
        self.signal.get()
    }

    /// Registers the task to wake when the signal changes.
    pub(crate) fn register_waker(&self, ctx: &Context<'_>) {
        let mut waker = self.waker.borrow_mut();
        if !waker.as_ref().is_some_and(|registered| registered.will_wake(ctx.waker())) {
            *waker = Some(ctx.waker().clone());
        }
    }

    /// Closes the connection after the requests in progress. A client that has just connected cannot know that the
    /// connection is closing, so it may still send its first request.
    pub(crate) fn finish(&self) {
        if self.signal.get() == ConnectionSignal::Continue {
            self.activity.start_drain();
            self.send_signal(ConnectionSignal::Finish);
        }
    }

    /// Closes the connection to make room: like [`finish`](Self::finish), but without waiting for the end of a head.
    pub(crate) fn evict(&self) {
        if self.awaits_head() || self.is_lingering.get() {
            self.send_signal(ConnectionSignal::End);
        } else {
            self.finish();
        }
    }

    /// True when part of a request's head has arrived.
    pub(crate) fn is_in_head(&self) -> bool {
        self.activity.is_in_head()
    }

    /// True while the next bytes belong to a request's head.
    pub(crate) fn awaits_head(&self) -> bool {
        self.activity.awaits_head()
    }

    /// True when the connection is idle enough to drop its HTTP server and keep only the socket.
    pub(crate) fn can_park(&self) -> bool {
        self.signal.get() == ConnectionSignal::Continue && self.activity.is_resting()
    }

    /// Closes the connection if it has timed out; true if it did.
    pub(crate) fn check(&self, now: u32) -> bool {
        if self.can_park() {
            self.wake_task();
        }

        match self.activity.expired(now) {
            None => false,
            Some(TimeoutKind::Idle) => match self.signal.get() {
                ConnectionSignal::Continue => {
                    self.finish();
                    true
                }
                ConnectionSignal::Finish if self.activity.is_stuck(now) => {
                    self.send_signal(ConnectionSignal::End);
                    true
                }
                ConnectionSignal::Finish | ConnectionSignal::End => false,
            },
            Some(TimeoutKind::Stalled) => {
                self.send_signal(ConnectionSignal::End);
                true
            }
        }
    }

    /// Since when the connection could be closed without harm; `None` while a request is in progress.
    pub(crate) fn idle_since(&self) -> Option<u32> {
        match self.signal.get() {
            ConnectionSignal::Continue => self.activity.idle_since(),
            ConnectionSignal::Finish | ConnectionSignal::End => None,
        }
    }

    /// Waits for `rest`, unless the connection must close immediately.
    pub(crate) async fn linger(&self, rest: impl Future<Output = ()>) {
        self.is_lingering.set(true);
        self.until_closed(rest).await;
    }

    /// Waits for `work`; `None` once the connection must close. Data that has already arrived takes precedence.
    pub(crate) async fn until_closed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.run_until(|| self.signal.get() == ConnectionSignal::End, work).await
    }

    /// Waits for the client's next data; `None` once it would not be answered.
    pub(crate) async fn receive<T>(&self, read: impl Future<Output = T>) -> Option<T> {
        let should_stop = || match self.signal.get() {
            ConnectionSignal::Continue => false,
            ConnectionSignal::Finish => !self.awaits_head(),
            ConnectionSignal::End => true,
        };
        self.run_until(should_stop, read).await
    }

    async fn run_until<T>(&self, should_stop: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        std::future::poll_fn(|ctx| {
            self.register_waker(ctx);
            match work.as_mut().poll(ctx) {
                Poll::Ready(value) => Poll::Ready(Some(value)),
                Poll::Pending if should_stop() => Poll::Ready(None),
                Poll::Pending => Poll::Pending,
            }
        })
        .await
    }

    fn send_signal(&self, signal: ConnectionSignal) {
        self.signal.set(signal);
        self.wake_task();
    }

    fn wake_task(&self) {
        if let Some(waker) = self.waker.borrow().as_ref() {
            waker.wake_by_ref();
        }
    }
}
