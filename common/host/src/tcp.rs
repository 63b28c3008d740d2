//! Reads the kernel's tables of TCP sockets.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The tables for IPv4 and IPv6.
pub const TCP_TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];
/// The state of a socket that waits for connections. A table lists such sockets first.
pub const TCP_LISTEN: u8 = 0x0A;
/// The state of an open connection.
pub const TCP_ESTABLISHED: u8 = 0x01;
/// The state of a closed connection, whose user and inode are unknown.
pub const TCP_TIME_WAIT: u8 = 0x06;

/// A socket in a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpSocket {
    /// The address on this machine.
    pub local: SocketAddr,
    /// The address of its other end.
    pub remote: SocketAddr,
    /// The state, such as [`TCP_LISTEN`].
    pub state: u8,
    /// The ID of the user to whom it belongs.
    pub user: u32,
    /// The inode, as in the links in `/proc/<pid>/fd`.
    pub inode: u64,
}

/// The sockets in one of the [`TCP_TABLES`]; none if this machine lacks its version of IP.
///
/// # Errors
/// If the table cannot be opened.
pub fn tcp_sockets(table: &str) -> io::Result<impl Iterator<Item = TcpSocket> + use<>> {
    let file = match File::open(table) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        file => Some(file?),
    };

    let lines = file.into_iter().flat_map(|file| BufReader::new(file).lines());
    Ok(lines.map_while(Result::ok).filter_map(|line| parse(&line)))
}

/// Parses `  1: 0100007F:9C40 0100007F:10FA 01 00000000:00000000 00:00000000 00000000  1000  0 4711 …`; `None` for the
/// headline.
fn parse(line: &str) -> Option<TcpSocket> {
    let mut fields = line.split_ascii_whitespace();
    let socket_address = |field: &str| {
        let (address, port) = field.rsplit_once(':')?;
        Some(SocketAddr::new(parse_address(address)?, u16::from_str_radix(port, 16).ok()?))
    };

    Some(TcpSocket {
        local: socket_address(fields.nth(1)?)?,
        remote: socket_address(fields.next()?)?,
        state: u8::from_str_radix(fields.next()?, 16).ok()?,
        // The queues, the timer and the retransmits precede the user, and the timeout precedes the inode.
        user: fields.nth(3)?.parse().ok()?,
        inode: fields.nth(1)?.parse().ok()?,
    })
}

/// Parses an address that is written as words of four bytes, each in the machine's byte order.
fn parse_address(text: &str) -> Option<IpAddr> {
    let word = |at: usize| {
        let word = u32::from_str_radix(text.get(at..at + 8)?, 16).ok()?;
        Some(word.to_ne_bytes())
    };

    if text.len() == 8 {
        return Some(Ipv4Addr::from(word(0)?).into());
    }

    let words = [word(0)?, word(8)?, word(16)?, word(24)?];
    let bytes: [u8; 16] = words.concat().try_into().ok()?;
    Some(Ipv6Addr::from(bytes).into())
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn connections_and_listeners_are_in_the_tables() {
        for address in ["127.0.0.1:0", "[::1]:0"] {
            let listener = TcpListener::bind(address).unwrap();
            let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();

            let state = |local: SocketAddr| {
                TCP_TABLES
                    .iter()
                    .flat_map(|table| tcp_sockets(table).unwrap())
                    .find(|socket| socket.local == local)
                    .map(|socket| socket.state)
            };

            assert_eq!(state(listener.local_addr().unwrap()), Some(TCP_LISTEN));
            assert_eq!(state(stream.local_addr().unwrap()), Some(1));
        }
    }

    #[test]
    fn a_line_has_the_user_and_the_inode() {
        let line = "   1: 0100007F:9C40 0100007F:10FA 06 00000000:00000000 00:00000000 00000000  1000        0 4711 1";

        let expected = TcpSocket {
            remote: "127.0.0.1:4346".parse().unwrap(),
            local: "127.0.0.1:40000".parse().unwrap(),
            state: TCP_TIME_WAIT,
            user: 1000,
            inode: 4711,
        };
        assert_eq!(parse(line), Some(expected));
        assert_eq!(parse("  sl  local_address rem_address   st"), None);
    }
}
