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
const HANDSHAKE: u8 = 22;

/// A connection as accepted by a listener.
#[derive(Debug)]
pub(crate) struct AcceptedConnection {
    pub(crate) stream: TcpStream,
    pub(crate) remote: SocketAddr,
    /// The protocol of its port.
    pub(crate) scheme: Scheme,
}

/// A client that is ready to send requests.
#[derive(Debug)]
pub(crate) struct ReadyClient {
    pub(crate) client: Rc<Client>,
    pub(crate) socket: ClientSocket,
    /// Bytes of its requests that have already been read.
    pub(crate) read: Vec<u8>,
}

/// A connection before its first request. Boxed, because every future that passes it on reserves room for it as long
/// as the connection lives.
pub(crate) enum Handshake {
    Done(Box<ReadyClient>),
    /// `None` if the connection is unusable.
    Waits(Pin<Box<dyn Future<Output = Option<Box<ReadyClient>>>>>),
}

impl Handshake {
    pub(crate) fn begin(worker: &Rc<Worker>, activity: Arc<Activity>, accepted: AcceptedConnection) -> Self {
        let (remote, scheme) = (accepted.remote, accepted.scheme);
        if scheme == Scheme::Http && !worker.is_trusted(remote.ip()) {
            let stream = accepted.stream;
            let socket = ClientSocket::Plain(TrackedSocket { stream, activity });
            return Self::Done(ReadyClient::new(worker, Remote { remote, scheme }, socket, Vec::new()));
        }
        Self::Waits(Box::pin(establish(Rc::clone(worker), activity, accepted)))
    }
}

/// The address of a client, and the scheme that it uses.
#[derive(Clone, Copy)]
struct Remote {
    remote: SocketAddr,
    scheme: Scheme,
}

impl ReadyClient {
    fn new(worker: &Worker, Remote { remote, scheme }: Remote, socket: ClientSocket, read: Vec<u8>) -> Box<Self> {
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
        Box::new(Self { client: Rc::new(client), socket, read })
    }
}

async fn establish(
    worker: Rc<Worker>,
    activity: Arc<Activity>,
    accepted: AcceptedConnection,
) -> Option<Box<ReadyClient>> {
    let peer = accepted.remote;
    match try_establish(&worker, activity, accepted).await {
        Ok(arrived) => Some(arrived),
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            tracing::warn!(%peer, "closed a connection: a trusted client sent a malformed PROXY header");
            None
        }
        Err(error) => {
            tracing::debug!(%peer, %error, "a connection ended before its first request");
            None
        }
    }
}

async fn try_establish(
    worker: &Worker,
    activity: Arc<Activity>,
    accepted: AcceptedConnection,
) -> io::Result<Box<ReadyClient>> {
    let AcceptedConnection { mut stream, mut remote, mut scheme } = accepted;
    let mut read = Vec::new();
    if worker.is_trusted(remote.ip()) {
        let header = read_proxy_header(&mut stream).await?;
        remote = header.client.unwrap_or(remote);
        read = header.read;
    }
    if scheme == Scheme::Https && !begins_with_tls(&stream, &read).await? {
        scheme = Scheme::Astray;
    }
    let tracked = TrackedSocket { stream, activity };
    let socket = match scheme {
        Scheme::Http | Scheme::Astray => ClientSocket::Plain(tracked),
        Scheme::Https => tls_handshake(worker, tracked).await?,
    };
    if !read.is_empty() {
        socket.tracked().activity.on_read();
    }
    Ok(ReadyClient::new(worker, Remote { remote, scheme }, socket, read))
}

/// The first bytes of a trusted client.
struct ProxyHeader {
    /// The client that the load balancer forwards; `None` if it speaks for itself.
    client: Option<SocketAddr>,
    /// Bytes that were read but are not part of a PROXY header.
    read: Vec<u8>,
}

/// Reads a PROXY header and not a byte more; bytes that look like its start may turn out to be something else.
async fn read_proxy_header(stream: &mut TcpStream) -> io::Result<ProxyHeader> {
    let mut buffer = vec![0; HEADER_MAX_BYTES];
    let mut read = Vec::new();
    loop {
        let before = read.len();
        let seen = stream.peek(&mut buffer).await?;
        read.extend_from_slice(&buffer[..seen]);
        match parse(&read) {
            ParseOutcome::Partial if seen > 0 => {
                stream.read_exact(&mut buffer[..seen]).await?;
            }
            ParseOutcome::Partial | ParseOutcome::Absent => {
                read.truncate(before);
                return Ok(ProxyHeader { client: None, read });
            }
            ParseOutcome::Whole { length, client } => {
                stream.read_exact(&mut buffer[..length - before]).await?;
                let read = Vec::new();
                return Ok(ProxyHeader { client, read });
            }
            ParseOutcome::Malformed => return Err(io::ErrorKind::InvalidInput.into()),
        }
    }
}

/// True if the client speaks TLS; `read` contains the bytes read so far.
async fn begins_with_tls(stream: &TcpStream, read: &[u8]) -> io::Result<bool> {
    let mut first = [0];
    match read.first() {
        Some(read) => first = [*read],
        None if stream.peek(&mut first).await? == 0 => {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        None => {}
    }
    Ok(first == [HANDSHAKE])
}

async fn tls_handshake(worker: &Worker, stream: TrackedSocket) -> io::Result<ClientSocket> {
    // The TLS handshake is treated as the start of the first request, so a draining worker still answers it.
    stream.activity.on_read();
    let https = worker.shared.https.as_ref();
    let config = &https.expect("only a listener of https gives such connections").config;
    let accepted = TlsAcceptor::from(Arc::clone(config)).accept(stream).await;
    let statistics = worker.statistics();
    match &accepted {
        Ok(_) => statistics.handshakes.add(1),
        Err(_) => statistics.handshakes_failed.add(1),
    }
    Ok(ClientSocket::Tls(Box::new(accepted?)))
}
