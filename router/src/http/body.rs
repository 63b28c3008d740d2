//! Response bodies, streamed with backpressure and never buffered whole.
//!
//! A [`ResponseBody`] owns the [`Record`] of its request. When hyper drops the body, the request has ended, complete
//! or not, and is counted and logged.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep};

use crate::http::record::Record;
use crate::upstream::exchange::BackendConnection;

/// Why a response was cut off.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    /// The backend's connection failed.
    #[error("could not read the rest of the backend's response")]
    Backend(#[from] hyper::Error),
    /// The backend sent nothing for longer than its manifest allows.
    #[error("the backend sent nothing for too long in the middle of its response")]
    Silent,
    /// The worker reclaimed the body.
    #[error("the client read nothing for too long")]
    TakenBack,
}

/// The body of a response to a client, with the record of its request.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    content: Content,
    record: Option<Record>,
    /// The error for hyper, once it has written all earlier data.
    failure: Option<BodyError>,
}

#[derive(Debug)]
enum Content {
    Text(Bytes),
    Backend {
        incoming: Incoming,
        connection: Option<BackendConnection>,
        has_ended: bool,
        patience: Option<BodyTimeout>,
    },
}

/// The timeout for a backend that stops sending in the middle of a response.
#[derive(Debug)]
struct BodyTimeout {
    limit: Duration,
    timer: Pin<Box<Sleep>>,
    /// The body is waiting for the backend, not for the client.
    is_waiting: bool,
}

impl BodyTimeout {
    fn new(limit: Duration) -> Self {
        Self {
            limit,
            timer: Box::pin(tokio::time::sleep_until(Instant::now() + limit)),
            is_waiting: false,
        }
    }

    /// Returns `polled`, or an error once nothing has arrived for too long.
    fn judge<T>(&mut self, polled: Poll<T>, ctx: &mut Context<'_>) -> Poll<Result<T, BodyError>> {
        if let Poll::Ready(something) = polled {
            self.is_waiting = false;
            return Poll::Ready(Ok(something));
        }
        if !std::mem::replace(&mut self.is_waiting, true) {
            self.timer.as_mut().reset(Instant::now() + self.limit);
        }
        self.timer
            .as_mut()
            .poll(ctx)
            .map(|()| Err(BodyError::Silent))
    }
}

impl ResponseBody {
    /// A body that the router generates.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self {
            content: Content::Text(text.into()),
            record: None,
            failure: None,
        }
    }

    /// The body of a backend's response. At its end, `connection` returns to the pool. Reading fails if nothing
    /// arrives for longer than `idle_limit`.
    pub(crate) fn backend(
        incoming: Incoming,
        connection: BackendConnection,
        idle_limit: Option<Duration>,
    ) -> Self {
        Self {
            content: Content::Backend {
                incoming,
                connection: Some(connection),
                has_ended: false,
                patience: idle_limit.map(BodyTimeout::new),
            },
            record: None,
            failure: None,
        }
    }

    /// Ties `record` to this body, so that both end together.
    pub(crate) fn with_record(mut self, record: Record) -> Self {
        self.record = Some(record);
        self
    }

    /// Like `poll_frame`, but reports a failure only after the client has received all earlier data.
    ///
    /// On a failure, hyper's HTTP/1 closes the connection and discards unwritten data. A client that receives no byte
    /// at all assumes that the connection was stale, and repeats the request.
    pub(crate) fn poll_frame_then_fail(
        &mut self,
        ctx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if self.failure.is_none() {
            match ready!(Pin::new(&mut *self).poll_frame(ctx)) {
                Some(Err(failure)) => self.failure = Some(failure),
                other => return Poll::Ready(other),
            }
        }
        if let Some(record) = &self.record {
            ready!(record.poll_flushed(ctx));
        }
        Poll::Ready(self.failure.take().map(Err))
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let polled = match &mut this.content {
            Content::Text(text) if text.is_empty() => Poll::Ready(None),
            Content::Text(text) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(text))))),
            Content::Backend {
                incoming,
                connection,
                has_ended,
                patience,
            } => {
                let polled = match connection {
                    Some(connection) => connection.poll_body(incoming, ctx),
                    None => Pin::new(incoming).poll_frame(ctx),
                };
                *has_ended |= matches!(polled, Poll::Ready(None));
                let polled = polled.map_err(BodyError::Backend);
                match patience {
                    None => polled,
                    Some(patience) => patience
                        .judge(polled, ctx)
                        .map(|judged| judged.unwrap_or_else(|silent| Some(Err(silent)))),
                }
            }
        };
        if let (Poll::Ready(Some(Err(failure))), Some(record)) = (&polled, &mut this.record) {
            match failure {
                BodyError::Silent => record.stopped(),
                BodyError::Backend(_) => record.broke_off(),
                BodyError::TakenBack => {}
            }
        }
        if let (Poll::Ready(Some(Ok(frame))), Some(record)) = (&polled, &mut this.record) {
            record.bytes_went(frame.data_ref().map_or(0, Bytes::len));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            Content::Text(text) => text.is_empty(),
            Content::Backend { incoming, .. } => incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Text(text) => {
                SizeHint::with_exact(u64::try_from(text.len()).unwrap_or_default())
            }
            Content::Backend { incoming, .. } => incoming.size_hint(),
        }
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        let Some(record) = &mut self.record else {
            return;
        };
        match &mut self.content {
            // hyper has the text as soon as it asks for it; for HEAD, it never asks.
            Content::Text(_) => record.is_whole(),
            Content::Backend {
                incoming,
                connection,
                has_ended,
                patience: _,
            } => {
                if *has_ended || incoming.is_end_stream() {
                    record.is_whole();
                    if let Some(connection) = connection.take() {
                        record.give_back(connection);
                    }
                }
            }
        }
    }
}
