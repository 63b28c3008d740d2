//! The copy loop of relays. It is in this crate because every byte passes through it, and the heart is optimized for
//! size.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::AsyncWrite as _;
use tokio_util::io::poll_read_buf;

use super::Stream;
use super::link::FRAME_MAX_BYTES;

/// One direction of a connection.
#[derive(Default)]
struct Direction {
    buffer: Vec<u8>,
    /// The number of bytes of the buffer that have been written.
    written: usize,
    /// The outcome of reading, once reading has ended. It takes effect after the buffer is written.
    end: Option<io::Result<()>>,
    is_done: bool,
}

/// Copies in both directions until both have ended.
///
/// # Errors
/// If the server's bytes cannot be read or delivered. A failure of the other direction only ends that direction.
pub async fn copy(client: &mut Stream, server: &mut Stream) -> io::Result<()> {
    let mut sending = Direction::default();
    let mut receiving = Direction::default();
    let mut sends_first = false;

    poll_fn(|context| {
        // The directions take turns, because the first can use up the task's budget.
        sends_first = !sends_first;
        for is_sending in [sends_first, !sends_first] {
            if is_sending {
                sending.advance_leniently(context, client, server);
            } else if let Poll::Ready(Err(error)) = receiving.poll(context, server, client) {
                return Poll::Ready(Err(error));
            }
        }
        if sending.is_done && receiving.is_done { Poll::Ready(Ok(())) } else { Poll::Pending }
    })
    .await
}

impl Direction {
    /// Treats a failure as the end. A server may close without reading everything, and its response must still arrive.
    fn advance_leniently(&mut self, context: &mut Context<'_>, from: &mut Stream, to: &mut Stream) {
        if let Poll::Ready(Err(_)) = self.poll(context, from, to) {
            *self = Self::default();
            self.end = Some(Ok(()));
            self.is_done = self.poll(context, from, to).is_ready();
        }
    }

    /// Copies until the end, and passes the end on.
    fn poll(&mut self, context: &mut Context<'_>, from: &mut Stream, to: &mut Stream) -> Poll<io::Result<()>> {
        while !self.is_done {
            let is_waiting = self.poll_fill(context, from).is_pending();
            ready!(self.poll_drain(context, to))?;
            if matches!(self.end, Some(Ok(()))) {
                ready!(Pin::new(&mut *to).poll_shutdown(context))?;
                self.is_done = true;
            } else if is_waiting || self.end.is_some() {
                ready!(Pin::new(&mut *to).poll_flush(context))?;
                return self.end.take().map_or(Poll::Pending, Poll::Ready);
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Reads until the buffer is full or the stream has ended.
    fn poll_fill(&mut self, context: &mut Context<'_>, from: &mut Stream) -> Poll<()> {
        while self.end.is_none() && self.buffer.len() < FRAME_MAX_BYTES {
            self.buffer.reserve_exact(FRAME_MAX_BYTES - self.buffer.len());
            let read = poll_read_buf(Pin::new(&mut *from), context, &mut self.buffer);
            match ready!(read) {
                Ok(1..) => {}
                ended => self.end = Some(ended.map(drop)),
            }
        }
        Poll::Ready(())
    }

    /// Writes the buffer. On a link, the last bytes and the end share one packet.
    fn poll_drain(&mut self, context: &mut Context<'_>, to: &mut Stream) -> Poll<io::Result<()>> {
        while self.written < self.buffer.len() {
            let rest = &self.buffer[self.written..];
            if self.end.is_some()
                && let Stream::Right(link) = &mut *to
                && link.queue(rest)
            {
                break;
            }
            match ready!(Pin::new(&mut *to).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.written += written,
            }
        }

        self.buffer.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common::id::NodeId;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::{FRAME_MAX_BYTES, Stream, copy};
    use crate::dialer::tunnel;

    async fn sockets() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let client = TcpStream::connect(address).await.unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    /// Both ends of a link. Older nodes have no frames.
    async fn link(has_frames: bool) -> (Stream, Stream) {
        let tls = crate::tls::tests::heart(1);
        let (near, far) = sockets().await;
        let opening = Box::pin(tunnel::open(&tls, NodeId(1), near));
        let accepting = Box::pin(tunnel::accept(&tls, far));
        let (mut near, (_, mut far)) = tokio::try_join!(opening, accepting).unwrap();

        if has_frames {
            near.begin_frames(None);
            far.begin_frames(None);
        }
        (Stream::Right(Box::new(near)), Stream::Right(Box::new(far)))
    }

    #[tokio::test]
    async fn all_bytes_and_both_ends_arrive_with_and_without_frames() {
        for has_frames in [true, false] {
            for length in [0, 1, FRAME_MAX_BYTES, FRAME_MAX_BYTES + 1, 8 << 20] {
                let (mut client, mut from_client) = link(has_frames).await;
                let (to_server, mut server) = sockets().await;
                let mut to_server = Stream::Left(to_server);
                let payload: Vec<u8> = (0..251_u8).cycle().take(length).collect();
                let mut request = Vec::new();
                let mut response = Vec::new();

                let asking = async {
                    client.write_all(&payload).await?;
                    client.shutdown().await?;
                    client.read_to_end(&mut response).await
                };
                let echoing = async {
                    server.read_to_end(&mut request).await?;
                    server.write_all(&request).await?;
                    server.shutdown().await
                };
                tokio::try_join!(asking, echoing, copy(&mut from_client, &mut to_server)).unwrap();

                assert!(response == payload, "{length} bytes, frames: {has_frames}");
                if let Stream::Right(link) = &mut from_client {
                    assert_eq!(link.end_frames(), has_frames);
                }
            }
        }
    }

    #[tokio::test]
    async fn a_response_arrives_before_the_reset_that_follows_it() {
        let (mut client, mut from_client) = link(true).await;
        let (to_server, mut server) = sockets().await;
        server.write_u8(7).await.unwrap();
        rustix::net::sockopt::set_socket_linger(&server, Some(Duration::ZERO)).unwrap();
        drop(server);

        let copied = copy(&mut from_client, &mut Stream::Left(to_server)).await;

        assert!(copied.is_err());
        assert_eq!(client.read_u8().await.unwrap(), 7);
    }

    #[tokio::test]
    async fn a_broken_link_ends_the_connection_to_the_server() {
        let (client, mut from_client) = link(true).await;
        let (to_server, mut server) = sockets().await;
        tokio::spawn(async move { copy(&mut from_client, &mut Stream::Left(to_server)).await });

        drop(client);

        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
    }
}
