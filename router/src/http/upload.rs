//! Request bodies, streamed with backpressure and never buffered whole.

use std::cell::Cell;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

use crate::connections::activity::Activity;

/// The progress of a request's body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) bytes: u64,
    /// The backend is ready for more data, but the client has not sent it.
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
}

impl Upload {
    /// True once the client has sent more than the application accepts.
    pub(crate) fn is_too_large(&self) -> bool {
        self.limit.get().is_some_and(|limit| self.progress.get().bytes > limit)
    }
}

/// Why a request's body was cut off.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UploadError {
    #[error("could not read the rest of the client's request")]
    Client(#[source] hyper::Error),
    #[error("the body is larger than the application accepts")]
    TooLarge,
}

/// The body of a request to a backend.
pub(crate) enum RequestBody {
    /// The request has no body.
    Empty,
    /// A body that is forwarded as the client sends it.
    Stream {
        /// The client's data.
        incoming: Incoming,
        /// Shared with the request's record.
        upload: Rc<Upload>,
        /// Notified when the backend is waiting for the client.
        activity: Arc<Activity>,
    },
}

impl fmt::Debug for RequestBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "Empty",
            Self::Stream { .. } => "Stream",
        })
    }
}

impl RequestBody {
    /// True if the request has no body, so that it can be sent again.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Stream { .. } => false,
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, UploadError>>> {
        let Self::Stream { incoming, upload, activity } = self.get_mut() else {
            return Poll::Ready(None);
        };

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
        polled.map_ok(|frame| Frame::data(frame.into_data().unwrap_or_default())).map_err(UploadError::Client)
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Stream { incoming, .. } => incoming.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Empty => SizeHint::with_exact(0),
            Self::Stream { incoming, .. } => incoming.size_hint(),
        }
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        if let Self::Stream { upload, .. } = self {
            upload.has_ended.set(true);
            let bytes = upload.progress.get().bytes;
            upload.progress.set(Progress { bytes, is_awaited: false });
        }
    }
}
