//! A TLS connection to a tunnel, which carries the connections of applications one after another.
//!
//! Servers such as Gunicorn close each connection after one response, and a handshake costs more than such a request.
//! So the bytes travel in frames, each with its length, and an empty frame ends one direction. When both directions
//! have ended, the link is free for the next request. Any failure closes the link itself.

pub(super) mod idle;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncBufRead as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

use self::idle::ReturnAddress;

const HEADER_BYTES: usize = size_of::<u16>();
/// With its header, a frame fits into one record of TLS.
pub(super) const FRAME_MAX_BYTES: usize = (16 << 10) - HEADER_BYTES;

/// One connection through a tunnel.
#[derive(Debug)]
pub struct Link {
    /// Always present, until `drop` takes it.
    wire: Option<Wire>,
    /// The pool to which the dialer's end returns.
    return_address: Option<ReturnAddress>,
}

/// The TLS connection of a link, with the state of the connection that it carries.
#[derive(Debug)]
struct Wire {
    tls: Box<TlsStream<TcpStream>>,
    /// None while the bytes pass as they are: for requests, and with an older peer.
    frames: Option<Frames>,
}

#[derive(Debug, Default)]
struct Frames {
    /// The part of the next header that has arrived.
    header: Vec<u8>,
    /// The unread bytes of the current frame.
    unread: usize,
    unsent: Vec<u8>,
    has_received_end: bool,
    has_sent_end: bool,
}

impl Link {
    pub(super) fn new(tls: Box<TlsStream<TcpStream>>) -> Self {
        Self { wire: Some(Wire { tls, frames: None }), return_address: None }
    }

    /// Sends and expects frames from now on.
    pub(super) fn begin_frames(&mut self, return_address: Option<ReturnAddress>) {
        self.wire().frames = Some(Frames::default());
        self.return_address = return_address;
    }

    /// Prepares for the next request. Returns false unless both directions of the last connection have ended.
    pub fn end_frames(&mut self) -> bool {
        self.wire().frames.take().is_some_and(|frames| frames.has_received_end && frames.has_sent_end)
    }

    /// Adds a frame, which must not be empty, to the next flush or shutdown. Returns false if the link takes no frames.
    pub(super) fn queue(&mut self, bytes: &[u8]) -> bool {
        match &mut self.wire().frames {
            Some(frames) if !frames.has_sent_end => frames.push(bytes),
            _ => return false,
        }
        true
    }

    /// The socket below the encryption.
    pub fn socket(&mut self) -> &TcpStream {
        self.wire().tls.get_ref().0
    }

    /// Keeps the link from being used again, so that the peer notices a failure.
    pub fn abandon(&mut self) {
        self.return_address = None;
    }

    fn wire(&mut self) -> &mut Wire {
        self.wire.as_mut().expect("only `drop` takes the wire")
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let (Some(wire), Some(address)) = (self.wire.take(), self.return_address.take()) {
            address.recycle(Self { wire: Some(wire), return_address: None });
        }
    }
}

impl Frames {
    fn push(&mut self, bytes: &[u8]) {
        let length = u16::try_from(bytes.len()).expect("frames are shorter");
        self.unsent.extend_from_slice(&length.to_be_bytes());
        self.unsent.extend_from_slice(bytes);
    }

    fn poll_send(&mut self, tls: &mut TlsStream<TcpStream>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut *tls).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.unsent.drain(..written)),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Link {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Wire { tls, frames } = self.get_mut().wire();
        let mut tls = Pin::new(&mut **tls);
        let Some(frames) = frames else {
            return tls.poll_read(context, buffer);
        };

        while !frames.has_received_end {
            let available = ready!(tls.as_mut().poll_fill_buf(context))?;
            let Some(first) = available.first() else {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            };
            if frames.unread > 0 {
                let length = available.len().min(frames.unread).min(buffer.remaining());
                buffer.put_slice(&available[..length]);
                frames.unread -= length;
                tls.consume(length);
                break;
            }

            frames.header.push(*first);
            tls.as_mut().consume(1);
            if let [high, low] = frames.header[..] {
                frames.header.clear();
                frames.unread = u16::from_be_bytes([high, low]).into();
                frames.has_received_end = frames.unread == 0;
            }
        }

        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Link {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Wire { tls, frames } = self.get_mut().wire();
        let Some(frames) = frames else {
            return Pin::new(tls).poll_write(context, bytes);
        };
        if frames.has_sent_end {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }

        ready!(frames.poll_send(tls, context))?;
        let length = bytes.len().min(FRAME_MAX_BYTES);
        if length > 0 {
            frames.push(&bytes[..length]);
        }

        // As with TLS itself, a flush sends what does not fit into the socket now.
        match frames.poll_send(tls, context) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Ready(Ok(())) | Poll::Pending => Poll::Ready(Ok(length)),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Wire { tls, frames } = self.get_mut().wire();
        if let Some(frames) = frames {
            ready!(frames.poll_send(tls, context))?;
        }
        Pin::new(tls).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Wire { tls, frames } = self.wire();
        let Some(frames) = frames else {
            return Pin::new(tls).poll_shutdown(context);
        };

        if !std::mem::replace(&mut frames.has_sent_end, true) {
            frames.push(&[]);
        }
        self.poll_flush(context)
    }
}
