//! Visitors on a distant, slow or broken line.

use std::net::SocketAddr;
use std::time::Duration;

use socket2::{SockFilter, SockRef};
use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpSocket, TcpStream};

use super::wire::Wire;
use super::with_timeout;

/// The packet size of the internet. With the loopback's own, the router's socket would take megabytes at once.
const SEGMENT_BYTES: u32 = 1_400;
const RECEIVE_BUFFER_BYTES: u32 = 32 * 1024;
/// The instruction of a packet filter that returns a constant: the number of bytes to keep.
const FILTER_RETURN: u16 = 6;
/// A slow visitor reads this much at a time, and then waits.
const SLOW_READ_BYTES: usize = 16 * 1024;
const SLOW_READ_INTERVAL: Duration = Duration::from_millis(2);

/// Connects like a distant visitor, who receives little until it reads.
pub(crate) async fn connect(address: SocketAddr) -> Wire {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES).unwrap();
    SockRef::from(&socket).set_tcp_mss(SEGMENT_BYTES).unwrap();
    Wire::new(socket.connect(address).await.unwrap())
}

/// Makes a visitor's socket ignore all packets, like a machine without power.
pub(crate) fn cut_power(stream: &TcpStream) {
    SockRef::from(stream).attach_filter(&[SockFilter::new(FILTER_RETURN, 0, 0, 0)]).unwrap();
}

/// Reads `length` bytes at a limited speed; fewer if the connection ends first.
pub(crate) async fn read_slowly(wire: &mut Wire, length: usize) -> Vec<u8> {
    let mut received = wire.take_buffered();
    let mut pace = host::ticker(SLOW_READ_INTERVAL);
    let mut part = vec![0; SLOW_READ_BYTES];
    while received.len() < length {
        pace.tick().await;
        let wanted = SLOW_READ_BYTES.min(length - received.len());
        let Ok(count @ 1..) = with_timeout("the next bytes", wire.stream.read(&mut part[..wanted])).await else {
            break;
        };
        received.extend_from_slice(&part[..count]);
    }
    received
}

/// Bytes in which no block of a buffer equals its neighbors, so that a swapped or repeated block shows.
pub(crate) fn content(length: usize) -> Vec<u8> {
    let cycle: Vec<u8> = (0..251).collect();
    let mut bytes = cycle.repeat(length.div_ceil(cycle.len()));
    bytes.truncate(length);
    bytes
}
