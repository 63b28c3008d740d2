//! A client's socket that records when data is sent, and when the client stops reading.
//!
//! It sits below TLS, whose buffers accept more data than the client reads.

use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use node::liveness::{PeerState, peer_state};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::connections::activity::Activity;
use crate::connections::pause_watch::PauseWatch;

/// A client's socket that records when data is sent, and when the client stops reading.
#[derive(Debug)]
pub(crate) struct TrackedSocket {
    pub(crate) stream: TcpStream,
    pub(crate) activity: Arc<Activity>,
    /// Set after a write to a client that may pause, until the client has caught up.
    pause_watch: Option<Box<PauseWatch>>,
}

impl TrackedSocket {
    pub(crate) fn new(stream: TcpStream, activity: Arc<Activity>) -> Self {
        Self { stream, activity, pause_watch: None }
    }

    fn record_write(&mut self, result: Poll<io::Result<usize>>, ctx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        match &result {
            Poll::Ready(result) => {
                let length = result.as_ref().map_or(0, |length| *length);
                self.activity.on_write(length);
            }
            Poll::Pending => self.activity.on_write_blocked(),
        }

        if self.activity.may_pause() && self.pause_watch.is_none() {
            self.pause_watch = Some(PauseWatch::start(self.activity.silence_limit()));
        }
        self.watch_pause(ctx)?;
        result
    }

    fn watch_pause(&mut self, ctx: &mut Context<'_>) -> io::Result<()> {
        if let Some(watch) = &mut self.pause_watch
            && !watch.check(&self.stream, ctx)?
        {
            self.pause_watch = None;
        }
        Ok(())
    }
}

impl Drop for TrackedSocket {
    /// Keeps the socket open for a paused client, because the kernel gives the peer of a closed socket only minutes.
    fn drop(&mut self) {
        let activity = &self.activity;
        if !activity.may_pause() || activity.is_aborted() {
            return;
        }

        let state = peer_state(self.stream.as_fd(), activity.silence_limit());
        if matches!(state, Ok(PeerState::Behind { .. }))
            && let Ok(socket) = SockRef::from(&self.stream).try_clone()
        {
            activity.bypass.set_lingering(socket);
        }
    }
}

impl AsyncRead for TrackedSocket {
    fn poll_read(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_read(ctx, buffer);
        if result.is_pending() {
            self.watch_pause(ctx)?;
        }
        result
    }
}

impl AsyncWrite for TrackedSocket {
    fn poll_write(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(ctx, bytes);
        self.record_write(result, ctx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(ctx, slices);
        self.record_write(result, ctx)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(ctx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(ctx)
    }
}
