//! Lets a client pause for longer than the kernel would, as long as its machine still answers.
//!
//! The kernel ends a connection whose data has not been accepted for the limit on silence, even if the client only
//! stopped reading. So some time after each write, the router asks the kernel about the client. Only while the client
//! is behind, the router's checks replace that limit. An idle connection costs no timer and no system call.

use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use node::liveness::{PeerState, allow_pauses, peer_state};
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

/// The checks within the limit on silence. A dead client is noticed at most one check late.
const CHECKS_PER_LIMIT: u32 = 10;

/// The checks of a client that may not have received everything yet.
#[derive(Debug)]
pub(crate) struct PauseWatch {
    silence_limit: Duration,
    next_check: Pin<Box<Sleep>>,
    /// The kernel's limit is turned off.
    is_paused: bool,
}

impl PauseWatch {
    pub(crate) fn start(silence_limit: Duration) -> Box<Self> {
        let next_check = Box::pin(host::delay(silence_limit / CHECKS_PER_LIMIT));
        Box::new(Self { silence_limit, next_check, is_paused: false })
    }

    /// Checks the client if that is due, and wakes the task for the next check. Returns false once the client has
    /// caught up, and the kernel's limit applies again.
    ///
    /// # Errors
    /// If the client is dead.
    pub(crate) fn check(&mut self, stream: &TcpStream, ctx: &mut Context<'_>) -> io::Result<bool> {
        while self.next_check.as_mut().poll(ctx).is_ready() {
            match peer_state(stream.as_fd(), self.silence_limit)? {
                PeerState::UpToDate => {
                    if self.is_paused {
                        SockRef::from(stream).set_tcp_user_timeout(Some(self.silence_limit))?;
                    }
                    return Ok(false);
                }
                PeerState::Behind { .. } => {
                    allow_pauses(stream.as_fd())?;
                    self.is_paused = true;
                }
                PeerState::Dead => {
                    // The kernel should not keep the unsent data after the socket is closed.
                    SockRef::from(stream).set_linger(Some(Duration::ZERO))?;
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
            self.next_check.as_mut().reset(Instant::now() + self.silence_limit / CHECKS_PER_LIMIT);
        }
        Ok(true)
    }
}
