//! The task that keeps a link connected: it connects, serves the connection until it ends, and starts again.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::protocol::ProtocolVersion;
use host::{Backoff, error_chain};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::{Connection, Event, Lane, Shared, State};
use crate::consensus::peer::connect::{
    self, ConnectError, Credentials, Hello, MEMBER_REMOVED, RELEASE_TOO_OLD, is_expiry,
};
use crate::consensus::peer::frame;
use crate::consensus::peer::group::PeerAddress;
use crate::consensus::peer::message::Request;

/// How long connecting and the handshake may take: a few round trips, on a machine under load.
const CONNECT_PATIENCE: Duration = Duration::from_secs(1);
/// The first pause after a failure. Each further pause is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause: a peer that comes back is found within this time.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);
/// The pause after a peer has said that this pacemaker was removed from the group, or that its program is too old.
/// Neither changes while this process runs.
const SHUT_OUT_PAUSE: Duration = Duration::from_secs(60);
/// How long to retry rapidly after a connection was lost, to find out whether the peer's process has ended.
const CLOSE_LOOK: Duration = Duration::from_millis(500);
/// Time between two rapid retries.
const CLOSE_LOOK_PAUSE: Duration = Duration::from_millis(3);
/// Time between two pings.
const PING_INTERVAL: Duration = Duration::from_millis(500);
/// How long a peer may be silent, although it is pinged, before the link reconnects.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The task that keeps a link connected.
pub(super) struct Dialer {
    pub(super) shared: Arc<Shared>,
    pub(super) credentials: Credentials,
    pub(super) events: mpsc::UnboundedSender<Event>,
    pub(super) stop: CancellationToken,
    /// When an established connection was lost, until the reason is known.
    pub(super) lost: Option<Instant>,
    /// True if the peer has just said that this pacemaker can no longer take part.
    pub(super) is_shut_out: bool,
    /// True once the log says that the clocks differ, until the next connection.
    pub(super) has_blamed_clocks: bool,
}

impl Dialer {
    pub(super) async fn run(mut self) {
        let stop = self.stop.clone();
        // Cancelling this drops nothing but the connection.
        stop.run_until_cancelled(self.dial()).await;
    }

