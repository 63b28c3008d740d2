//! The task that keeps a link connected: it connects, serves the connection until it ends, and starts again.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::protocol::ProtocolVersion;
use host::{Backoff, error_chain};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Connection, Event, Lane, Shared, State};
use crate::peer::connect::{self, ConnectError, Credentials, Hello, MEMBER_REMOVED, PROTOCOL_TOO_OLD, is_expiry};
use crate::peer::frame;
use crate::peer::group::PeerAddress;
use crate::peer::message::Request;

/// How long connecting and the handshake may take: a few round trips, on a machine under load.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The first pause after a failure. Each further pause is twice as long.
const INITIAL_DELAY: Duration = Duration::from_millis(20);
/// The longest pause: a peer that comes back is found within this time.
const MAX_DELAY: Duration = Duration::from_millis(500);
/// The delay after a peer has reported that this pacemaker was removed from the group, or that its program is too old.
/// Neither changes while this process runs.
const REJECTED_DELAY: Duration = Duration::from_secs(60);
/// How long to retry rapidly after a connection was lost, to find out whether the peer's process has ended.
const FAST_RETRY_FOR: Duration = Duration::from_millis(500);
/// Time between two rapid retries.
const FAST_RETRY_DELAY: Duration = Duration::from_millis(3);
/// Time between two pings.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// How long a peer may be silent, although it is pinged, before the link reconnects.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// The task that keeps a link connected.
pub(super) struct Dialer {
    pub(super) shared: Arc<Shared>,
    pub(super) credentials: Credentials,
    pub(super) events: mpsc::UnboundedSender<Event>,
    pub(super) stop: CancellationToken,
    /// When an established connection was lost, until the reason is known.
    pub(super) lost_at: Option<Instant>,
    /// True if the peer has just rejected this pacemaker as a member of the group.
    pub(super) is_rejected: bool,
    /// True after logging that the clocks differ, until the next connection.
    pub(super) warned_of_clocks: bool,
}

impl Dialer {
    pub(super) async fn run(mut self) {
        let stop = self.stop.clone();
        // Cancelling this drops nothing but the connection.
        stop.run_until_cancelled(self.dial()).await;
    }

    async fn dial(&mut self) {
        let mut address = self.shared.address.subscribe();
        let mut backoff = Backoff::new(INITIAL_DELAY, MAX_DELAY);
        loop {
            let current_address = address.borrow_and_update().clone();
            match self.try_connect(&current_address).await {
                Ok((stream, hello)) => {
                    backoff.reset();
                    self.warned_of_clocks = false;
                    self.shared.answered.send_replace(Instant::now());
                    self.emit(Event::Up(self.shared.target));
                    let reason = tokio::select! {
                        reason = self.serve_connection(stream, hello) => reason,
                        _ = address.changed() => "the peer has a new address".into(),
                    };
                    tracing::info!(
                        peer = self.shared.target,
                        lane = ?self.shared.lane,
                        reason = &*reason,
                        "the connection to a pacemaker ended"
                    );
                    self.lost_at = Some(Instant::now());
                    self.shared.state.send_replace(State::Connecting);
                    continue;
                }
                Err(error) => {
                    self.record_failure(&error);
                    let reason = error_chain(&error);
                    tracing::debug!(peer = self.shared.target, reason, "could not connect to a pacemaker");
                    self.shared.state.send_replace(State::Down(reason.into()));
                }
            }

            let is_fast_retry = self.lost_at.is_some_and(|lost_at| lost_at.elapsed() < FAST_RETRY_FOR);
            let is_backing_off = !backoff.is_fresh();
            let wait = if self.is_rejected {
                REJECTED_DELAY
            } else if is_fast_retry {
                FAST_RETRY_DELAY
            } else {
                backoff.next_wait()
            };
            let until = Instant::now() + wait;
            tokio::select! {
                () = tokio::time::sleep_until(until) => {}
                () = self.shared.wanted.notified(), if is_backing_off && !self.is_rejected => {
                    // Frequent requests must not turn this into a busy loop.
                    tokio::time::sleep_until(until.min(Instant::now() + INITIAL_DELAY)).await;
                }
                _ = address.changed() => {}
            }
        }
    }

    async fn try_connect(&self, address: &PeerAddress) -> Result<(connect::Stream, Hello), ConnectError> {
        let connecting = connect::connect(&self.credentials, self.shared.target, &address.address);
        let (stream, hello) = tokio::time::timeout(CONNECT_TIMEOUT, connecting)
            .await
            .map_err(|_| ConnectError::Io(io::ErrorKind::TimedOut.into()))?
            .inspect_err(|error| {
                if let ConnectError::OldProtocol { found, .. } = error {
                    self.set_protocol(*found);
                }
            })?;

        self.set_protocol(hello.protocol);
        if !address.incarnation.is_empty() && hello.incarnation != address.incarnation {
            return Err(ConnectError::WrongPeer(format!(
                "member {} has another log than the one that was added: \
                 it has lost its disk, and must join again as a new node",
                hello.member
            )));
        }
        Ok((stream, hello))
    }

    fn set_protocol(&self, protocol: ProtocolVersion) {
        self.shared.protocol.store(protocol.0, Ordering::Relaxed);
    }

