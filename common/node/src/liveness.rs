//! Tells a dead peer from a peer that has only stopped reading.
//!
//! A machine that loses power closes no connection, so connections need a limit on silence. The kernel has such a
//! limit, `TCP_USER_TIMEOUT`, but it also ends a connection whose receiver has a full window, although that receiver
//! answers every probe. A person who reads the first page of a log in a pager is such a receiver, and so is an import
//! that waits for a lock.
//!
//! Connections that never pause use the kernel's limit, through [`limit_silence`]. On Linux, the others replace it with
//! a `PeerWatch`, which asks the kernel whether the peer still answers.

#[cfg(target_os = "linux")]
mod state;
#[cfg(target_os = "linux")]
mod watch;

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use host::Interval;
use socket2::{SockRef, TcpKeepalive};

#[cfg(target_os = "linux")]
pub use self::state::{PeerState, allow_pauses, peer_state};
#[cfg(target_os = "linux")]
pub use self::watch::PeerWatch;

/// How long a live peer may read nothing: longer than a person's lunch, or than the creation of a large index.
pub const PAUSE_LIMIT: Interval = Interval::new("transfer_pause", Duration::from_hours(1));

/// The unanswered probes or retransmissions that show a dead peer. Fewer may have been lost on the way.
const UNANSWERED_MIN: u8 = 3;
/// The kernel counts the times of keepalive probes in whole seconds.
const KEEPALIVE_MIN: Duration = Duration::from_secs(1);

/// Makes the kernel end a connection whose peer accepts nothing for this long, or is silent for this long.
///
/// # Errors
/// If this is not a TCP socket.
pub fn limit_silence(socket: BorrowedFd<'_>, limit: Duration) -> io::Result<()> {
    // The probes of an idle connection take the second half of the limit.
    let idle_time = limit / 2;
    let probes = u32::from(UNANSWERED_MIN);
    let keepalive = TcpKeepalive::new()
        .with_time(idle_time.max(KEEPALIVE_MIN))
        .with_interval((idle_time / probes).max(KEEPALIVE_MIN))
        .with_retries(probes);

    let socket = SockRef::from(&socket);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(limit))?;
    socket.set_tcp_keepalive(&keepalive)
}
