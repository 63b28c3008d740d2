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

use crate::http::file_cache::PartialFile;
use crate::http::record::Record;
use crate::rules::compression::Compressor;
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
    /// The compressor failed.
    #[error("could not compress the response")]
    Compression(#[from] std::io::Error),
}

/// The body of a response to a client, with the record of its request.
#[derive(Debug)]
pub(crate) struct ResponseBody {
    content: Content,
    record: Option<Box<Record>>,
    /// The error for hyper, once it has written all earlier data.
    failure: Option<BodyError>,
    /// Set until the last byte of a compressed body.
    compressor: Option<Box<Compressor>>,
}

#[derive(Debug)]
enum Content {
    Text(Bytes),
    Backend {
        incoming: Incoming,
        connection: Option<BackendConnection>,
        has_ended: bool,
        timeout: Option<BodyTimeout>,
        /// The copy of the body for the file cache.
        copy: Option<Box<PartialFile>>,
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
        Self { limit, timer: Box::pin(host::delay(limit)), is_waiting: false }
    }

    /// Returns `polled`, or an error once nothing has arrived for too long.
    fn check_timeout<T>(&mut self, polled: Poll<T>, ctx: &mut Context<'_>) -> Poll<Result<T, BodyError>> {
        if let Poll::Ready(value) = polled {
            self.is_waiting = false;
            return Poll::Ready(Ok(value));
        }

        if !std::mem::replace(&mut self.is_waiting, true) {
            self.timer.as_mut().reset(Instant::now() + self.limit);
        }
        self.timer.as_mut().poll(ctx).map(|()| Err(BodyError::Silent))
    }
}

impl ResponseBody {
    /// A body that the router generates, or has cached.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self { content: Content::Text(text.into()), record: None, failure: None, compressor: None }
    }

    /// The body of a backend's response. At its end, `connection` returns to the pool. Reading fails if nothing
    /// arrives for longer than `idle_limit`.
    pub(crate) fn backend(
        incoming: Incoming,
        connection: BackendConnection,
        idle_limit: Option<Duration>,
        copy: Option<Box<PartialFile>>,
    ) -> Self {
        Self {
            content: Content::Backend {
                incoming,
                connection: Some(connection),
                has_ended: false,
                timeout: idle_limit.map(BodyTimeout::new),
                copy,
            },
            record: None,
            failure: None,
            compressor: None,
        }
    }

    /// Compresses the body from now on.
    pub(crate) fn compress(&mut self, compressor: Compressor) {
        self.compressor = Some(Box::new(compressor));
    }

    fn compress_frame(
        &mut self,
        frame: Option<Result<Frame<Bytes>, BodyError>>,
    ) -> Option<Result<Frame<Bytes>, BodyError>> {
        let compressed = match frame.transpose().map(|frame| frame?.into_data().ok()) {
            Err(error) => return Some(Err(error)),
            Ok(Some(part)) => self.compressor.as_mut()?.add(&part),
            // Trailers that were not announced end the body too.
            Ok(None) => self.compressor.take()?.finish(),
        };
        Some(compressed.map(Frame::data).map_err(BodyError::from))
    }

    /// Ties `record` to this body, so that both end together.
    pub(crate) fn set_record(&mut self, record: Box<Record>) {
        self.record = Some(record);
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
                frame => return Poll::Ready(frame),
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

    fn poll_frame(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = self.get_mut();
        let mut polled = match &mut this.content {
            Content::Text(text) if text.is_empty() => Poll::Ready(None),
            Content::Text(text) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(text))))),
            Content::Backend { has_ended: true, .. } => Poll::Ready(None),
            Content::Backend { incoming, connection, has_ended, timeout, copy } => {
                let polled = match connection {
                    Some(connection) => connection.poll_body(incoming, ctx),
                    None => Pin::new(&mut *incoming).poll_frame(ctx),
                };

                let polled = match polled {
                    Poll::Ready(None)
                        if connection.as_ref().is_some_and(BackendConnection::is_http2)
                            && !incoming.is_end_stream() =>
                    {
                        Poll::Ready(Some(Err(BodyError::Reset)))
                    }
                    polled => polled.map_err(BodyError::Backend),
                };

                if let Poll::Ready(Some(Ok(frame))) = &polled {
                    *copy = copy.take().and_then(|file| file.append(frame.data_ref()?));
                }
                *has_ended |= matches!(polled, Poll::Ready(None));

                match timeout {
                    None => polled,
                    Some(timeout) => timeout
                        .check_timeout(polled, ctx)
                        .map(|checked| checked.unwrap_or_else(|error| Some(Err(error)))),
                }
            }
        };

        if this.compressor.is_some() {
            polled = polled.map(|frame| this.compress_frame(frame));
        }

        if let Some(record) = &mut this.record {
            match &polled {
                Poll::Ready(Some(Ok(frame))) => record.add_bytes_out(frame.data_ref().map_or(0, Bytes::len)),
                Poll::Ready(Some(Err(failure))) => match failure {
                    BodyError::Silent => record.on_backend_silent(),
                    BodyError::Backend(_) | BodyError::Reset => record.mark_aborted(),
                    BodyError::TakenBack | BodyError::Compression(_) => {}
                },
                Poll::Ready(None) | Poll::Pending => {}
            }
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            _ if self.compressor.is_some() => false,
            Content::Text(text) => text.is_empty(),
            Content::Backend { incoming, .. } => incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            _ if self.compressor.is_some() => SizeHint::default(),
            Content::Text(text) => SizeHint::with_exact(u64::try_from(text.len()).unwrap_or_default()),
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
            Content::Text(_) => record.mark_complete(),
            Content::Backend { incoming, connection, has_ended, .. } => {
                if *has_ended || incoming.is_end_stream() {
                    record.mark_complete();
                    if let Some(connection) = connection.take() {
                        record.keep_for_pool(connection);
                    }
                }
            }
        }
    }
}
