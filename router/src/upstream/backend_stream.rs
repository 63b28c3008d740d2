//! The adapter between a backend's socket and hyper.
//!
//! hyper can only send request targets that the `http` crate can represent; this stream sends the path as the client
//! wrote it. If a backend responds to an upload early and closes, writes fail before its response has been read. So
//! failed writes are ignored, and reading shows what happened to the request. The stream also corrects a few outdated
//! forms of responses.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use node::dialer::Stream;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::connections::coalescing::CoalescingSocket;
use crate::http::intake::{HEAD_MAX_BYTES, may_have_ended};

/// Shared state between a connection's user and its stream, which hyper does not see.
#[derive(Debug, Default)]
pub(crate) struct StreamState {
    /// `target` contains the next request's target.
    has_target: AtomicBool,
    target: Mutex<Option<Bytes>>,
    /// The next bytes from the backend start a response.
    is_response_next: AtomicBool,
    /// The backend accepts no further request on this connection.
    is_last: AtomicBool,
}

impl StreamState {
    /// Announces that a request is written next, with this target instead of hyper's.
    pub(crate) fn request(&self, target: Option<Bytes>) {
        self.is_response_next.store(true, Ordering::Relaxed);
        let has_target = target.is_some();
        if has_target {
            *self.target.lock() = target;
        }
        self.has_target.store(has_target, Ordering::Relaxed);
    }

    /// Corrects the start of a response before hyper reads it.
    fn fix_response(&self, response: &mut [u8]) {
        self.is_response_next.store(false, Ordering::Relaxed);
        if fix_version(response) {
            self.is_last.store(true, Ordering::Relaxed);
        }
    }

    /// True when the connection must not be reused.
    pub(crate) fn is_last(&self) -> bool {
        self.is_last.load(Ordering::Relaxed)
    }

    fn take_target(&self) -> Option<Bytes> {
        if !self.has_target.load(Ordering::Relaxed) {
            return None;
        }
        self.has_target.store(false, Ordering::Relaxed);
        self.target.lock().take()
    }
}

/// A backend's socket.
#[derive(Debug)]
pub(crate) struct BackendStream {
    stream: CoalescingSocket<Stream>,
    state: Arc<StreamState>,
    /// The unwritten rest of a head that was changed after hyper wrote it.
    head: Vec<u8>,
    /// The start of a response that is withheld from hyper for now.
    buffered: Vec<u8>,
    /// The backend has stopped reading.
    write_closed: bool,
    /// In a tunnel, a failed write is an error: there may be no response to read.
    may_be_tunnel: bool,
}

impl BackendStream {
    pub(crate) fn new(stream: Stream, state: Arc<StreamState>) -> Self {
        Self {
            stream: CoalescingSocket(stream),
            state,
            head: Vec::new(),
            buffered: Vec::new(),
            write_closed: false,
            may_be_tunnel: false,
        }
    }

    /// A stream that may become a tunnel, where failed writes are errors.
    pub(crate) fn for_upgrade(stream: Stream, state: Arc<StreamState>) -> Self {
        Self { may_be_tunnel: true, ..Self::new(stream, state) }
    }

    /// Writes `slices`. If a request starts, the first piece starts with its head.
    fn poll_slices(&mut self, ctx: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        ready!(self.poll_head(ctx))?;
        if let Some(target) = self.state.take_target()
            && let Some(first) = slices.first()
        {
            self.head = with_target(first, &target);
            return Poll::Ready(Ok(first.len()));
        }

        let length = slices.iter().map(|piece| piece.len()).sum();
        if self.write_closed {
            return Poll::Ready(Ok(length));
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(ctx, slices));
        Poll::Ready(Ok(self.check_write(written)?.unwrap_or(length)))
    }

    /// Writes the rest of a changed head.
    fn poll_head(&mut self, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.head.is_empty() && !self.write_closed {
            let written = ready!(Pin::new(&mut self.stream).poll_write(ctx, &self.head));
            if let Some(written) = self.check_write(written)? {
                self.head.drain(..written);
            }
        }
        self.head.clear();
        Poll::Ready(Ok(()))
    }

    /// `None` if the backend has stopped reading. Whether it has responded shows when the stream is read.
    fn check_write(&mut self, written: io::Result<usize>) -> io::Result<Option<usize>> {
        match written {
            Ok(written @ 1..) => Ok(Some(written)),
            Err(error) if self.may_be_tunnel => Err(error),
            Ok(_) | Err(_) => {
                self.write_closed = true;
                Ok(None)
            }
        }
    }
}

