//! The public listeners: one per worker on the same address; the kernel distributes the connections.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use socket2::TcpKeepalive;

/// Connections that may wait to be accepted; the kernel lowers this to `net.core.somaxconn`.
const BACKLOG: i32 = 4096;

/// How long a client may be silent before the first keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_mins(1);
/// The time between keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Unanswered probes after which the connection is closed. All probes together take the default limit on silence.
const KEEPALIVE_RETRIES: u32 = 3;

/// The listeners of one worker.
#[derive(Debug)]
pub(crate) struct Listeners<L> {
    pub(crate) http: L,
    pub(crate) https: Option<L>,
}

impl<L> Listeners<L> {
    /// Gives each worker one listener for HTTP and one for HTTPS; `https` is empty if HTTPS is not served.
    pub(crate) fn per_worker(http: Vec<L>, https: Vec<L>) -> Vec<Self> {
        let https = https.into_iter().map(Some).chain(std::iter::repeat_with(|| None));
        http.into_iter().zip(https).map(|(http, https)| Self { http, https }).collect()
    }
}

/// Binds `count` listeners to `address`; with port 0, all use the same free port. The kernel ends a
/// connection whose client accepts no data for `silence_limit`.
pub(crate) fn bind(
    address: SocketAddr,
    count: usize,
    silence_limit: Duration,
) -> io::Result<(Vec<TcpListener>, SocketAddr)> {
    // This fails if another process listens there: with `SO_REUSEPORT` alone, the two would share the clients.
    let reservation = host::port::Reservation::new(address)?;
    let address = reservation.address();
    let mut listeners = vec![bind_listener(address, silence_limit)?];
    for _ in 1..count {
        listeners.push(bind_listener(address, silence_limit)?);
    }
    Ok((listeners, address))
}

/// Takes over the listeners on `address` that a process holds, and binds those that are missing.
pub(crate) fn take_over(
    process: u32,
    address: SocketAddr,
    count: usize,
    silence_limit: Duration,
) -> io::Result<(Vec<TcpListener>, SocketAddr)> {
    let mut listeners = host::listeners_of(process, |local| local == address)?;
    if listeners.is_empty() {
        return bind(address, count, silence_limit);
    }

    listeners.truncate(count);
    while listeners.len() < count {
        listeners.push(bind_listener(address, silence_limit)?);
    }
    Ok((listeners, address))
}

fn bind_listener(address: SocketAddr, silence_limit: Duration) -> io::Result<TcpListener> {
    let socket = host::port::socket(address)?;
    socket.set_reuse_port(true)?;

    // Accepted sockets inherit these options, which saves system calls per connection.
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE_IDLE)
            .with_interval(KEEPALIVE_INTERVAL)
            .with_retries(KEEPALIVE_RETRIES),
    )?;
    socket.set_tcp_user_timeout(Some(silence_limit))?;

    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE_LIMIT: Duration = Duration::from_secs(90);

    #[test]
    fn accepted_sockets_notice_a_client_that_has_vanished() {
        let (listeners, address) = bind(SocketAddr::from(([127, 0, 0, 1], 0)), 1, SILENCE_LIMIT).unwrap();
        let _client = std::net::TcpStream::connect(address).unwrap();
        listeners[0].set_nonblocking(false).unwrap();
        let (accepted, _) = listeners[0].accept().unwrap();

        let socket = socket2::SockRef::from(&accepted);
        assert!(socket.keepalive().unwrap());
        assert!(socket.tcp_nodelay().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), KEEPALIVE_IDLE);
        assert_eq!(socket.tcp_keepalive_interval().unwrap(), KEEPALIVE_INTERVAL);
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), KEEPALIVE_RETRIES);
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(SILENCE_LIMIT));
    }

    #[test]
    fn all_listeners_share_the_port_that_the_first_got() {
        let (listeners, address) = bind(SocketAddr::from(([127, 0, 0, 1], 0)), 3, SILENCE_LIMIT).unwrap();

        assert_eq!(listeners.len(), 3);
        assert_ne!(address.port(), 0);
        for listener in &listeners {
            assert_eq!(listener.local_addr().unwrap(), address);
        }
        assert_eq!(bind(address, 1, SILENCE_LIMIT).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