    async fn dial(&mut self) {
        let mut place = self.shared.place.subscribe();
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let at = place.borrow_and_update().clone();
            match self.attempt(&at).await {
                Ok((stream, hello)) => {
                    backoff.reset();
                    self.has_blamed_clocks = false;
                    self.shared.answered.send_replace(Instant::now());
                    self.tell(Event::Up(self.shared.target));
                    let reason = tokio::select! {
                        reason = self.drive(stream, hello) => reason,
                        _ = place.changed() => "the peer has a new address".into(),
                    };
                    tracing::info!(peer = self.shared.target, lane = ?self.shared.lane, reason = &*reason, "the connection to a pacemaker ended");
                    self.lost = Some(Instant::now());
                    self.shared.state.send_replace(State::Connecting);
                    continue;
                }
                Err(error) => {
                    self.learn(&error);
                    let reason = error_chain(&error);
                    tracing::debug!(
                        peer = self.shared.target,
                        reason,
                        "could not connect to a pacemaker"
                    );
                    self.shared.state.send_replace(State::Down(reason.into()));
                }
            }
            let is_close_look = self.lost.is_some_and(|lost| lost.elapsed() < CLOSE_LOOK);
            let is_backing_off = !backoff.is_fresh();
            let wait = if self.is_shut_out {
                SHUT_OUT_PAUSE
            } else if is_close_look {
                CLOSE_LOOK_PAUSE
            } else {
                backoff.next_wait()
            };
            let until = Instant::now() + wait;
            tokio::select! {
                () = tokio::time::sleep_until(until) => {}
                () = self.shared.wanted.notified(), if is_backing_off && !self.is_shut_out => {
                    // Frequent requests must not turn this into a busy loop.
                    tokio::time::sleep_until(until.min(Instant::now() + FIRST_PAUSE)).await;
                }
                _ = place.changed() => {}
            }
        }
    }

    async fn attempt(&self, place: &PeerAddress) -> Result<(connect::Stream, Hello), ConnectError> {
        let connecting = connect::connect(&self.credentials, self.shared.target, &place.address);
        let (stream, hello) = tokio::time::timeout(CONNECT_PATIENCE, connecting)
            .await
            .map_err(|_| ConnectError::Io(io::ErrorKind::TimedOut.into()))?
            .inspect_err(|error| {
                if let ConnectError::OldRelease { found, .. } = error {
                    self.note(*found);
                }
            })?;
        self.note(hello.protocol);
        if !place.incarnation.is_empty() && hello.incarnation != place.incarnation {
            return Err(ConnectError::WrongPeer(format!(
                "member {} has another log than the one that was added: it has lost its disk, and must join again as a new node",
                hello.member
            )));
        }
        Ok((stream, hello))
    }

    fn note(&self, protocol: ProtocolVersion) {
        self.shared.protocol.store(protocol.0, Ordering::Relaxed);
    }

    /// Notes what a failed attempt says about the peer, and about this pacemaker.
    fn learn(&mut self, error: &ConnectError) {
        self.is_shut_out = false;
        if is_expiry(&error_chain(error)) && !std::mem::replace(&mut self.has_blamed_clocks, true) {
            tracing::error!(
                peer = self.shared.target,
                "could not connect to a pacemaker, because a certificate counts as expired: compare the clocks of both machines with `date`"
            );
        }
        match error {
            ConnectError::NobodyListens => {
                // The peer's process has ended, not just a connection.
                if self
                    .lost
                    .take()
                    .is_some_and(|lost| lost.elapsed() < CLOSE_LOOK)
                {
                    self.tell(Event::Gone(self.shared.target));
                }
            }
            ConnectError::Refused { code, .. } if code == MEMBER_REMOVED => {
                self.is_shut_out = true;
                self.tell(Event::Removed);
            }
            ConnectError::Refused { code, .. } if code == RELEASE_TOO_OLD => {
                self.is_shut_out = true;
                tracing::error!(
                    peer = self.shared.target,
                    protocol = %self.credentials.protocol,
                    "this pm does not know the protocol version of the cluster, so this pacemaker takes no part: install a newer pm, and restart the agent"
                );
            }
            ConnectError::Refused { .. }
            | ConnectError::Io(_)
            | ConnectError::Handshake(_)
            | ConnectError::OldRelease { .. }
            | ConnectError::WrongPeer(_) => {}
        }
    }

    fn tell(&self, event: Event) {
        let is_told = self.shared.lane == Lane::Quick || matches!(event, Event::Removed);
        if is_told && self.events.send(event).is_err() {
            tracing::debug!("dropped an event of a link: the role is stopping");
        }
    }

    /// Serves a connection until it ends, and returns the reason.
    async fn drive(&self, stream: connect::Stream, hello: Hello) -> Arc<str> {
        let (queue, waiting) = mpsc::unbounded_channel();
        let protocol = hello.protocol;
        let connection = Arc::new(Connection {
            hello,
            queue,
            pending: Mutex::default(),
        });
        self.shared
            .state
            .send_replace(State::Up(Arc::clone(&connection)));
        // This also runs if the peer moves or the link ends, which drops this future halfway.
        let _closing = CloseGuard(&connection);
        let heard = AtomicU64::new(0);
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            ended = read(reader, &connection, &heard) => match ended {
                Ok(()) => "the peer closed the connection".into(),
                Err(error) => error.to_string().into(),
            },
            ended = write(writer, waiting, &connection) => match ended {
                Ok(()) => "the link was closed".into(),
                Err(error) => error.to_string().into(),
            },
            () = self.watch(&heard) => "the peer was silent for too long".into(),
            () = self.credentials.replica.protocol_after(protocol) => "the peer's pm is too old for the new protocol version".into(),
        }
    }

    /// Returns when the peer has been silent for too long. Large messages may take long, so on their link, only TCP
    /// notices a silent peer.
    async fn watch(&self, heard: &AtomicU64) {
        let mut interval = tokio::time::interval(PING_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = (0, Instant::now());
        loop {
            interval.tick().await;
            let count = heard.load(Ordering::Relaxed);
            if count != last.0 {
                last = (count, Instant::now());
                self.shared.answered.send_replace(last.1);
            } else if self.shared.lane == Lane::Quick && last.1.elapsed() > SILENCE_MAX {
                return;
            }
            if let State::Up(connection) = &*self.shared.state.borrow() {
                let number = self.shared.numbers.fetch_add(1, Ordering::Relaxed);
                let mut ping = BytesMut::new();
                if frame::put(number, &Request::Ping, &mut ping).is_ok() {
                    connection.pending().queued += ping.len();
                    if connection.queue.send(ping.freeze()).is_err() {
                        return;
                    }
                }
            }
        }
    }
}

/// Fails all requests that wait for an answer on a connection, once it is dropped.
struct CloseGuard<'a>(&'a Connection);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        let waiting = {
            let mut pending = self.0.pending();
            pending.is_closed = true;
            std::mem::take(&mut pending.waiting)
        };
        drop(waiting);
    }
}

async fn read(
    mut reader: impl AsyncRead + Unpin,
    connection: &Connection,
    heard: &AtomicU64,
) -> io::Result<()> {
    let mut buffer = BytesMut::new();
    while let Some((number, bytes)) = frame::next(&mut reader, &mut buffer).await? {
        heard.fetch_add(1, Ordering::Relaxed);
        let waiting = connection.pending().waiting.remove(&number);
        if let Some(waiting) = waiting {
            let answer = frame::body(&bytes)?;
            if waiting.send(answer).is_err() {
                tracing::trace!(number, "dropped an answer: the request was cancelled");
            }
        }
    }
    Ok(())
}

async fn write(
    mut writer: impl AsyncWrite + Unpin,
    mut waiting: mpsc::UnboundedReceiver<Bytes>,
    connection: &Connection,
) -> io::Result<()> {
    while let Some(first) = waiting.recv().await {
        let bytes = frame::gather(first, || waiting.try_recv().ok());
        writer.write_all(&bytes).await?;
        writer.flush().await?;
        let mut pending = connection.pending();
        pending.queued = pending.queued.saturating_sub(bytes.len());
    }
    Ok(())
}
