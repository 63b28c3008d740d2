//! What precedes the first request of a connection: a load balancer's PROXY header, then TLS.
//!
//! ```text
//!  accepted ──> PROXY header, from trusted clients only ──> TLS, on the HTTPS port ──> requests
//! ```
//! Most plain connections have neither, and do not wait here.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use http::HeaderValue;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use crate::connections::activity::Activity;
use crate::connections::client::{Client, QUEUED_MAX_BYTES, Scheme};
use crate::connections::client_socket::ClientSocket;
use crate::connections::proxy_protocol::{HEADER_MAX_BYTES, ParseOutcome, parse};
use crate::connections::tracked_socket::TrackedSocket;
use crate::worker::Worker;

/// The first byte of every TLS connection: the record type of a handshake.
const TLS_HANDSHAKE_BYTE: u8 = 22;

/// A connection as accepted by a listener.
#[derive(Debug)]
pub(crate) struct AcceptedConnection {
    pub(crate) stream: TcpStream,
    pub(crate) remote: SocketAddr,
    /// The protocol of the port at which the connection arrived.
    pub(crate) scheme: Scheme,
}

/// A client that is ready to send requests.
#[derive(Debug)]
pub(crate) struct ReadyClient {
    pub(crate) client: Rc<Client>,
    pub(crate) socket: ClientSocket,
    /// Bytes of the client's first request that have already been read.
    pub(crate) buffered: Vec<u8>,
}

/// A connection before its first request. The contents are boxed, because every future that passes a handshake on
/// reserves room for it as long as the connection lives.
pub(crate) enum Handshake {
    /// The client can send requests immediately.
    Done(Box<ReadyClient>),
    /// A PROXY header or TLS may come first. The future returns `None` if the connection is unusable.
    Pending(Pin<Box<dyn Future<Output = Option<Box<ReadyClient>>>>>),
}

impl Handshake {
    pub(crate) fn begin(worker: &Rc<Worker>, activity: Arc<Activity>, accepted: AcceptedConnection) -> Self {
        let AcceptedConnection { remote, scheme, .. } = accepted;
        let is_ready = scheme == Scheme::Http && !worker.is_trusted(remote.ip());
        if !is_ready {
            return Self::Pending(Box::pin(establish(Rc::clone(worker), activity, accepted)));
        }

        let socket = ClientSocket::Plain(TrackedSocket::new(accepted.stream, activity));
        Self::Done(ReadyClient::new(worker, Peer { remote, scheme }, socket, Vec::new()))
    }
}

/// The address of a client, and the scheme that it uses.
#[derive(Clone, Copy)]
struct Peer {
    remote: SocketAddr,
    scheme: Scheme,
}

impl ReadyClient {
    fn new(worker: &Worker, Peer { remote, scheme }: Peer, socket: ClientSocket, buffered: Vec<u8>) -> Box<Self> {
        let address = remote.ip().to_canonical();
        let remote = SocketAddr::new(address, remote.port());

        let client = Client {
            remote,
            remote_text: remote.to_string().into(),
            scheme,
            address: HeaderValue::try_from(address.to_string())
                .expect("an address in text form is allowed in a header"),
            is_trusted: worker.is_trusted(address),
            queue_space: Semaphore::new(QUEUED_MAX_BYTES as usize),
            activity: Arc::clone(&socket.tracked().activity),
        };

        Box::new(Self { client: Rc::new(client), socket, buffered })
    }
}

