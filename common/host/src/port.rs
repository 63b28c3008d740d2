//! Checks, reserves and binds TCP ports.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use socket2::{Domain, Protocol, Socket, Type};

/// How many connections may wait to be accepted; the kernel has its own limit.
const BACKLOG: i32 = 1024;

/// A port that the kernel gives to no connection and to no request for port 0. A server can still listen on it.
#[derive(Debug)]
pub struct Reservation {
    address: SocketAddr,
    /// Bound with `SO_REUSEADDR`, but not listening.
    _socket: Socket,
}

impl Reservation {
    /// Reserves the port of an address; 0 picks a free one.
    ///
    /// # Errors
    /// If a process listens there, or the address cannot be bound.
    pub fn new(address: SocketAddr) -> io::Result<Self> {
        let socket = socket(address)?;
        socket.bind(&address.into())?;
        Ok(Self { address: socket.local_addr()?.as_socket().unwrap_or(address), _socket: socket })
    }

    /// The reserved address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// True if no process listens on `port`. Connections of an earlier listener may remain: most servers can listen
/// anyway.
pub fn has_no_listener(port: u16) -> bool {
    bind_both_families(port, true).is_ok()
}

/// True if `port` can be bound on all IPv4 and IPv6 addresses without `SO_REUSEADDR`: no process has bound it, and no
/// connection of an earlier listener remains.
pub fn is_free(port: u16) -> bool {
    match bind_both_families(port, false) {
        Ok(_) => true,
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => false,
        // This machine has no IPv6.
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok(),
    }
}

/// Listens on `port` on all IPv4 and, if the machine supports it, IPv6 addresses.
///
/// # Errors
/// If the port cannot be bound.
pub fn listen(port: u16) -> io::Result<TcpListener> {
    match bind_both_families(port, true) {
        Ok(socket) => {
            socket.listen(BACKLOG)?;
            Ok(socket.into())
        }
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Err(error),
        // This machine has no IPv6.
        Err(_) => TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)),
    }
}

/// Listens on an address, with the fallback of [`or_ipv4`].
///
/// # Errors
/// If the address cannot be bound.
pub fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    or_ipv4(address, |address| {
        let socket = socket(address)?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        Ok(socket.into())
    })
}

/// Binds an address. If that is `::` and fails, as on a machine without IPv6, binds `0.0.0.0` instead.
///
/// # Errors
/// The error of the last attempt.
pub fn or_ipv4<T>(address: SocketAddr, bind: impl Fn(SocketAddr) -> io::Result<T>) -> io::Result<T> {
    match bind(address) {
        Err(_) if address.ip() == Ipv6Addr::UNSPECIFIED => bind((Ipv4Addr::UNSPECIFIED, address.port()).into()),
        bound => bound,
    }
}

/// Creates a socket for a server. On `::`, it accepts IPv4 too, whatever the machine's default is.
///
/// # Errors
/// If the machine lacks the family of the address.
pub fn socket(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    Ok(socket)
}

fn bind_both_families(port: u16, reuses_address: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, Some(Protocol::TCP))?;
    socket.set_only_v6(false)?;
    socket.set_reuse_address(reuses_address)?;
    socket.bind(&SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)).into())?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listener_accepts_ipv4_and_ipv6_connections() {
        let listener = listen(0).unwrap();
        let port = listener.local_addr().unwrap().port();

        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        // Test IPv6 only if the machine supports it.
        if TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok() {
            std::net::TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
        }
    }
}
