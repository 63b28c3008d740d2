//! The requesting side of a connection to one peer, which reconnects on its own.

mod dialer;

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::protocol::ProtocolVersion;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::dialer::Dialer;
use super::connect::{Credentials, Hello};
use super::frame;
use super::group::PeerAddress;
use super::message::{PeerResponse, Request};

/// The most requests in progress on one connection.
const PENDING_MAX: usize = 8_192;
/// The most bytes of requests that wait to be written: the memory that a peer costs if it does not read.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request was never sent.
    #[error("could not reach pacemaker {target}: {reason}")]
    NotSent {
        /// The peer.
        target: u64,
        /// The cause.
        reason: Arc<str>,
    },
    /// The request was sent, but the connection ended.
    #[error("the connection to pacemaker {0} ended before the answer")]
    Lost(u64),
    /// The request was sent, but the answer did not come in time.
    #[error("pacemaker {0} did not answer in time")]
    TimedOut(u64),
}

/// The kind of traffic on a link. Separate lanes keep large messages from delaying urgent messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Votes, heartbeats, forwarded requests.
    Quick,
    /// Entries and snapshots.
    Large,
}

/// An event that a link notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A connection was established.
    Up(u64),
    /// A connection ended, and the address refuses new connections: the peer's process has ended.
    Gone(u64),
    /// A peer says that this pacemaker was removed from the group.
    Removed,
}

/// A cloneable handle to a link. The link ends with the last handle.
#[derive(Clone, Debug)]
pub struct Link {
    shared: Arc<Shared>,
    alive: Arc<DropGuard>,
}

/// A reference that does not keep the link alive.
#[derive(Clone, Debug)]
pub(super) struct WeakLink {
    shared: Arc<Shared>,
    alive: Weak<DropGuard>,
}

#[derive(Debug)]
struct Shared {
    target: u64,
    lane: Lane,
    address: watch::Sender<PeerAddress>,
    state: watch::Sender<State>,
    /// The last protocol version that the peer reported; 0 if it has not reported any.
    protocol: AtomicU32,
    /// Tells the dialer that a request needs the connection, so that it ends its pause.
    wanted: Notify,
    numbers: AtomicU64,
    /// When the peer last answered, to within the time between two pings; at first, when the link was created.
    answered: watch::Sender<Instant>,
}

#[derive(Clone, Debug)]
enum State {
    Connecting,
    Up(Arc<Connection>),
    Down(Arc<str>),
}

#[derive(Debug)]
struct Connection {
    hello: Hello,
    queue: mpsc::UnboundedSender<Bytes>,
    pending: Mutex<PendingRequests>,
}

#[derive(Debug, Default)]
struct PendingRequests {
    is_closed: bool,
    /// Where the answer to each request goes, by the request's number.
    senders: BTreeMap<u64, oneshot::Sender<PeerResponse>>,
    queued_bytes: usize,
}

impl Connection {
    fn pending(&self) -> MutexGuard<'_, PendingRequests> {
        self.pending.lock()
    }
}

impl Link {
    /// Starts connecting to `target`.
    pub(crate) fn start(
        credentials: Credentials,
        target: u64,
        address: PeerAddress,
        lane: Lane,
        events: mpsc::UnboundedSender<Event>,
    ) -> Self {
        let stop = CancellationToken::new();
        let shared = Arc::new(Shared {
            target,
            lane,
            address: watch::Sender::new(address),
            state: watch::Sender::new(State::Connecting),
            protocol: AtomicU32::new(0),
            wanted: Notify::new(),
            numbers: AtomicU64::new(1),
            answered: watch::Sender::new(Instant::now()),
        });
        let dialer = Dialer {
            shared: Arc::clone(&shared),
            credentials,
            events,
            stop: stop.clone(),
            lost_at: None,
            is_rejected: false,
            warned_of_clocks: false,
        };
        host::spawn(dialer.run());
        Self { shared, alive: Arc::new(stop.drop_guard()) }
    }

    /// A reference to this link that does not keep it alive.
    pub(super) fn downgrade(&self) -> WeakLink {
        WeakLink { shared: Arc::clone(&self.shared), alive: Arc::downgrade(&self.alive) }
    }

    /// Follows the peer to another address.
    pub(crate) fn set_address(&self, address: PeerAddress) {
        self.shared.address.send_if_modified(|current| {
            let is_new = *current != address;
            *current = address;
            is_new
        });
    }