    /// Notes what a failed attempt says about the peer, and about this pacemaker.
    fn record_failure(&mut self, error: &ConnectError) {
        self.is_rejected = false;
        if is_expiry(&error_chain(error)) && !self.warned_of_clocks {
            self.warned_of_clocks = true;
            tracing::error!(
                peer = self.shared.target,
                "could not connect to a pacemaker, because a certificate counts as expired: \
                 compare the clocks of both machines with `date`"
            );
        }

        match error {
            ConnectError::NobodyListens => {
                // The peer's process has ended, not just a connection.
                if self.lost_at.take().is_some_and(|lost_at| lost_at.elapsed() < FAST_RETRY_FOR) {
                    self.emit(Event::Gone(self.shared.target));
                }
            }
            ConnectError::Refused { code, .. } if code == MEMBER_REMOVED => {
                self.is_rejected = true;
                self.emit(Event::Removed);
            }
            ConnectError::Refused { code, .. } if code == PROTOCOL_TOO_OLD => {
                self.is_rejected = true;
                tracing::error!(
                    peer = self.shared.target,
                    protocol = %self.credentials.protocol,
                    "this pm does not know the protocol version of the cluster, so this pacemaker takes no part: \
                     install a newer pm, and restart the agent"
                );
            }
            ConnectError::Refused { .. }
            | ConnectError::Io(_)
            | ConnectError::Handshake(_)
            | ConnectError::OldProtocol { .. }
            | ConnectError::WrongPeer(_) => {}
        }
    }

    fn emit(&self, event: Event) {
        let should_emit = self.shared.lane == Lane::Quick || matches!(event, Event::Removed);
        if should_emit && self.events.send(event).is_err() {
            tracing::debug!("dropped an event of a link: the role is stopping");
        }
    }

    /// Serves a connection until it ends, and returns the reason.
    async fn serve_connection(&self, stream: connect::Stream, hello: Hello) -> Arc<str> {
        let (queue, queued) = mpsc::unbounded_channel();
        let protocol = hello.protocol;
        let connection = Arc::new(Connection { hello, queue, pending: Mutex::default() });
        self.shared.state.send_replace(State::Up(Arc::clone(&connection)));
        // The guard also closes the connection if the peer moves or the link ends, which drops this future halfway.
        let _closing = CloseGuard(&connection);

        let received = AtomicU64::new(0);
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            ended = read(reader, &connection, &received) => match ended {
                Ok(()) => "the peer closed the connection".into(),
                Err(error) => error.to_string().into(),
            },
            ended = write(writer, queued, &connection) => match ended {
                Ok(()) => "the link was closed".into(),
                Err(error) => error.to_string().into(),
            },
            () = self.watch(&received) => "the peer was silent for too long".into(),
            () = self.credentials.replica.protocol_after(protocol) => {
                "the peer's pm is too old for the new protocol version".into()
            }
        }
    }

    /// Returns when the peer has been silent for too long. Large messages may take long, so on their link, only TCP
    /// notices a silent peer.
    async fn watch(&self, received: &AtomicU64) {
        let mut interval = host::ticker(PING_INTERVAL);
        let mut last_count = 0;
        let mut last_heard = Instant::now();
        loop {
            interval.tick().await;
            let count = received.load(Ordering::Relaxed);
            if count != last_count {
                last_count = count;
                last_heard = Instant::now();
                self.shared.answered.send_replace(last_heard);
            } else if self.shared.lane == Lane::Quick && last_heard.elapsed() > IDLE_TIMEOUT {
                return;
            }

            if let State::Up(connection) = &*self.shared.state.borrow() {
                let number = self.shared.numbers.fetch_add(1, Ordering::Relaxed);
                let mut ping = BytesMut::new();
                if frame::put(number, &Request::Ping, &mut ping).is_ok() {
                    connection.pending().queued_bytes += ping.len();
                    if connection.queue.send(ping.freeze()).is_err() {
                        return;
                    }
                }
            }
        }
    }
}

/// Fails all requests that wait for an answer on a connection, when the guard is dropped.
struct CloseGuard<'a>(&'a Connection);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        let senders = {
            let mut pending = self.0.pending();
            pending.is_closed = true;
            std::mem::take(&mut pending.senders)
        };
        drop(senders);
    }
}

async fn read(mut reader: impl AsyncRead + Unpin, connection: &Connection, received: &AtomicU64) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    while let Some((number, bytes)) = frame::next(&mut reader, &mut buffer).await? {
        received.fetch_add(1, Ordering::Relaxed);
        let sender = connection.pending().senders.remove(&number);
        if let Some(sender) = sender {
            let answer = frame::body(&bytes)?;
            if sender.send(answer).is_err() {
                tracing::trace!(number, "dropped an answer: the request was cancelled");
            }
        }
    }
    Ok(())
}

async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut queued: mpsc::UnboundedReceiver<Bytes>,
    connection: &Connection,
) -> io::Result<()> {
    while let Some(first) = queued.recv().await {
        let bytes = frame::coalesce(first, || queued.try_recv().ok());
        writer.write_all(&bytes).await?;
        writer.flush().await?;
        let mut pending = connection.pending();
        pending.queued_bytes = pending.queued_bytes.saturating_sub(bytes.len());
    }
    Ok(())
}
