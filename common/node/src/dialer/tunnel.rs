//! The protocol of tunnels. A [`Link`] carries only one connection at a time, so a lost packet delays no other
//! connection.
//!
//! ```text
//! mutual TLS     client: length, request as JSON     tunnel: one byte      the connection     the next request …
//! ```
//! A client sends nothing for the instance before the reply. So if a link has died, it can safely try another link.

use std::io;

use common::id::{InstanceId, NodeId};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::link::Link;
use super::link::idle::ReturnAddress;
use super::{Destination, Stream};
use crate::tls::{ExpectedPeer, Tls, peer_identity};

/// The reply to a request that has failed.
const REPLY_REFUSED: u8 = 0;
/// The reply after which bytes pass as they are, until the link closes. Older tunnels accept only with this reply.
const REPLY_ACCEPTED: u8 = 1;
/// The reply after which frames follow.
const REPLY_FRAMED: u8 = 2;

/// A client's request to a tunnel.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TunnelRequest {
    /// Continues to an instance of the node.
    Connect {
        /// The instance.
        #[serde(flatten)]
        to: Destination,
        /// True if the client understands frames. Older tunnels ignore this.
        #[serde(default)]
        has_frames: bool,
    },
    /// Wakes an instance of the node.
    Wake(InstanceId),
}

impl TunnelRequest {
    pub(super) const fn connect(to: Destination) -> Self {
        Self::Connect { to, has_frames: true }
    }

    /// Sends the request, and returns the connection that follows it; none for a refusal.
    pub(super) async fn send(self, mut link: Link, return_address: ReturnAddress) -> io::Result<Option<Stream>> {
        let body = serde_json::to_vec(&self)?;
        let length = u16::try_from(body.len()).map_err(io::Error::other)?;
        link.write_all(&[&length.to_be_bytes(), &body[..]].concat()).await?;
        link.flush().await?;

        match link.read_u8().await? {
            REPLY_REFUSED => return Ok(None),
            REPLY_FRAMED => link.begin_frames(Some(return_address)),
            _ => {}
        }
        Ok(Some(Stream::Right(Box::new(link))))
    }

    /// Reads the next request on a link.
    ///
    /// # Errors
    /// If the client has closed the link.
    pub async fn receive(link: &mut Link) -> io::Result<Self> {
        let mut body = vec![0; link.read_u16().await?.into()];
        link.read_exact(&mut body).await?;
        Ok(serde_json::from_slice(&body)?)
    }

    /// Tells the client the outcome of the request, and returns that outcome.
    ///
    /// # Errors
    /// If the outcome is an error, or the link fails.
    pub async fn respond<T>(self, link: &mut Link, outcome: io::Result<T>) -> io::Result<T> {
        let reply = match self {
            _ if outcome.is_err() => REPLY_REFUSED,
            Self::Connect { has_frames: true, .. } => REPLY_FRAMED,
            Self::Connect { .. } | Self::Wake(_) => REPLY_ACCEPTED,
        };

        link.write_u8(reply).await?;
        link.flush().await?;
        if reply == REPLY_FRAMED {
            link.begin_frames(None);
        }
        outcome
    }
}

/// Makes the handshake with the tunnel of a node.
pub(super) async fn open(tls: &Tls, node: NodeId, socket: TcpStream) -> io::Result<Link> {
    let address = socket.peer_addr()?;
    socket.set_nodelay(true)?;
    let connector = TlsConnector::from(tls.client_config(ExpectedPeer::Tunnel(node)));
    let stream = connector.connect(address.ip().into(), socket).await?;
    Ok(Link::new(Box::new(stream.into())))
}

/// Completes the handshake with a client. The caller checks that its node is still a member.
///
/// # Errors
/// If the client has no certificate of this cluster.
pub async fn accept(tls: &Tls, socket: TcpStream) -> io::Result<(NodeId, Link)> {
    socket.set_nodelay(true)?;
    let stream = TlsAcceptor::from(tls.server_config()).accept(socket).await?;
    let client = peer_identity(stream.get_ref().1).ok_or(io::ErrorKind::PermissionDenied)?;
    Ok((client.node, Link::new(Box::new(stream.into()))))
}