/// Replaces the target in the first line of `head`.
fn with_target(head: &[u8], target: &[u8]) -> Vec<u8> {
    let mut parts = head.splitn(3, |byte| *byte == b' ');
    let method = parts.next().unwrap_or_default();
    let rest = parts.nth(1).unwrap_or_default();
    [method, target, rest].join(&b' ')
}

/// True when `response` may use HTTP/1.0 and its head is incomplete. The bytes before `seen` were already searched.
fn is_partial(response: &[u8], seen: usize) -> bool {
    const OLD: &[u8] = b"HTTP/1.0";
    (1..HEAD_MAX_BYTES).contains(&response.len())
        && (response.starts_with(OLD) || OLD.starts_with(response))
        && !may_have_ended(response, seen)
}

/// Corrects the version of a response that hyper would reject; true when the connection must not be reused.
///
/// Simple servers say `HTTP/1.0` but send a chunked body. Every client accepts that.
fn fix_version(response: &mut [u8]) -> bool {
    let Some((version, rest)) = response.split_at_mut_checked(b"HTTP/1.1".len()) else {
        return false;
    };
    let [b'H', b'T', b'T', b'P', b'/', b'1', b'.', minor] = version else {
        return false;
    };

    let needs_fix = match minor {
        b'0' => rest.split(|byte| *byte == b'\n').take_while(|line| !line.trim_ascii().is_empty()).any(|line| {
            let name = line.get(..b"transfer-encoding".len());
            name.is_some_and(|name| name.eq_ignore_ascii_case(b"transfer-encoding"))
        }),
        b'2'..=b'9' => true,
        _ => false,
    };

    if needs_fix {
        *minor = b'1';
    }
    needs_fix
}

impl AsyncRead for BackendStream {
    fn poll_read(self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        while this.state.is_response_next.load(Ordering::Relaxed) {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(ctx, buffer))?;
            let received = &mut buffer.filled_mut()[before..];
            if this.buffered.is_empty() && !is_partial(received, 0) {
                this.state.fix_response(received);
                return Poll::Ready(Ok(()));
            }

            let seen = this.buffered.len();
            let has_ended = received.is_empty();
            this.buffered.extend_from_slice(received);
            buffer.set_filled(before);
            if has_ended || !is_partial(&this.buffered, seen) {
                this.state.fix_response(&mut this.buffered);
            }
        }

        if this.buffered.is_empty() {
            return Pin::new(&mut this.stream).poll_read(ctx, buffer);
        }

        let length = this.buffered.len().min(buffer.remaining());
        buffer.put_slice(&this.buffered[..length]);
        this.buffered.drain(..length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for BackendStream {
    fn poll_write(self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().poll_slices(ctx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().poll_slices(ctx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_head(ctx))?;
        // With TLS, a failed write may only show here.
        if !this.write_closed
            && let Err(error) = ready!(Pin::new(&mut this.stream).poll_flush(ctx))
        {
            this.check_write(Err(error))?;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_head(ctx))?;
        Pin::new(&mut this.stream).poll_shutdown(ctx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_target_of_a_head_is_changed() {
        let head = b"GET /a%22b HTTP/1.1\r\nhost: x y z\r\n\r\n";
        let changed = with_target(head, b"/a\"b");
        assert_eq!(changed, b"GET /a\"b HTTP/1.1\r\nhost: x y z\r\n\r\n");
    }

    #[test]
    fn chunked_http_1_0_responses_are_rewritten_to_http_1_1() {
        let check = |response: &str, expected: Option<&str>| {
            let mut bytes = response.as_bytes().to_vec();
            let changed = fix_version(&mut bytes).then(|| String::from_utf8(bytes).unwrap());
            assert_eq!(changed.as_deref(), expected, "{response:?}");
        };
        check(
            "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n",
            Some("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"),
        );
        check("HTTP/1.2 200 OK\r\n\r\n", Some("HTTP/1.1 200 OK\r\n\r\n"));
        check("HTTP/1.0 200 OK\r\n\r\ntransfer-encoding: no", None);
        check("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", None);
        check("HTTP/2 200", None);
        check("HTT", None);
    }
}
