//! The body of a response: a part of a file, or the output of a program, sent as fast as the client reads it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc;

/// How much of a file a connection holds in memory.
const CHUNK_BYTES: usize = 32 << 10;

/// A response body: an in-memory buffer, a range of a file, or empty.
#[derive(Debug)]
pub(super) enum ResponseBody {
    Text(Bytes),
    File {
        file: File,
        offset: u64,
        remaining: u64,
    },
    /// The output of a program, until it ends.
    Streaming(mpsc::Receiver<io::Result<Bytes>>),
}

impl ResponseBody {
    pub(super) fn empty() -> Self {
        Self::Text(Bytes::new())
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        if let Self::Streaming(chunks) = &mut *self {
            return chunks.poll_recv(context).map_ok(Frame::data);
        }

        Poll::Ready(match &mut *self {
            Self::Streaming(_) => None,
            Self::Text(text) if text.is_empty() => None,
            Self::Text(text) => Some(Ok(Frame::data(std::mem::take(text)))),
            Self::File { remaining: 0, .. } => None,
            Self::File { file, offset, remaining } => {
                let wanted = usize::try_from(*remaining).unwrap_or(CHUNK_BYTES).min(CHUNK_BYTES);
                let mut chunk = vec![0; wanted];
                // Usually, this reads from the kernel's cache. A slow disk delays only this site.
                match file.read_at(&mut chunk, *offset) {
                    // The file became shorter. The connection is aborted, so that the client notices.
                    Ok(0) => Some(Err(io::ErrorKind::UnexpectedEof.into())),
                    Ok(length) => {
                        chunk.truncate(length);
                        *offset += length as u64;
                        *remaining -= length as u64;
                        Some(Ok(Frame::data(chunk.into())))
                    }
                    Err(error) => Some(Err(error)),
                }
            }
        })
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Text(text) => text.is_empty(),
            Self::File { remaining, .. } => *remaining == 0,
            Self::Streaming(_) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Text(text) => SizeHint::with_exact(text.len() as u64),
            Self::File { remaining, .. } => SizeHint::with_exact(*remaining),
            Self::Streaming(_) => SizeHint::default(),
        }
    }
}
