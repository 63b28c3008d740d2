//! Asks the kernel whether the peer of a TCP connection still answers.
#![expect(unsafe_code, reason = "no library offers TCP_INFO or TCP_RTO_MAX_MS")]

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::time::Duration;

use socket2::SockRef;

use super::UNANSWERED_MIN;

/// The state of a socket whose connection has ended, or was reset.
const TCP_CLOSE: u8 = 7;
/// The option for the longest time between two probes or retransmissions. Linux has it since 6.15.
const TCP_RTO_MAX_MS: libc::c_int = 44;
/// The value of that option. Without it, the probes of a long pause are two minutes apart.
const PROBE_INTERVAL_MAX_MS: libc::c_int = 5_000;

/// What the kernel knows about the peer of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerState {
    /// Everything that was written has been sent to the peer.
    UpToDate,
    /// The peer is alive, but has no room for everything that was written.
    Behind {
        /// The time since the peer has last had room for any data.
        paused_for: Duration,
    },
    /// The peer has stopped answering, or the connection has ended.
    Dead,
}

/// Turns off the kernel's limit on data that the peer does not accept. The caller must check [`peer_state`] instead.
///
/// # Errors
/// If this is not a TCP socket.
pub fn allow_pauses(socket: BorrowedFd<'_>) -> io::Result<()> {
    SockRef::from(&socket).set_tcp_user_timeout(None)?;

    let interval = PROBE_INTERVAL_MAX_MS;
    let length = length_of::<libc::c_int>()?;
    // An older kernel refuses the option. It then takes longer to notice a peer that dies during a long pause.
    // SAFETY: the descriptor is open, and the kernel reads `length` bytes, which is the size of `interval`.
    unsafe {
        libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, TCP_RTO_MAX_MS, (&raw const interval).cast(), length);
    }
    Ok(())
}

/// The state of a connection's peer. A peer that has answered nothing for `silence_limit` is dead.
///
/// # Errors
/// If this is not a TCP socket.
pub fn peer_state(socket: BorrowedFd<'_>, silence_limit: Duration) -> io::Result<PeerState> {
    let info = tcp_info(socket)?;
    let silence = Duration::from_millis(info.tcpi_last_ack_recv.min(info.tcpi_last_data_recv).into());
    // Silence alone proves nothing, because the peer may not have been asked for a while.
    let unanswered = info.tcpi_probes.max(info.tcpi_retransmits);

    if info.tcpi_state == TCP_CLOSE || (silence >= silence_limit && unanswered >= UNANSWERED_MIN) {
        return Ok(PeerState::Dead);
    }
    if info.tcpi_notsent_bytes == 0 {
        return Ok(PeerState::UpToDate);
    }
    Ok(PeerState::Behind { paused_for: Duration::from_millis(info.tcpi_last_data_sent.into()) })
}

fn tcp_info(socket: BorrowedFd<'_>) -> io::Result<libc::tcp_info> {
    let mut info = MaybeUninit::<libc::tcp_info>::zeroed();
    let mut length = length_of::<libc::tcp_info>()?;

    // SAFETY: the descriptor is open, and the kernel writes at most `length` bytes, which is the size of `info`.
    let result = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }

    // SAFETY: all fields are integers, and those that the kernel does not know are still zero.
    Ok(unsafe { info.assume_init() })
}

fn length_of<T>() -> io::Result<libc::socklen_t> {
    libc::socklen_t::try_from(size_of::<T>()).map_err(io::Error::other)
}
