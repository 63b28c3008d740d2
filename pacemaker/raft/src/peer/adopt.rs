//! Taking over the connection of an upgraded request.

use std::io;
use std::os::fd::AsFd as _;

use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::upgrade::{Parts, downcast};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

/// A connection, with or without TLS.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// Moves a connection from the runtime that accepted it to the caller's runtime. Otherwise, each frame would wake a
/// thread of the first runtime, only to wake a thread of the second.
///
/// # Errors
/// When the peer sent data before it was answered.
pub fn adopt(stream: Upgraded) -> io::Result<Box<dyn Connection>> {
    let stream = match downcast::<TokioIo<TcpStream>>(stream) {
        Ok(parts) => {
            let mut stream = into_io(parts)?;
            register(&mut stream);
            return Ok(Box::new(stream));
        }
        Err(stream) => stream,
    };

    match downcast::<TokioIo<TlsStream<TcpStream>>>(stream) {
        Ok(parts) => {
            let mut stream = into_io(parts)?;
            register(stream.get_mut().0);
            Ok(Box::new(stream))
        }
        Err(_) => Err(io::Error::other("the connection is neither TCP nor TLS")),
    }
}

fn into_io<T>(parts: Parts<TokioIo<T>>) -> io::Result<T> {
    if parts.read_buf.is_empty() {
        Ok(parts.io.into_inner())
    } else {
        let reason = "the peer sent data before it was answered";
        Err(io::Error::new(io::ErrorKind::InvalidData, reason))
    }
}

/// Registers a socket with the caller's runtime. If the system has no file descriptors left, the socket stays where it
/// is, which works too, but slower.
fn register(socket: &mut TcpStream) {
    match socket.as_fd().try_clone_to_owned().and_then(|duplicate| TcpStream::from_std(duplicate.into())) {
        Ok(duplicate) => *socket = duplicate,
        Err(error) => {
            tracing::warn!(%error, "could not move a pacemaker's connection to another thread");
        }
    }
}