/// Why a connection ended before its first request.
#[derive(Debug, thiserror::Error)]
enum ArrivalError {
    #[error("the PROXY header is malformed")]
    MalformedProxyHeader,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Waits until the client can send requests. If it never can, logs the reason and returns `None`.
async fn establish(
    worker: Rc<Worker>,
    activity: Arc<Activity>,
    accepted: AcceptedConnection,
) -> Option<Box<ReadyClient>> {
    let peer = accepted.remote;
    match try_establish(&worker, activity, accepted).await {
        Ok(ready) => Some(ready),
        Err(ArrivalError::MalformedProxyHeader) => {
            tracing::warn!(%peer, "closed a connection: a trusted client sent a malformed PROXY header");
            None
        }
        Err(error) => {
            tracing::debug!(%peer, %error, "a connection ended before its first request");
            None
        }
    }
}

/// Reads the PROXY header of a trusted client, then completes the TLS handshake on the HTTPS port.
async fn try_establish(
    worker: &Worker,
    activity: Arc<Activity>,
    accepted: AcceptedConnection,
) -> Result<Box<ReadyClient>, ArrivalError> {
    let AcceptedConnection { mut stream, mut remote, mut scheme } = accepted;
    let mut buffered = Vec::new();
    if worker.is_trusted(remote.ip()) {
        let header = read_proxy_header(&mut stream).await?;
        remote = header.client.unwrap_or(remote);
        buffered = header.buffered;
    }

    if scheme == Scheme::Https && !begins_with_tls(&stream, &buffered).await? {
        scheme = Scheme::HttpOnHttpsPort;
    }
    let tracked = TrackedSocket::new(stream, activity);
    let socket = match scheme {
        Scheme::Http | Scheme::HttpOnHttpsPort => ClientSocket::Plain(tracked),
        Scheme::Https => tls_handshake(worker, tracked).await?,
    };

    if !buffered.is_empty() {
        socket.tracked().activity.on_read();
    }
    Ok(ReadyClient::new(worker, Peer { remote, scheme }, socket, buffered))
}

/// The first bytes of a trusted client.
struct ProxyHeader {
    /// The client that the load balancer forwards; `None` if no header names a client.
    client: Option<SocketAddr>,
    /// Bytes that were read but are not part of a PROXY header.
    buffered: Vec<u8>,
}

/// Reads a PROXY header and not a byte more; bytes that look like its start may turn out to be something else.
async fn read_proxy_header(stream: &mut TcpStream) -> Result<ProxyHeader, ArrivalError> {
    let mut scratch = vec![0; HEADER_MAX_BYTES];
    let mut buffered = Vec::new();
    loop {
        // Peeking leaves the bytes in the socket until it is clear that they may belong to a header.
        let consumed = buffered.len();
        let peeked = stream.peek(&mut scratch).await?;
        buffered.extend_from_slice(&scratch[..peeked]);

        match parse(&buffered) {
            ParseOutcome::Partial if peeked > 0 => {
                stream.read_exact(&mut scratch[..peeked]).await?;
            }
            ParseOutcome::Partial | ParseOutcome::Absent => {
                buffered.truncate(consumed);
                return Ok(ProxyHeader { client: None, buffered });
            }
            ParseOutcome::Whole { length, client } => {
                stream.read_exact(&mut scratch[..length - consumed]).await?;
                return Ok(ProxyHeader { client, buffered: Vec::new() });
            }
            ParseOutcome::Malformed => return Err(ArrivalError::MalformedProxyHeader),
        }
    }
}

/// True if the client speaks TLS; `buffered` contains the bytes read so far.
async fn begins_with_tls(stream: &TcpStream, buffered: &[u8]) -> io::Result<bool> {
    if let Some(first_byte) = buffered.first() {
        return Ok(*first_byte == TLS_HANDSHAKE_BYTE);
    }

    let mut first_byte = [0];
    if stream.peek(&mut first_byte).await? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(first_byte == [TLS_HANDSHAKE_BYTE])
}

async fn tls_handshake(worker: &Worker, stream: TrackedSocket) -> io::Result<ClientSocket> {
    // The TLS handshake is treated as the start of the first request, so a draining worker still answers it.
    stream.activity.on_read();

    let config = &worker.shared.https.as_ref().expect("only a listener of https gives such connections").config;
    let handshake = TlsAcceptor::from(Arc::clone(config)).accept(stream).await;

    let statistics = worker.statistics();
    match &handshake {
        Ok(_) => statistics.handshakes.add(1),
        Err(_) => statistics.handshakes_failed.add(1),
    }
    Ok(ClientSocket::Tls(Box::new(handshake?)))
}