    /// A new number for a stream of appends, unique on this link.
    pub(crate) fn stream_number(&self) -> u64 {
        self.shared.numbers.fetch_add(1, Ordering::Relaxed)
    }

    /// How the peer identified itself, while it is connected.
    pub fn hello(&self) -> Option<Hello> {
        match &*self.shared.state.borrow() {
            State::Up(connection) => Some(connection.hello.clone()),
            State::Connecting | State::Down(_) => None,
        }
    }

    /// The duration of the peer's silence.
    pub fn silent_for(&self) -> Duration {
        self.shared.answered.borrow().elapsed()
    }

    /// The last protocol version that the peer reported, whether it is connected or not.
    pub fn protocol(&self) -> Option<ProtocolVersion> {
        let reported = self.shared.protocol.load(Ordering::Relaxed);
        (reported > 0).then_some(ProtocolVersion(reported))
    }

    /// Sends a request and waits for the answer.
    pub async fn call(&self, request: &Request, timeout: Duration) -> Result<PeerResponse, CallError> {
        let deadline = Instant::now() + timeout;
        self.wait_connected(deadline).await?;
        let answer = self.start_call(request)?;
        tokio::time::timeout_at(deadline, answer).await.unwrap_or(Err(CallError::TimedOut(self.shared.target)))
    }

    /// Waits while the link is connecting. Fails immediately if it is down.
    pub(crate) async fn wait_connected(&self, deadline: Instant) -> Result<(), CallError> {
        let mut state = self.shared.state.subscribe();
        let settled = state.wait_for(|state| !matches!(state, State::Connecting));
        match tokio::time::timeout_at(deadline, settled).await {
            Ok(Ok(state)) => match &*state {
                State::Up(_) | State::Connecting => Ok(()),
                State::Down(reason) => {
                    self.shared.wanted.notify_one();
                    Err(self.not_sent(reason))
                }
            },
            Ok(Err(_)) => Err(self.not_sent(&"the link was closed".into())),
            Err(_) => Err(self.not_sent(&"it does not answer".into())),
        }
    }

    /// Sends a request after all earlier requests. The future resolves with the answer.
    pub(crate) fn start_call(&self, request: &Request) -> Result<RequestGuard, CallError> {
        let connection = match &*self.shared.state.borrow() {
            State::Up(connection) => Arc::clone(connection),
            State::Connecting => return Err(self.not_sent(&"connecting".into())),
            State::Down(reason) => return Err(self.not_sent(reason)),
        };

        let number = self.shared.numbers.fetch_add(1, Ordering::Relaxed);
        let mut bytes = BytesMut::new();
        frame::put(number, request, &mut bytes).map_err(|error| self.not_sent(&error.to_string().into()))?;

        let (sender, answer) = oneshot::channel();
        {
            let mut pending = connection.pending();
            if pending.is_closed {
                return Err(self.not_sent(&"the connection has just ended".into()));
            }
            if pending.senders.len() >= PENDING_MAX || pending.queued_bytes > WAITING_BYTES_MAX {
                return Err(self.not_sent(&"too many requests are in progress".into()));
            }
            pending.queued_bytes += bytes.len();
            pending.senders.insert(number, sender);
        }

        if connection.queue.send(bytes.freeze()).is_err() {
            connection.pending().senders.remove(&number);
            return Err(self.not_sent(&"the connection has just ended".into()));
        }
        Ok(RequestGuard { target: self.shared.target, number, connection, answer })
    }

    fn not_sent(&self, reason: &Arc<str>) -> CallError {
        CallError::NotSent { target: self.shared.target, reason: Arc::clone(reason) }
    }
}

impl WeakLink {
    /// The link, unless it has ended.
    pub(super) fn upgrade(&self) -> Option<Link> {
        let alive = self.alive.upgrade()?;
        let shared = Arc::clone(&self.shared);
        Some(Link { shared, alive })
    }
}

/// A request in progress. If it is dropped, the answer is ignored.
#[derive(Debug)]
pub(crate) struct RequestGuard {
    target: u64,
    number: u64,
    connection: Arc<Connection>,
    answer: oneshot::Receiver<PeerResponse>,
}

impl Future for RequestGuard {
    type Output = Result<PeerResponse, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = ready!(Pin::new(&mut self.answer).poll(cx));
        Poll::Ready(answer.map_err(|_| CallError::Lost(self.target)))
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.connection.pending().senders.remove(&self.number);
    }
}
