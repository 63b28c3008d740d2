//! The handshake: both sides identify themselves before the first frame.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::api::ProblemCode;
use common::id::NodeId;
use common::protocol::ProtocolVersion;
use http::header::{AUTHORIZATION, CONNECTION, HOST, UPGRADE};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use hyper::body::Body;
use hyper_util::rt::TokioIo;
use node::tls::{ExpectedPeer, Tls};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::replica::Replica;

/// The name of the protocol in the `Upgrade` header.
pub const PROTOCOL: &str = "pm-peer/1";
/// How long sent data may stay unacknowledged before the connection is considered cut. TCP itself would wait for
/// minutes, and be slow to recover once the network has healed.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(3);

/// Any hostname will do: a node is recognized by the number in its certificate.
const ANY_NAME: &str = "paasmaker";

/// The headers of the handshake, in both directions.
pub mod headers {
    /// The sender's number.
    pub(crate) const MEMBER: &str = "pm-member";
    /// The number of the pacemaker that the sender wants to reach.
    pub(crate) const TARGET: &str = "pm-target";
    /// The sender's cluster, if known.
    pub(crate) const CLUSTER: &str = "pm-cluster";
    /// The incarnation of the sender's log.
    pub(crate) const INCARNATION: &str = "pm-incarnation";
    /// The sender's protocol version.
    pub const PROTOCOL_HEADER: &str = common::api::PROTOCOL_HEADER;
    /// The code of a refusal.
    pub const REFUSAL: &str = "pm-refusal";
}

/// The code for a member that was removed from the group.
pub const MEMBER_REMOVED: &str = "member_removed";
/// The code for a member whose program is too old for this one, or for the protocol version in force.
pub const PROTOCOL_TOO_OLD: &str = ProblemCode::ProtocolTooOld.as_str();

/// An open connection.
pub(super) type Stream = TokioIo<hyper::upgrade::Upgraded>;

/// How this pacemaker identifies itself to its peers.
#[derive(Clone)]
pub struct Credentials {
    /// This pacemaker's member number.
    pub member: u64,
    /// Created with its log. A new log has another incarnation.
    pub incarnation: String,
    /// The newest version that its program knows.
    pub protocol: ProtocolVersion,
    /// The cluster in its identity. If there is none, the cluster in the state is used.
    pub cluster: Option<String>,
    /// The certificate that it presents, and how it checks the certificates of peers. `None` in a cluster without
    /// certificates.
    pub tls: Option<Tls>,
    /// Sent if there is no TLS.
    pub node_token: String,
    /// The state, which has the protocol version in force, and the cluster's ID once there is one.
    pub replica: Arc<Replica>,
}

// Leaves out the token.
common::debug_fields!(Credentials, member);

impl Credentials {
    /// The cluster that this pacemaker belongs to, if known.
    pub fn cluster(&self) -> Option<String> {
        if let Some(id) = &self.cluster {
            return Some(id.clone());
        }
        self.replica.read(|state| state.cluster().map(|cluster| cluster.id.to_owned()))
    }

    /// Adds the headers that identify this pacemaker.
    pub fn add_headers(&self, headers: &mut HeaderMap) {
        headers.insert(headers::MEMBER, HeaderValue::from(self.member));
        headers.insert(headers::PROTOCOL_HEADER, HeaderValue::from(self.protocol.0));

        let identity = [(headers::CLUSTER, self.cluster()), (headers::INCARNATION, Some(self.incarnation.clone()))];
        for (name, value) in identity {
            if let Some(value) = value.and_then(|value| HeaderValue::try_from(value).ok()) {
                headers.insert(name, value);
            }
        }
    }
}

/// How a peer identifies itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// The peer's member number.
    pub member: u64,
    /// The number of the pacemaker that it wants to reach.
    pub target: Option<u64>,
    /// The ID of the peer's cluster, if known.
    pub cluster: Option<String>,
    /// The incarnation of its log.
    pub incarnation: String,
    /// The newest version that its program knows.
    pub protocol: ProtocolVersion,
}

impl Hello {
    /// Reads the headers of a peer; `None` if they do not identify the peer.
    pub fn read(headers: &HeaderMap) -> Option<Self> {
        let text = |name: &str| headers.get(name)?.to_str().ok().map(str::to_owned);
        Some(Self {
            member: text(headers::MEMBER)?.parse().ok()?,
            target: text(headers::TARGET).and_then(|target| target.parse().ok()),
            cluster: text(headers::CLUSTER),
            incarnation: text(headers::INCARNATION).unwrap_or_default(),
            protocol: ProtocolVersion::from_header(text(headers::PROTOCOL_HEADER).as_deref()),
        })
    }

    /// True if both sides know their cluster, and the clusters differ.
    pub fn is_foreign(&self, cluster: Option<&str>) -> bool {
        matches!((&self.cluster, cluster), (Some(theirs), Some(ours)) if theirs != ours)
    }
}

