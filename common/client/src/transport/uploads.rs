//! Requests whose body the pacemaker may leave unread for a long time, such as an import that waits for a lock.
//!
//! The pool ends a connection whose peer accepts no data, and does not give access to its sockets. So each of these
//! requests gets a connection of its own, with the limits of [`node::liveness`].

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;

use futures_util::StreamExt as _;
use http::header::{HOST, HeaderValue};
use http::{Uri, Version};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use node::tls::{self, ExpectedPeer, Tls};
use reqwest::{Body, Request, Response, Url};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls_platform_verifier::ConfigVerifierExt as _;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

use super::configuration;
use super::http::{ONLY_CONNECT_TIMEOUT, USER_SILENCE_LIMIT};
use crate::error::Error;

/// The task of a connection. Its result is not needed, because its errors also reach the request or the response.
type ConnectionTask = AbortOnDropHandle<hyper::Result<()>>;

/// A connection with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The way to recognize a pacemaker, which must be the same as that of the client's pool.
#[derive(Clone, Debug)]
pub(crate) enum Trust {
    /// The system's authorities.
    System,
    /// One authority, in PEM.
    Authority(Arc<str>),
    /// The authority of this node, which also presents its certificate.
    Node(Tls),
}

impl Trust {
    async fn config(&self) -> io::Result<Arc<ClientConfig>> {
        match self {
            Self::System => {
                let read_authorities = || ClientConfig::with_platform_verifier().map_err(io::Error::other);
                host::blocking(read_authorities).await.map(Arc::new)
            }
            Self::Authority(authority) => tls::pinned_config(authority).map(Arc::new).map_err(io::Error::other),
            Self::Node(tls) => Ok(tls.client_config(ExpectedPeer::Pacemaker)),
        }
    }
}

/// The address for uploads to the server that has sent this response. None if the pool can send them: with HTTP/2, a
/// server pauses a request without blocking its connection.
pub(crate) fn upload_address(response: &Response) -> Option<SocketAddr> {
    if response.version() == Version::HTTP_2 {
        return None;
    }
    response.remote_addr()
}

/// Sends a request on a new connection, which ends when the response is dropped.
pub(crate) async fn upload(
    action: &'static str,
    address: SocketAddr,
    trust: &Trust,
    request: Request,
) -> Result<Response, Error> {
    let connected = connect(address, request.url(), trust).await;
    let (mut sender, connection) = connected.map_err(|source| Error::Connect { address, action, source })?;

    let request = origin_form(request).map_err(|error| configuration("the URL of an upload", error))?;
    let response = sender.send_request(request).await.map_err(|source| Error::broken(action, source))?;
    let response = response.map(|body| {
        let chunks = http::Response::new(Body::wrap(body));
        Body::wrap_stream(Response::from(chunks).bytes_stream().inspect(move |_| {
            // The connection lasts as long as the body.
            let _held = &connection;
        }))
    });
    Ok(response.into())
}

/// Opens a connection, and starts the task that drives it.
async fn connect(address: SocketAddr, url: &Url, trust: &Trust) -> io::Result<(SendRequest<Body>, ConnectionTask)> {
    let socket = timeout(ONLY_CONNECT_TIMEOUT, TcpStream::connect(address)).await??;
    socket.set_nodelay(true)?;
    // The pacemaker learns at once that the request was given up, and not only after the data that is still queued.
    socket.set_zero_linger()?;

    #[cfg(target_os = "linux")]
    let watch = node::liveness::PeerWatch::new(socket.as_fd(), USER_SILENCE_LIMIT.get())?;
    #[cfg(not(target_os = "linux"))]
    node::liveness::limit_silence(socket.as_fd(), USER_SILENCE_LIMIT.get())?;

    let stream = timeout(ONLY_CONNECT_TIMEOUT, encrypt(socket, url, trust)).await??;
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    #[cfg(target_os = "linux")]
    let connection = async move { watch.during(connection).await };
    Ok((sender, AbortOnDropHandle::new(host::spawn(connection))))
}

/// Adds TLS if the URL asks for it.
async fn encrypt(socket: TcpStream, url: &Url, trust: &Trust) -> io::Result<Box<dyn Stream>> {
    if url.scheme() != "https" {
        return Ok(Box::new(socket));
    }

    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(trust.config().await?);
    Ok(Box::new(connector.connect(name, socket).await?))
}

/// The request as HTTP/1.1 sends it: the first line has only the path, and a header has the host.
fn origin_form(request: Request) -> io::Result<http::Request<Body>> {
    let mut request = http::Request::try_from(request).map_err(io::Error::other)?;
    let uri = std::mem::take(request.uri_mut()).into_parts();

    if let Some(authority) = uri.authority {
        let host = HeaderValue::from_str(authority.as_str()).map_err(io::Error::other)?;
        request.headers_mut().insert(HOST, host);
    }
    *request.uri_mut() = uri.path_and_query.map(Uri::from).unwrap_or_default();
    Ok(request)
}
