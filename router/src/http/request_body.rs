//! The body of a request to a backend, in the form that hyper sends.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};

use crate::http::collected_body::CollectedBody;
use crate::http::streamed_body::{StreamedBody, UploadError};

/// The body of a request to a backend. Its forms are boxed, because hyper moves each request many times.
pub(crate) enum RequestBody {
    /// The request has no body.
    Empty,
    /// A body that is forwarded as the client sends it.
    Streamed(Box<StreamedBody>),
    /// A body that was received before the backend was chosen.
    Collected(Box<CollectedBody>),
}

impl fmt::Debug for RequestBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Empty => "Empty",
            Self::Streamed(_) => "Streamed",
            Self::Collected(_) => "Collected",
        })
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = UploadError;

    fn poll_frame(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, UploadError>>> {
        match self.get_mut() {
            Self::Empty => Poll::Ready(None),
            Self::Streamed(body) => body.poll_part(ctx).map_ok(Frame::data),
            Self::Collected(body) => body.poll_part(ctx).map_ok(Frame::data),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Streamed(body) => body.is_end_stream(),
            Self::Collected(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Empty => SizeHint::with_exact(0),
            Self::Streamed(body) => body.size_hint(),
            Self::Collected(body) => body.size_hint(),
        }
    }
}
