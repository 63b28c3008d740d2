//! Lists sockets in LISTEN by netlink (`sock_diag`).
//!
//! `/proc/net/tcp` walks the table of all connections, which has a quarter of a million buckets on a machine with 24
//! GB: 4.6 ms per check, for IPv4 and IPv6 each. Netlink walks only the sockets in LISTEN, which takes about 20 µs.
//! The kernel answers immediately, so this does not block.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;

use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with};

use super::socket::Socket;

/// `SOCK_DIAG_BY_FAMILY` of `linux/sock_diag.h`.
const BY_FAMILY: u16 = 20;
/// `NLM_F_REQUEST | NLM_F_DUMP` of `linux/netlink.h`.
const REQUEST_DUMP: u16 = 0x301;
/// `NLMSG_ERROR`.
const MESSAGE_ERROR: u16 = 2;
/// `NLMSG_DONE`.
const MESSAGE_DONE: u16 = 3;
/// `IPPROTO_TCP`.
const PROTOCOL_TCP: u8 = 6;
/// The bit for the state `TCP_LISTEN`, which has the number 10.
const LISTEN_ONLY: u32 = 1 << 10;
/// `struct nlmsghdr`.
const HEADER_BYTES: usize = 16;
/// `struct nlmsghdr` with `struct inet_diag_req_v2`.
const REQUEST_BYTES: usize = HEADER_BYTES + 56;
/// The offset of `id.idiag_src` in `struct inet_diag_msg`.
const ADDRESS_AT: usize = 8;
/// The offset of `id.idiag_sport` in `struct inet_diag_msg`.
const PORT_AT: usize = 4;
/// The offsets of `idiag_rqueue` and `idiag_wqueue`: for a socket in LISTEN, the waiting connections and their limit.
const QUEUE_OFFSET: usize = 56;
const BACKLOG_OFFSET: usize = 60;
/// The port in a request for the sockets of all ports.
const ANY_PORT: u16 = 0;
/// The offset of `idiag_inode` in `struct inet_diag_msg`.
const INODE_OFFSET: usize = 68;
/// The length of `struct inet_diag_msg`; attributes follow it.
const MESSAGE_BYTES: usize = 72;
/// `struct nlattr`.
const ATTRIBUTE_HEADER_BYTES: usize = 4;
/// `INET_DIAG_SKV6ONLY` of `linux/inet_diag.h`: a byte that the kernel adds for every IPv6 socket.
const V6_ONLY: u16 = 11;
/// The most that the kernel returns at once.
const ANSWER_BYTES: usize = 32 * 1024;
/// The most responses to one request; a port has only a few sockets.
const ANSWERS_MAX: usize = 1_024;

/// Reads one `struct inet_diag_msg`.
type Reader<T> = fn(&[u8]) -> Option<T>;

/// The sockets in LISTEN on `port`, for IPv4 and IPv6.
pub(super) fn listening_sockets(port: u16) -> io::Result<Vec<Socket>> {
    list(port, read_socket)
}

/// The ports that drop new connections, because too many are waiting to be accepted.
pub(crate) fn ports_with_full_queues() -> io::Result<Vec<u16>> {
    list(ANY_PORT, |payload| {
        let is_full = u32_at(payload, QUEUE_OFFSET)? > u32_at(payload, BACKLOG_OFFSET)?;
        is_full.then_some(port_of(payload)?)
    })
}

/// All ports on which a process listens.
pub(crate) fn listening_ports() -> io::Result<Vec<u16>> {
    list(ANY_PORT, port_of)
}

fn port_of(payload: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(*payload.get(PORT_AT..)?.first_chunk()?))
}

/// The result of `read` for the kernel's description of each socket.
fn list<T>(port: u16, read: Reader<T>) -> io::Result<Vec<T>> {
    let socket =
        socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, Some(netlink::SOCK_DIAG))?;

    let mut results = Vec::new();
    for family in [AddressFamily::INET, AddressFamily::INET6] {
        send(&socket, &request(family, port), SendFlags::empty())?;
        receive(&socket, read, &mut results)?;
    }
    Ok(results)
}

fn receive<T>(socket: &OwnedFd, read: Reader<T>, results: &mut Vec<T>) -> io::Result<()> {
    let mut buffer = vec![0; ANSWER_BYTES];
    for _ in 0..ANSWERS_MAX {
        let (count, _) = recv(socket, buffer.as_mut_slice(), RecvFlags::empty())?;
        if read_answer(&buffer[..count], read, results)? {
            return Ok(());
        }
    }
    Err(io::Error::other("the kernel's list of sockets has no end"))
}

/// `struct nlmsghdr` and `struct inet_diag_req_v2`, in the machine's byte order except for the port.
fn request(family: AddressFamily, port: u16) -> [u8; REQUEST_BYTES] {
    let mut bytes = [0; REQUEST_BYTES];
    let length = u32::try_from(REQUEST_BYTES).expect("72 fits");
    bytes[0..4].copy_from_slice(&length.to_ne_bytes());
    bytes[4..6].copy_from_slice(&BY_FAMILY.to_ne_bytes());
    bytes[6..8].copy_from_slice(&REQUEST_DUMP.to_ne_bytes());
    // The families' numbers are 2 and 10.
    bytes[HEADER_BYTES] = u8::try_from(family.as_raw()).expect("a family of IP fits");
    bytes[HEADER_BYTES + 1] = PROTOCOL_TCP;
    bytes[HEADER_BYTES + 4..HEADER_BYTES + 8].copy_from_slice(&LISTEN_ONLY.to_ne_bytes());
    bytes[HEADER_BYTES + 8..HEADER_BYTES + 10].copy_from_slice(&port.to_be_bytes());
    bytes
}

