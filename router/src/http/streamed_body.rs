//! The body of a request as its client sends it, with backpressure.

use std::cell::Cell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body as _, Incoming, SizeHint};

use crate::connections::activity::Activity;
use crate::upstream::in_flight::UploadInFlight;

/// The progress of a request's body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The bytes that the client has sent.
    pub(crate) bytes: u64,
    /// The bytes that were collected, and that the backend has not taken yet.
    pub(crate) buffered_bytes: u64,
    /// The router is ready for more data, but the client has not sent it.
    pub(crate) is_awaited: bool,
}

/// The state of a request's body.
#[derive(Debug, Default)]
pub(crate) struct Upload {
    pub(crate) progress: Cell<Progress>,
    /// The client has sent the whole body.
    pub(crate) is_complete: Cell<bool>,
    /// The body is not read any more.
    pub(crate) has_ended: Cell<bool>,
    /// The body ended early because of the client, not the backend.
    pub(crate) has_failed: Cell<bool>,
    /// The most bytes that the application accepts.
    pub(crate) limit: Cell<Option<u64>>,
    /// The backend speaks HTTP/2, so the client may send nothing for a long time, as in a stream of gRPC.
    pub(crate) is_for_http2: Cell<bool>,
    /// How long the client may pause. With HTTP/1, the connection has the same timeout; with HTTP/2, other requests
    /// keep the connection alive.
    pub(crate) pause_limit: Duration,
}

impl Upload {
    /// True once the client has sent more than the application accepts.
    pub(crate) fn is_too_large(&self) -> bool {
        self.limit.get().is_some_and(|limit| self.progress.get().bytes > limit)
    }

    /// True once the backend's connection has taken the whole body.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.is_complete.get() && self.progress.get().buffered_bytes == 0
    }
}

/// Why a request's body was cut off.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UploadError {
    #[error("could not read the rest of the client's request")]
    Client(#[source] hyper::Error),
    #[error("the client reset its stream in the middle of the body")]
    Reset,
    #[error("the client sent nothing for too long")]
    Paused,
    #[error("the body is larger than the application accepts")]
    TooLarge,
    #[error("could not read the body from its buffer")]
    Buffer(#[from] io::Error),
}

/// The next part of a request's body; `None` at its end.
pub(crate) type NextPart = Option<Result<Bytes, UploadError>>;

/// A body that is read from the client only when its receiver asks for more.
#[derive(Debug)]
pub(crate) struct StreamedBody {
    incoming: Incoming,
    /// Shared with the request's record.
    pub(crate) upload: Rc<Upload>,
    /// Notified when the router is waiting for the client.
    activity: Arc<Activity>,
    /// Counts the upload at its backend, if collecting it would have spared the backend.
    pub(crate) in_flight: Option<UploadInFlight>,
}

impl StreamedBody {
    pub(crate) fn new(incoming: Incoming, activity: Arc<Activity>) -> Self {
        let upload = Upload { pause_limit: activity.usual_body_limit(), ..Upload::default() };
        Self { incoming, upload: Rc::new(upload), activity, in_flight: None }
    }

    pub(crate) fn poll_part(&mut self, ctx: &mut Context<'_>) -> Poll<NextPart> {
        let Self { incoming, upload, activity, .. } = self;

        let polled = Pin::new(&mut *incoming).poll_frame(ctx);
        let mut progress = upload.progress.get();
        progress.is_awaited = polled.is_pending();
        match &polled {
            Poll::Pending if upload.is_for_http2.get() => {}
            Poll::Pending => activity.on_body_pending(),
            Poll::Ready(Some(Ok(frame))) => {
                activity.on_body_received();
                let length = frame.data_ref().map_or(0, Bytes::len);
                progress.bytes += u64::try_from(length).unwrap_or(0);
                upload.is_complete.set(incoming.is_end_stream());
            }
            Poll::Ready(Some(Err(_))) => upload.has_failed.set(true),
            // hyper takes a reset of an HTTP/2 stream without an error code for the end of the body.
            Poll::Ready(None) if activity.is_multiplexed() && !incoming.is_end_stream() => {
                upload.has_failed.set(true);
                return Poll::Ready(Some(Err(UploadError::Reset)));
            }
            Poll::Ready(None) => {
                activity.on_body_received();
                upload.is_complete.set(true);
            }
        }
        upload.progress.set(progress);

        if upload.is_too_large() {
            return Poll::Ready(Some(Err(UploadError::TooLarge)));
        }
        // Trailers are dropped: some servers treat them like headers.
        polled.map_ok(|frame| frame.into_data().unwrap_or_default()).map_err(UploadError::Client)
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}

impl Drop for StreamedBody {
    fn drop(&mut self) {
        self.upload.has_ended.set(true);
        self.upload.progress.update(|progress| Progress { is_awaited: false, ..progress });
    }
}
