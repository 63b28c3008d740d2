//! The body of a backend's response, as it arrives.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use tokio::time::{Instant, Sleep};

use crate::http::file_cache::PartialFile;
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
    /// The backend reset its HTTP/2 stream without an error code, which hyper takes for the end.
    #[error("the backend stopped in the middle of its response")]
    Reset,
    /// The worker reclaimed the body.
    #[error("the client read nothing for too long")]
    TakenBack,
    /// The task that read the response ahead has failed.
    #[error("could not read the response from its buffer")]
    Buffer,
    /// The compressor failed.
    #[error("could not compress the response")]
    Compression(#[from] std::io::Error),
}

/// The next part of a response's body; `None` at its end.
pub(crate) type NextFrame = Option<Result<Frame<Bytes>, BodyError>>;

/// The body of a backend's response, and the connection that delivers it.
#[derive(Debug)]
pub(crate) struct BackendBody {
    incoming: Incoming,
    connection: Box<BackendConnection>,
    has_ended: bool,
    timeout: Option<Box<BodyTimeout>>,
    /// The copy of the body for the file cache.
    copy: Option<Box<PartialFile>>,
}

impl BackendBody {
    /// A body that fails if nothing arrives for longer than `idle_limit`.
    pub(crate) fn new(
        incoming: Incoming,
        connection: Box<BackendConnection>,
        idle_limit: Option<Duration>,
        copy: Option<Box<PartialFile>>,
    ) -> Self {
        Self { incoming, connection, has_ended: false, timeout: idle_limit.map(BodyTimeout::new), copy }
    }

    pub(crate) fn poll_frame(&mut self, ctx: &mut Context<'_>) -> Poll<NextFrame> {
        if self.has_ended {
            return Poll::Ready(None);
        }

        let polled = match self.connection.poll_body(&mut self.incoming, ctx) {
            Poll::Ready(None) if self.connection.is_http2() && !self.incoming.is_end_stream() => {
                Poll::Ready(Some(Err(BodyError::Reset)))
            }
            polled => polled.map_err(BodyError::Backend),
        };

        if let Poll::Ready(Some(Ok(frame))) = &polled {
            self.copy = self.copy.take().and_then(|file| file.append(frame.data_ref()?));
        }
        self.has_ended = matches!(polled, Poll::Ready(None));

        match &mut self.timeout {
            None => polled,
            Some(timeout) => timeout.check(polled, ctx),
        }
    }

    /// True once the whole body has been read.
    pub(crate) fn is_complete(&self) -> bool {
        self.has_ended || self.incoming.is_end_stream()
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }

    /// The connection, for the pool; `None` unless the whole body has been read.
    pub(crate) fn into_idle_connection(self) -> Option<Box<BackendConnection>> {
        self.is_complete().then_some(self.connection)
    }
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
    fn new(limit: Duration) -> Box<Self> {
        Box::new(Self { limit, timer: Box::pin(host::delay(limit)), is_waiting: false })
    }

    /// Returns `polled`, or an error once nothing has arrived for too long.
    fn check(&mut self, polled: Poll<NextFrame>, ctx: &mut Context<'_>) -> Poll<NextFrame> {
        if polled.is_ready() {
            self.is_waiting = false;
            return polled;
        }

        if !std::mem::replace(&mut self.is_waiting, true) {
            self.timer.as_mut().reset(Instant::now() + self.limit);
        }
        self.timer.as_mut().poll(ctx).map(|()| Some(Err(BodyError::Silent)))
    }
}
