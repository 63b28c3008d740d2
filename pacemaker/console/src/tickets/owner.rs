//! Finds the local user to whom a connection belongs.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use host::{TCP_TABLES, TCP_TIME_WAIT, TcpSocket, tcp_sockets};

/// The ID of the user whose program connects from this local address. None if the system does not tell, or if several
/// users have connections from it, to different destinations.
pub(super) fn of(address: SocketAddr) -> Option<u32> {
    let tables = TCP_TABLES.iter().filter_map(|table| tcp_sockets(table).ok());
    sole_owner(tables.flatten(), address)
}

fn sole_owner(sockets: impl Iterator<Item = TcpSocket>, address: SocketAddr) -> Option<u32> {
    // The table for IPv6 lists IPv4 addresses as IPv4-mapped.
    let canonical = |address: SocketAddr| (address.ip().to_canonical(), address.port());
    let owners: BTreeSet<u32> = sockets
        .filter(|socket| canonical(socket.local) == canonical(address) && socket.state != TCP_TIME_WAIT)
        .map(|socket| socket.user)
        .collect();

    if owners.len() == 1 { owners.first().copied() } else { None }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connection_owner_is_read_from_the_kernel() {
        const CONNECTED: u8 = 1;
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let sockets = [
            (40_000, CONNECTED, 1000),
            (40_000, TCP_TIME_WAIT, 0),
            (40_002, CONNECTED, 1000),
            (40_002, CONNECTED, 1001),
        ];
        let owner = |port| {
            let sockets = sockets.iter().map(|(port, state, user)| TcpSocket {
                remote: at(1),
                local: at(*port),
                state: *state,
                user: *user,
                inode: 1,
            });
            sole_owner(sockets, at(port))
        };

        assert_eq!(owner(40_000), Some(1000));
        assert_eq!(owner(40_001), None);
        assert_eq!(owner(40_002), None, "of two");
    }

    #[test]
    fn connection_from_this_process_belongs_to_its_user() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let process = std::fs::metadata("/proc/self").unwrap();

        let owner = of(stream.local_addr().unwrap());

        assert_eq!(owner, Some(std::os::unix::fs::MetadataExt::uid(&process)));
    }
}
