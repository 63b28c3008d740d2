//! The body of a request that was received before its backend was chosen.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream, StreamExt as _};
use hyper::body::SizeHint;
use tokio::time::timeout;

use crate::buffer::Buffer;
use crate::http::streamed_body::{NextPart, Progress, StreamedBody, Upload, UploadError};

/// A body in a buffer. If the buffer reached a limit, the rest of the body is streamed after it.
pub(crate) struct CollectedBody {
    parts: LocalBoxStream<'static, io::Result<Bytes>>,
    rest: Option<StreamedBody>,
    upload: Rc<Upload>,
}

impl CollectedBody {
    /// Receives `body` until it ends or the buffer is full.
    pub(crate) async fn receive(mut body: StreamedBody, mut buffer: Buffer) -> Result<Self, UploadError> {
        let upload = Rc::clone(&body.upload);
        // The last part stays as it is, so a body that arrives at once is never copied.
        while !upload.is_complete.get() {
            buffer.make_room().await?;
            if buffer.is_full() {
                break;
            }

            let next = timeout(upload.pause_limit, poll_fn(|ctx| body.poll_part(ctx))).await;
            if let Some(part) = next.map_err(|_| UploadError::Paused)? {
                buffer.append(part?);
            }
        }

        upload.progress.update(|progress| Progress { buffered_bytes: progress.bytes, ..progress });
        let parts = stream::unfold(buffer, |mut buffer| async move { Some((buffer.pop().await, buffer)) });
        Ok(Self { parts: parts.boxed_local(), rest: (!upload.is_complete.get()).then_some(body), upload })
    }

    pub(crate) fn poll_part(&mut self, ctx: &mut Context<'_>) -> Poll<NextPart> {
        if self.buffered_bytes() == 0 {
            return self.rest.as_mut().map_or(Poll::Ready(None), |rest| rest.poll_part(ctx));
        }

        let part = ready!(self.parts.poll_next_unpin(ctx)).transpose()?.unwrap_or_default();
        let buffered_bytes = self.buffered_bytes() - part.len() as u64;
        self.upload.progress.update(|progress| Progress { buffered_bytes, ..progress });
        Poll::Ready(Some(Ok(part)))
    }

    pub(crate) fn is_end_stream(&self) -> bool {
        self.buffered_bytes() == 0 && self.rest.as_ref().is_none_or(StreamedBody::is_end_stream)
    }

    pub(crate) fn size_hint(&self) -> SizeHint {
        let rest = self.rest.as_ref().map_or(Some(0), |rest| rest.size_hint().exact());
        rest.map_or_else(SizeHint::default, |rest| SizeHint::with_exact(self.buffered_bytes() + rest))
    }

    fn buffered_bytes(&self) -> u64 {
        self.upload.progress.get().buffered_bytes
    }
}
