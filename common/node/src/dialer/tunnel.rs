//! The protocol of tunnels. Each connection has its own TLS session, so a lost packet delays no other.
//!
//! ```text
//! mutual TLS     client: length, request as JSON     tunnel: 1, or 0 for a refusal     the connection's bytes
//! ```

use std::io;
use std::net::SocketAddr;

use common::id::{InstanceId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{Destination, Stream};
use crate::tls::{ExpectedPeer, Tls, peer_identity};

/// The first message on a connection to a tunnel.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TunnelRequest {
    /// Continues to an instance of the node.
    Connect(Destination),
    /// Wakes an instance of the node.
    Wake(InstanceId),
}

impl TunnelRequest {
    pub(super) async fn send(
        self,
        tls: &Tls,
        node: NodeId,
        address: SocketAddr,
    ) -> io::Result<Stream> {
        self.send_on(tls, node, TcpStream::connect(address).await?)
            .await
    }

    pub(super) async fn send_on(
        self,
        tls: &Tls,
        node: NodeId,
        socket: TcpStream,
    ) -> io::Result<Stream> {
        let address = socket.peer_addr()?;
        socket.set_nodelay(true)?;
        let connector = TlsConnector::from(tls.client_config(ExpectedPeer::Tunnel(node)));
        let mut stream = connector.connect(address.ip().into(), socket).await?;
        let body = serde_json::to_vec(&self)?;
        let length = u16::try_from(body.len()).map_err(io::Error::other)?;
        stream
            .write_all(&[&length.to_be_bytes(), &body[..]].concat())
            .await?;
        stream.flush().await?;
        match stream.read_u8().await? {
            0 => Err(io::ErrorKind::ConnectionRefused.into()),
            _ => Ok(Stream::Right(Box::new(stream.into()))),
        }
    }

    /// Completes the handshake, and reads the request. The caller checks that the node is still a member.
    ///
    /// # Errors
    /// If the client has no certificate of this cluster.
    pub async fn receive(tls: &Tls, socket: TcpStream) -> io::Result<(Self, NodeId, Stream)> {
        socket.set_nodelay(true)?;
        let mut stream = TlsAcceptor::from(tls.server_config())
            .accept(socket)
            .await?;
        let client = peer_identity(stream.get_ref().1).ok_or(io::ErrorKind::PermissionDenied)?;
        let mut body = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut body).await?;
        Ok((
            serde_json::from_slice(&body)?,
            client.node,
            Stream::Right(Box::new(stream.into())),
        ))
    }
}

/// Tells the client the outcome of its request, and returns it.
///
/// # Errors
/// That of the outcome, or of the connection.
pub async fn respond<T>(client: &mut Stream, outcome: io::Result<T>) -> io::Result<T> {
    client.write_u8(outcome.is_ok().into()).await?;
    client.flush().await?;
    outcome
}
