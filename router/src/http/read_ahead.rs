//! Reads a large response from its backend faster than the client reads it, so that the backend is free sooner.
//!
//! hyper asks for the next part of a body only when the client has taken the earlier ones, so reading ahead needs its
//! own task. The task passes each part on as soon as the client takes it, and buffers only what the client is not ready
//! for. Once the backend has sent everything, the request no longer counts there.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use hyper::body::{Frame, SizeHint};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendError;
use tokio::time::timeout;

use crate::buffer::Buffer;
use crate::http::backend_body::{BackendBody, BodyError, NextFrame};
use crate::http::record::{BackendTurn, Record};
use crate::upstream::in_flight::InFlight;

/// The beginning of a response that needs no task: hyper and the socket take this much, however slow the client is.
pub(crate) const DIRECT_BYTES: u64 = 32 * 1024;

/// How long a part waits for the client before it is buffered. A client that keeps up never causes a file.
const CLIENT_GRACE: Duration = Duration::from_millis(1);

/// With the value `no`, an application asks to be slowed down by its client, as it would ask nginx.
const BUFFERING_HEADER: HeaderName = HeaderName::from_static("x-accel-buffering");

/// True if a large response with these headers should be read ahead. Neither the API nor a server of HTTP/2 ties a
/// worker to a request, and streams of gRPC rely on being slowed down.
pub(crate) fn is_wanted(record: &Record, headers: &HeaderMap) -> bool {
    let is_declined = headers.get(BUFFERING_HEADER).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"no"));
    let route = record.in_flight().map(InFlight::route);
    !is_declined && route.is_some_and(|route| route.speaks_http1 && !route.is_api())
}

/// The client's side of a response that is read ahead. Dropping it ends the task.
#[derive(Debug)]
pub(crate) struct ReadAheadBody {
    frames: mpsc::Receiver<NextFrame>,
    /// The bytes that the client has yet to get, if the response has a length.
    remaining: Option<u64>,
    has_ended: bool,
}

impl ReadAheadBody {
    /// Starts to read the rest of `body` in its own task.
    pub(crate) fn start(body: BackendBody, turn: BackendTurn) -> Self {
        let (sender, frames) = mpsc::channel(1);
        let remaining = body.size_hint().exact();
        let buffer = Buffer::new(Arc::clone(&turn.worker.shared.buffers), turn.in_flight.route().application);

        tokio::task::spawn_local(host::bugs::contain(async move {
            if let Err(Interruption::Buffer(error)) = relay(body, turn, buffer, sender).await {
                tracing::warn!(%error, "could not read a response from its buffer");
            }
        }));
        Self { frames, remaining, has_ended: false }
    }

    pub(crate) fn poll_frame(&mut self, ctx: &mut Context<'_>) -> Poll<NextFrame> {
        if self.has_ended {
            return Poll::Ready(None);
        }

        // The task announces the end. If it just disappears, the response must not look complete.
        let next = ready!(self.frames.poll_recv(ctx)).unwrap_or(Some(Err(BodyError::Buffer)));
        if let Some(Ok(frame)) = &next
            && let Some(remaining) = &mut self.remaining
        {
            *remaining = remaining.saturating_sub(frame.data_ref().map_or(0, Bytes::len) as u64);
        }
        // Nothing follows trailers.
        self.has_ended = next.as_ref().is_none_or(|frame| frame.as_ref().is_ok_and(Frame::is_trailers));
        Poll::Ready(next)
    }

    /// True once the whole body has been passed on.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended || self.remaining == Some(0)
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.remaining.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

/// Why the task ended early.
#[derive(Debug)]
enum Interruption {
    ClientGone,
    Buffer(io::Error),
}

impl<T> From<SendError<T>> for Interruption {
    fn from(_: SendError<T>) -> Self {
        Self::ClientGone
    }
}

impl From<io::Error> for Interruption {
    fn from(error: io::Error) -> Self {
        Self::Buffer(error)
    }
}

/// Reads the whole body, frees the backend, and then sends the client what is left in the buffer.
async fn relay(
    mut body: BackendBody,
    turn: BackendTurn,
    mut buffer: Buffer,
    client: mpsc::Sender<NextFrame>,
) -> Result<(), Interruption> {
    let ending = read_backend(&mut body, &mut buffer, &client).await?;

    if let Some(connection) = body.into_idle_connection() {
        turn.worker.pool.put(turn.in_flight.backend(), connection, Instant::now());
    }
    drop(turn);

    while !buffer.is_empty() {
        let slot = client.reserve().await?;
        slot.send(data_frame(buffer.pop().await?));
    }
    Ok(client.send(ending).await?)
}

/// Reads until the backend has sent all data, and serves the client meanwhile. Returns what follows the data: the end,
/// trailers or a failure.
async fn read_backend(
    body: &mut BackendBody,
    buffer: &mut Buffer,
    client: &mpsc::Sender<NextFrame>,
) -> Result<NextFrame, Interruption> {
    while !body.is_complete() {
        buffer.make_room().await?;

        tokio::select! {
            biased;
            slot = client.reserve(), if !buffer.is_empty() => slot?.send(data_frame(buffer.pop().await?)),
            next = poll_fn(|ctx| body.poll_frame(ctx)), if !buffer.is_full() => match next {
                Some(Ok(frame)) if frame.is_data() => {
                    pass_or_buffer(frame.into_data().unwrap_or_default(), buffer, client).await?;
                }
                ending => return Ok(ending),
            },
            () = client.closed() => return Err(Interruption::ClientGone),
        }
    }
    Ok(None)
}

/// Gives a part directly to a client that keeps up, and otherwise appends it to the buffer.
async fn pass_or_buffer(
    part: Bytes,
    buffer: &mut Buffer,
    client: &mpsc::Sender<NextFrame>,
) -> Result<(), Interruption> {
    if buffer.is_empty()
        && let Ok(slot) = timeout(CLIENT_GRACE, client.reserve()).await
    {
        slot?.send(data_frame(part));
    } else {
        buffer.append(part);
    }
    Ok(())
}

fn data_frame(part: Bytes) -> NextFrame {
    Some(Ok(Frame::data(part)))
}
