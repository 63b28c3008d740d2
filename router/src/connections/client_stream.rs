//! The adapter between a client's socket and hyper.
//!
//! It records when bytes arrive, passes one head at a time to hyper ([`Intake`]), writes interim responses, which
//! hyper does not support, and keeps the socket of a client that is still sending after its last response.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::connections::activity::Activity;
use crate::connections::client_socket::ClientSocket;
use crate::connections::coalescing::CoalescingSocket;
use crate::http::intake::{BUFFER_BYTES, Intake};

/// A client's socket.
#[derive(Debug)]
pub(crate) struct ClientStream {
    /// `None` after the socket was taken back.
    stream: Option<CoalescingSocket<ClientSocket>>,
    activity: Arc<Activity>,
    intake: Intake,
}

impl ClientStream {
    pub(crate) fn new(socket: ClientSocket, intake: Intake) -> Self {
        Self { activity: Arc::clone(&socket.tracked().activity), stream: Some(CoalescingSocket(socket)), intake }
    }

    /// Takes the socket back from a connection that [rests](Activity::is_resting).
    pub(crate) fn into_socket(mut self) -> Option<ClientSocket> {
        self.stream.take().map(|stream| stream.0)
    }

    fn stream(&mut self) -> Pin<&mut CoalescingSocket<ClientSocket>> {
        Pin::new(self.stream.as_mut().expect("taking the socket consumes the stream"))
    }

    /// Reads from the socket; returns the number of bytes.
    fn poll_socket(&mut self, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<usize>> {
        let before = buffer.filled().len();
        let polled = self.stream().poll_read(ctx, buffer);
        if polled.is_pending() {
            let is_idle = self.intake.is_between_requests(&self.activity.bypass);
            self.activity.on_read_pending(is_idle);
        }
        ready!(polled)?;

        let length = buffer.filled().len() - before;
        if length == 0 {
            return Poll::Ready(Ok(0));
        }

        if self.intake.is_in_body(&self.activity.bypass) {
            self.activity.on_body_read();
        } else {
            self.activity.on_read();
        }
        Poll::Ready(Ok(length))
    }

    /// Reads bytes that hyper gets later; false at the end of the stream.
    fn poll_buffer(&mut self, ctx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut scratch = [const { MaybeUninit::uninit() }; BUFFER_BYTES];
        let mut buffer = ReadBuf::uninit(&mut scratch);
        let length = ready!(self.poll_socket(ctx, &mut buffer))?;
        self.intake.buffer(buffer.filled());
        Poll::Ready(Ok(length > 0))
    }

    /// Writes the queued interim responses. hyper has already written all of its own output.
    fn poll_interim(&mut self, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let activity = Arc::clone(&self.activity);
        ready!(activity.bypass.write_interim(|bytes| {
            match self.stream().poll_write(ctx, bytes) {
                Poll::Ready(Ok(0)) => Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                polled => polled,
            }
        }))?;
        activity.bypass.mark_flushed();
        Poll::Ready(Ok(()))
    }
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        let Some(stream) = &self.stream else {
            return;
        };

        let socket = SockRef::from(&stream.0.tracked().stream);
        if self.activity.is_aborted() {
            if let Err(error) = socket.set_linger(Some(Duration::ZERO)) {
                tracing::debug!(
                    %error,
                    "could not reset a connection: its client may take a cut-off response for a complete one"
                );
            }
        } else if self.intake.has_unread_input(&self.activity.bypass) {
            match socket.try_clone() {
                Ok(socket) => self.activity.bypass.set_lingering(socket),
                Err(error) => {
                    tracing::debug!(
                        %error,
                        "could not keep a client's socket open: the client may lose its last response"
                    );
                }
            }
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if this.intake.drain_into(buffer, &this.activity.bypass)? {
                return Poll::Ready(Ok(()));
            }
            if this.intake.is_finished() {
                return Poll::Pending;
            }
            if this.intake.is_buffering() {
                if !ready!(this.poll_buffer(ctx))? {
                    return Poll::Ready(Ok(()));
                }
                continue;
            }

            let before = buffer.filled().len();
            if ready!(this.poll_socket(ctx, buffer))? == 0 {
                return Poll::Ready(Ok(()));
            }
            let passed = this.intake.pass(&buffer.filled()[before..], &this.activity.bypass)?;
            buffer.set_filled(before + passed);
            if passed > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.get_mut().stream().poll_write(ctx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().stream().poll_write_vectored(ctx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.as_ref().is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.stream().poll_flush(ctx))?;
        if this.activity.bypass.has_output() { this.poll_interim(ctx) } else { Poll::Ready(Ok(())) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().stream().poll_shutdown(ctx)
    }
}
