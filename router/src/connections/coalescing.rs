//! A socket that sends short pieces with one plain system call.
//!
//! hyper passes a head and a body as two pieces. Most messages are short, and copying them together costs less than a
//! vectored write.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Pieces are joined up to this total length; above it, the copy costs more than it saves.
const COALESCE_MAX_BYTES: usize = 2_048;

/// A socket that joins short pieces before sending them.
#[derive(Debug)]
pub(crate) struct CoalescingSocket<T>(pub(crate) T);

impl<T: AsyncRead + Unpin> AsyncRead for CoalescingSocket<T> {
    fn poll_read(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(ctx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for CoalescingSocket<T> {
    fn poll_write(mut self: Pin<&mut Self>, ctx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(ctx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        ctx: &mut Context<'_>,
        chunks: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let socket = Pin::new(&mut self.0);
        if let [chunk] = chunks {
            return socket.poll_write(ctx, chunk);
        }

        let length: usize = chunks.iter().map(|chunk| chunk.len()).sum();
        if length > COALESCE_MAX_BYTES {
            return socket.poll_write_vectored(ctx, chunks);
        }

        let mut combined = [0; COALESCE_MAX_BYTES];
        let mut end = 0;
        for chunk in chunks {
            combined[end..end + chunk.len()].copy_from_slice(chunk);
            end += chunk.len();
        }

        socket.poll_write(ctx, &combined[..end])
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(ctx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, ctx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(ctx)
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn pieces_arrive_whole_and_in_order() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut peer, _) = listener.accept().await.unwrap();
        let mut socket = CoalescingSocket(stream);
        let long = vec![b'x'; COALESCE_MAX_BYTES];

        for chunks in [&[&b"one"[..]][..], &[b"head", b"body"], &[b"", b"a", b"", b"b"], &[b"head", &long]] {
            let expected = chunks.concat();
            let slices: Vec<IoSlice<'_>> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
            let sent = socket.write_vectored(&slices).await.unwrap();
            assert_eq!(sent, expected.len());
            let mut received = vec![0; sent];
            peer.read_exact(&mut received).await.unwrap();
            assert_eq!(received, expected);
        }
    }
}
