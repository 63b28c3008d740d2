//! Shares the listening sockets of another process.
//!
//! A socket stays open while any process has it, and the kernel queues its connections meanwhile. So a port can pass
//! from one program to the next without refusing a connection, and the first program need not cooperate.

use std::net::{SocketAddr, TcpListener};
use std::os::fd::RawFd;
use std::{fs, io};

use rustix::io::Errno;
use rustix::net::sockopt::socket_acceptconn;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// Duplicates the TCP listeners of a process whose addresses are wanted.
///
/// # Errors
/// If the process does not exist, or the calling process may not trace it. Needs Linux 5.6.
pub fn listeners_of(process: u32, is_wanted: impl Fn(SocketAddr) -> bool) -> io::Result<Vec<TcpListener>> {
    let pid = i32::try_from(process).ok().and_then(Pid::from_raw);
    let pidfd = pidfd_open(pid.ok_or(Errno::SRCH)?, PidfdFlags::empty())?;

    let mut listeners = Vec::new();
    for entry in fs::read_dir(format!("/proc/{process}/fd"))? {
        let entry = entry?;
        let is_socket = fs::read_link(entry.path()).is_ok_and(|target| target.to_string_lossy().starts_with("socket:"));
        if !is_socket {
            continue;
        }
        let Ok(descriptor) = entry.file_name().to_string_lossy().parse::<RawFd>() else {
            continue;
        };

        let socket = match pidfd_getfd(&pidfd, descriptor, PidfdGetfdFlags::empty()) {
            // The process has closed the socket in the meantime.
            Err(Errno::BADF) => continue,
            socket => TcpListener::from(socket?),
        };
        if socket_acceptconn(&socket) == Ok(true) && socket.local_addr().is_ok_and(&is_wanted) {
            listeners.push(socket);
        }
    }

    Ok(listeners)
}
