//! The sockets of a process that passes connections on to a managed server.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::time::Duration;

use super::ServerSettings;

/// The most connections at once: several times as many as PostgreSQL accepts.
pub(super) const CONNECTIONS_MAX: usize = 2_000;
/// The delay after a failure to accept, which usually means that no file descriptors are left.
pub(super) const ACCEPT_DELAY: Duration = Duration::from_millis(100);
/// The ports that a server may use on its loopback address. They are below the ports of instances and of outgoing
/// connections.
const LOCAL_PORTS: Range<u16> = 14_321..14_400;

/// Listens where the server's clients connect.
pub(super) fn listen(settings: &ServerSettings) -> io::Result<Vec<tokio::net::TcpListener>> {
    let port = settings.port;
    let listeners = if let Some(address) = settings.relayed {
        vec![TcpListener::bind(address)?]
    } else if settings.is_local {
        let ipv4 = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        // Not every machine has IPv6.
        [ipv4].into_iter().chain(TcpListener::bind((Ipv6Addr::LOCALHOST, port)).ok()).collect()
    } else {
        vec![host::port::listen(port)?]
    };

    listeners
        .into_iter()
        .map(|listener| listener.set_nonblocking(true).and_then(|()| tokio::net::TcpListener::from_std(listener)))
        .collect()
}

/// A free port on a loopback address. Derive the address from the allocated port, so that no other server has it.
pub(super) fn free_address(ip: Ipv4Addr) -> io::Result<SocketAddr> {
    let candidates: Vec<SocketAddr> = LOCAL_PORTS.map(|port| (ip, port).into()).collect();
    TcpListener::bind(&candidates[..])?.local_addr()
}