/// Reads the sockets in a response. Returns true if it was the last one.
fn read_answer<T>(mut bytes: &[u8], read: Reader<T>, results: &mut Vec<T>) -> io::Result<bool> {
    while let Some(header) = bytes.first_chunk::<HEADER_BYTES>() {
        let length = u32::from_ne_bytes([header[0], header[1], header[2], header[3]]);
        let kind = u16::from_ne_bytes([header[4], header[5]]);
        let length = usize::try_from(length).map_err(io::Error::other)?;
        let payload =
            bytes.get(HEADER_BYTES..length).ok_or_else(|| io::Error::other("the kernel's response is truncated"))?;

        match kind {
            MESSAGE_DONE => return Ok(true),
            MESSAGE_ERROR => return Err(refusal(payload)),
            _ => results.extend(read(payload)),
        }
        // Messages are aligned to four bytes.
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
    }
    Ok(false)
}

/// Parses `struct inet_diag_msg` and its attributes; none if the message is too short.
fn read_socket(payload: &[u8]) -> Option<Socket> {
    let address = payload.get(ADDRESS_AT..)?;
    let address = if u16::from(*payload.first()?) == AddressFamily::INET6.as_raw() {
        IpAddr::V6(Ipv6Addr::from(*address.first_chunk::<16>()?))
    } else {
        IpAddr::V4(Ipv4Addr::from(*address.first_chunk::<4>()?))
    };

    Some(Socket {
        inode: u32_at(payload, INODE_OFFSET)?.into(),
        address,
        // The kernel adds this attribute for every IPv6 socket.
        is_v6_only: address.is_unspecified() && is_v6_only(payload.get(MESSAGE_BYTES..)?),
    })
}

/// The value of the attribute; false if it is missing.
fn is_v6_only(mut attributes: &[u8]) -> bool {
    while let Some([low, high, kind_low, kind_high]) = attributes.first_chunk() {
        let length = usize::from(u16::from_ne_bytes([*low, *high]));
        let kind = u16::from_ne_bytes([*kind_low, *kind_high]);
        if kind == V6_ONLY {
            return attributes.get(ATTRIBUTE_HEADER_BYTES).is_some_and(|flag| *flag != 0);
        }
        // Skip at least the header, so that this loop ends.
        let next = length.max(ATTRIBUTE_HEADER_BYTES).next_multiple_of(4);
        attributes = attributes.get(next..).unwrap_or_default();
    }
    false
}

fn refusal(payload: &[u8]) -> io::Error {
    let errno = u32_at(payload, 0).map_or(0, u32::cast_signed);
    io::Error::from_raw_os_error(errno.saturating_neg())
}

fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    let bytes = bytes.get(offset..)?.first_chunk::<4>()?;
    Some(u32::from_ne_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    /// The inode of the test's own listener.
    fn inode(listener: &TcpListener) -> u64 {
        use std::os::fd::AsRawFd as _;
        let descriptor = listener.as_raw_fd();
        std::fs::metadata(format!("/proc/self/fd/{descriptor}")).unwrap().ino()
    }

    #[test]
    fn listeners_of_both_families_are_found_by_their_port() {
        for address in ["127.0.0.1", "0.0.0.0", "::1", "::"] {
            let address: IpAddr = address.parse().unwrap();
            let listener = TcpListener::bind((address, 0)).unwrap();
            let other = TcpListener::bind((address, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();

            let sockets = listening_sockets(port).unwrap();

            let expected = Socket { inode: inode(&listener), address, is_v6_only: false };
            assert!(sockets.contains(&expected), "{sockets:?}");
            let has_other = sockets.iter().any(|socket| socket.inode == inode(&other));
            assert!(!has_other, "{sockets:?}");
        }
    }

    #[test]
    fn ipv6_only_socket_is_recognized() {
        let socket = socket2::Socket::new(socket2::Domain::IPV6, socket2::Type::STREAM, None).unwrap();
        socket.set_only_v6(true).unwrap();
        let any = std::net::SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0));
        socket.bind(&any.into()).unwrap();
        socket.listen(1).unwrap();
        let listener = TcpListener::from(socket);

        let sockets = listening_sockets(listener.local_addr().unwrap().port()).unwrap();

        let own_socket = sockets.iter().find(|socket| socket.inode == inode(&listener));
        assert!(own_socket.unwrap().is_v6_only);
    }

    #[test]
    fn connections_are_not_listeners() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let _client = std::net::TcpStream::connect(address).unwrap();
        let _server = listener.accept().unwrap();

        let sockets = listening_sockets(address.port()).unwrap();

        let inodes: Vec<u64> = sockets.iter().map(|socket| socket.inode).collect();
        assert_eq!(inodes, [inode(&listener)]);
    }

    #[test]
    fn a_queue_is_full_when_the_kernel_drops_the_next_connection() {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
        let any = std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        socket.bind(&any.into()).unwrap();
        socket.listen(1).unwrap();
        let listener = TcpListener::from(socket);
        let address = listener.local_addr().unwrap();
        let is_full = || ports_with_full_queues().unwrap().contains(&address.port());

        let _first = std::net::TcpStream::connect(address).unwrap();
        assert!(!is_full());

        let _second = std::net::TcpStream::connect(address).unwrap();
        assert!(is_full());

        let _accepted = listener.accept().unwrap();
        assert!(!is_full());
    }

    #[test]
    fn truncated_response_is_an_error() {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0] = 200;
        assert!(read_answer(&bytes, read_socket, &mut Vec::new()).is_err());
        assert!(!read_answer(&[], read_socket, &mut Vec::new()).unwrap());
    }
}