/// Why a connection could not be made.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    /// The address refuses connections: the process has ended, or has not started yet.
    #[error("nothing listens at the address")]
    NobodyListens,
    /// The network or the peer failed.
    #[error("the connection failed")]
    Io(#[source] io::Error),
    /// HTTP failed.
    #[error("the handshake failed")]
    Handshake(#[source] hyper::Error),
    /// The peer refused this pacemaker.
    #[error("the peer refused the connection with status {status}: {code}")]
    Refused {
        /// The HTTP status.
        status: StatusCode,
        /// The code of the refusal.
        code: String,
    },
    /// Another pacemaker answered, or the right one with another log.
    #[error("{0}")]
    WrongPeer(String),
    /// The peer would not understand what is in the log.
    #[error("its pm has protocol version {found}, but the cluster needs version {needed} or later")]
    OldProtocol {
        /// The peer's version.
        found: ProtocolVersion,
        /// The oldest version that it may have.
        needed: ProtocolVersion,
    },
}

/// True if a connection failed because one side takes the other's certificate for expired. The libraries in between
/// keep only the text of that error.
pub fn is_expiry(reason: &str) -> bool {
    let reason = reason.to_ascii_lowercase();
    reason.contains("certificate") && reason.contains("expired")
}

impl From<io::Error> for ConnectError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::NobodyListens,
            _ => Self::Io(error),
        }
    }
}

/// Connects to the member `target` at `address`. Both sides identify themselves.
pub(super) async fn connect(
    credentials: &Credentials,
    target: u64,
    address: &str,
) -> Result<(Stream, Hello), ConnectError> {
    let stream = TcpStream::connect(address).await?;
    prepare(&stream)?;
    let Some(tls) = &credentials.tls else {
        return upgrade(credentials, target, address, stream).await;
    };

    let connector = TlsConnector::from(tls.client_config(ExpectedPeer::Node(NodeId(target))));
    let name = ServerName::try_from(ANY_NAME).map_err(io::Error::other)?;
    let stream = connector.connect(name, stream).await?;
    upgrade(credentials, target, address, stream).await
}

/// Sets the socket options that both ends of a connection between peers need.
pub(crate) fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    socket2::SockRef::from(stream).set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX))
}

async fn upgrade(
    credentials: &Credentials,
    target: u64,
    address: &str,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<(Stream, Hello), ConnectError> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(ConnectError::Handshake)?;
    let driver = host::spawn(connection.with_upgrades());

    let request = build_upgrade_request(credentials, target, address)?;
    let response = match sender.send_request(request).await {
        Ok(response) => response,
        Err(error) => {
            driver.abort();
            return Err(ConnectError::Handshake(error));
        }
    };

    let status = response.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        driver.abort();
        let code = response.headers().get(headers::REFUSAL).and_then(|code| code.to_str().ok()).unwrap_or("");
        return Err(ConnectError::Refused { status, code: code.to_owned() });
    }

    let hello = Hello::read(response.headers())
        .ok_or_else(|| ConnectError::WrongPeer("the peer did not identify itself".to_owned()))?;
    if hello.member != target {
        return Err(ConnectError::WrongPeer(format!("member {} answered instead of member {target}", hello.member)));
    }
    if hello.is_foreign(credentials.cluster().as_deref()) {
        return Err(ConnectError::WrongPeer("the peer belongs to another cluster".to_owned()));
    }
    let needed = credentials.replica.oldest_peer_protocol();
    if hello.protocol < needed {
        return Err(ConnectError::OldProtocol { found: hello.protocol, needed });
    }

    let upgraded = hyper::upgrade::on(response).await.map_err(ConnectError::Handshake)?;
    Ok((TokioIo::new(upgraded), hello))
}

fn build_upgrade_request(
    credentials: &Credentials,
    target: u64,
    address: &str,
) -> Result<Request<Empty>, ConnectError> {
    let mut request = Request::new(Empty);
    *request.method_mut() = Method::GET;
    *request.uri_mut() = http::Uri::from_static(common::api::cluster::PEER.path);

    let headers = request.headers_mut();
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static(PROTOCOL));
    headers.insert(headers::TARGET, HeaderValue::from(target));

    let bearer = match &credentials.tls {
        Some(_) => None,
        None => Some(format!("Bearer {}", credentials.node_token)),
    };
    let authorization = bearer.as_deref().map(|bearer| (AUTHORIZATION, bearer));
    for (name, value) in [(HOST, address)].into_iter().chain(authorization) {
        let mut value = HeaderValue::from_str(value).map_err(|error| ConnectError::Io(io::Error::other(error)))?;
        value.set_sensitive(name == AUTHORIZATION);
        headers.insert(name, value);
    }

    credentials.add_headers(headers);
    Ok(request)
}

/// A request without a body.
struct Empty;

impl Body for Empty {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        self: std::pin::Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<hyper::body::Frame<Bytes>, Self::Error>>> {
        std::task::Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        true
    }
}
