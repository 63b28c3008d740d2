//! The server's end: accepts connections, completes their handshakes, and identifies the peers.
//!
//! Handshakes run concurrently and never delay the next connection. Each may take [`HANDSHAKE_TIMEOUT`]; if there are
//! more than [`HANDSHAKES_MAX`], the oldest is dropped. Real handshakes take milliseconds, so the oldest is most
//! likely a client that connected and sent nothing.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::tls::{PeerIdentity, Tls, peer_identity};

/// How long a handshake may take: nodes of the same cluster take milliseconds; a loaded machine, or a user's slow
/// connection, stays below this.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent handshakes. Each costs a third of a millisecond of CPU time and some 40 kB. So
/// 1,000 nodes can reconnect at once, and clients that send nothing cost at most 40 MB.
pub const HANDSHAKES_MAX: usize = 1_024;
/// The delay after the listener has failed: it has run out of file descriptors, and some will be closed over time.
const FAILURE_DELAY: Duration = Duration::from_millis(50);

/// The peer of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The peer's address.
    pub address: SocketAddr,
    /// The identity in the peer's certificate, if it presented one.
    pub identity: Option<PeerIdentity>,
}

/// A listener that returns connections after their handshake.
#[derive(Debug)]
pub struct TlsListener {
    listener: TcpListener,
    config: Arc<ServerConfig>,
    handshakes: JoinSet<Option<(TlsStream<TcpStream>, Peer)>>,
    /// The handshakes, oldest first. Some of them have finished.
    started: VecDeque<AbortHandle>,
}

impl TlsListener {
    /// Accepts connections with `tls`, always with its current certificate.
    pub fn new(listener: TcpListener, tls: &Tls) -> Self {
        Self { listener, config: tls.server_config(), handshakes: JoinSet::new(), started: VecDeque::new() }
    }

    /// The local address.
    ///
    /// # Errors
    /// If the operating system does not know the address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Waits for the next connection. Failed handshakes are logged and skipped. Canceling loses no connection.
    pub async fn accept(&mut self) -> (TlsStream<TcpStream>, Peer) {
        loop {
            tokio::select! {
                Some(joined) = self.handshakes.join_next() => match joined {
                    Ok(Some(accepted)) => return accepted,
                    Ok(None) => {}
                    Err(error) if error.is_cancelled() => {}
                    Err(error) => tracing::error!(%error, "a TLS handshake panicked"),
                },
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, address)) => self.begin(stream, address),
                    Err(error) => delay_after(&error).await,
                },
            }
        }
    }

    fn begin(&mut self, stream: TcpStream, address: SocketAddr) {
        if self.started.len() >= HANDSHAKES_MAX {
            self.started.retain(|handshake| !handshake.is_finished());
        }
        if self.started.len() >= HANDSHAKES_MAX
            && let Some(oldest) = self.started.pop_front()
        {
            oldest.abort();
        }

        let config = Arc::clone(&self.config);
        let handshake = self.handshakes.spawn(run_handshake(config, stream, address));
        self.started.push_back(handshake);
    }
}

async fn run_handshake(
    config: Arc<ServerConfig>,
    stream: TcpStream,
    address: SocketAddr,
) -> Option<(TlsStream<TcpStream>, Peer)> {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "could not turn off send delays (TCP_NODELAY) for a connection");
    }

    match timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(config).accept(stream)).await {
        Ok(Ok(stream)) => {
            let identity = peer_identity(stream.get_ref().1);
            Some((stream, Peer { address, identity }))
        }
        Ok(Err(error)) => {
            tracing::debug!(%address, %error, "a TLS handshake failed");
            None
        }
        Err(_) => {
            tracing::debug!(%address, "a TLS handshake took too long");
            None
        }
    }
}

/// A failed connection says nothing about the next one, but a lack of file descriptors lasts.
async fn delay_after(error: &io::Error) {
    let is_connection_error = matches!(
        error.kind(),
        io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset
    );
    if !is_connection_error {
        tracing::warn!(%error, "could not accept a connection");
        host::delay(FAILURE_DELAY).await;
    }
}
