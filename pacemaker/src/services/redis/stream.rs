//! A blocking connection to a Redis server. The protocol cannot negotiate TLS: each port has it, or does not.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use pacemaker_core::records::services::Offer;
use parking_lot::Mutex;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;

use crate::services::tls::{TlsPolicy, required_tls_error};
use crate::services::{CONNECT_LIMIT, TIMEOUT};

/// A command that has no secret, and that gets a reply without a login.
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

/// Clones share the connection, so that one thread can buffer both directions.
#[derive(Clone)]
pub(super) struct RedisStream {
    socket: Arc<TcpStream>,
    session: Option<Arc<Mutex<ClientConnection>>>,
}

impl RedisStream {
    pub(super) fn open(offer: &Offer, policy: TlsPolicy) -> io::Result<Self> {
        let uses_tls = match policy {
            TlsPolicy::Off => false,
            TlsPolicy::Preferred => !answers_in_plain_text(offer)?,
            TlsPolicy::Required => true,
        };

        let socket = Arc::new(open_socket(offer)?);
        if !uses_tls {
            return Ok(Self { socket, session: None });
        }

        match handshake(offer, &socket).map_err(|error| explain_timeout(offer, error)) {
            Ok(session) => Ok(Self { socket, session: Some(Arc::new(Mutex::new(session))) }),
            Err(error) if policy == TlsPolicy::Required => Err(required_tls_error(&error)),
            Err(error) => Err(error),
        }
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.session.is_some()
    }

    pub(super) fn set_read_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket.set_read_timeout(Some(timeout))
    }
}

impl Read for RedisStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut socket = &*self.socket;
        let Some(session) = &self.session else { return socket.read(buffer) };
        let mut session = session.lock();
        rustls::Stream::new(&mut *session, &mut socket).read(buffer)
    }
}

impl Write for RedisStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut socket = &*self.socket;
        let Some(session) = &self.session else { return socket.write(bytes) };
        let mut session = session.lock();
        rustls::Stream::new(&mut *session, &mut socket).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut socket = &*self.socket;
        let Some(session) = &self.session else { return socket.flush() };
        let mut session = session.lock();
        rustls::Stream::new(&mut *session, &mut socket).flush()
    }
}

/// Replaces the operating system's error for a read that has timed out.
pub(super) fn explain_timeout(offer: &Offer, error: io::Error) -> io::Error {
    if error.kind() != io::ErrorKind::WouldBlock {
        return error;
    }
    io::Error::other(format!("{}:{} does not answer", offer.hostname, offer.port))
}

/// Plain text is tried first, because Redis without TLS takes a handshake for an unfinished command, and stays silent.
fn answers_in_plain_text(offer: &Offer) -> io::Result<bool> {
    let mut socket = open_socket(offer)?;
    socket.write_all(PING)?;

    // A port with TLS sends an alert, closes the connection, or stays silent.
    let mut reply = [0];
    Ok(socket.read_exact(&mut reply).is_ok() && matches!(reply, [b'+' | b'-']))
}

fn handshake(offer: &Offer, mut socket: &TcpStream) -> io::Result<ClientConnection> {
    let name = ServerName::try_from(offer.hostname.clone()).map_err(io::Error::other)?;
    let config = node::tls::unverified_client().map_err(io::Error::other)?;
    let mut session = ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?;
    while session.is_handshaking() {
        session.complete_io(&mut socket)?;
    }
    Ok(session)
}

fn open_socket(offer: &Offer) -> io::Result<TcpStream> {
    let socket = connect((offer.hostname.as_str(), offer.port).to_socket_addrs()?)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(CONNECT_LIMIT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    Ok(socket)
}

/// Tries each address of a server, because it may listen on only one of them.
fn connect(addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    let mut result = Err(io::Error::other("its hostname has no address"));
    for address in addresses {
        result = TcpStream::connect_timeout(&address, CONNECT_LIMIT);
        if result.is_ok() {
            break;
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn server_is_found_at_its_second_address() {
        let listen = || TcpListener::bind("127.0.0.1:0").unwrap();
        let closed = listen();
        let open = listen();
        let addresses = [&closed, &open].map(|listener| listener.local_addr().unwrap());
        drop(closed);

        let connected = connect(addresses.into_iter()).unwrap();

        assert_eq!(connected.peer_addr().unwrap(), addresses[1]);
    }
}
