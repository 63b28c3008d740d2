//! Accepts, limits and serves the connections of the node's port.
//!
//! ```text
//! accept ─► TLS handshake (limited in number and time) ─► HTTP ─► the routes
//! ```
//! If a client has a certificate, all its requests carry its identity in their extensions; the routes decide whether
//! it is sufficient. Without TLS (`pm dev`, on the loopback interface), the second step is skipped.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::ConnectInfo;
use common::node::Role;
use host::Interval;
use host::bugs::contain;
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use node::liveness::{PeerWatch, limit_silence};
use node::tls::{Peer, PeerIdentity, Tls, TlsListener};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt as _;

/// The limit on open connections. In a full cell, each of 5,000 nodes has three connections to a pacemaker. If the
/// process may open fewer files, accepting fails earlier and is retried.
const CONNECTIONS_MAX: usize = 16_384;
/// The connections without a certificate that may pause. Anyone can open them, so they must not take the connections
/// of the nodes for an hour. Further ones end when they have accepted nothing for [`SILENCE_LIMIT`].
const PAUSING_MAX: usize = 1_024;
/// How long a client with a certificate may take for a request's head, or keep a connection idle. Longer than clients
/// keep idle connections, so that they close first.
const NODE_HEAD_LIMIT: Duration = Duration::from_secs(120);
/// Like [`NODE_HEAD_LIMIT`], for clients without a certificate.
const ANONYMOUS_HEAD_LIMIT: Duration = Duration::from_secs(30);
/// Concurrent requests on an HTTP/2 connection.
const STREAMS_MAX: u32 = 256;
/// The timeout for a silent client machine. A machine that loses power closes no connection, and a watch would
/// otherwise keep it for a quarter of an hour.
const SILENCE_LIMIT: Interval = Interval::new("peer_silence", Duration::from_secs(30));
/// The idle time of an HTTP/2 connection before a ping, and also the timeout for the answer.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// The wait after the process has run out of descriptors.
const ACCEPT_INTERVAL: Duration = Duration::from_millis(100);
/// How long requests in progress may continue after the shutdown; following a log would never end.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// A listener with or without TLS.
enum Source {
    Plain(TcpListener),
    Tls(TlsListener),
}

/// A connection with or without TLS.
enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// The state that all connections share.
#[derive(Clone)]
struct Service {
    routes: Router,
    /// The permits for [`PAUSING_MAX`] connections.
    pausing: Arc<Semaphore>,
    /// Canceled at the shutdown: requests in progress may finish.
    shutdown: CancellationToken,
    /// Canceled when everything must stop immediately.
    abort: CancellationToken,
}

/// Runs the requests of HTTP/2 connections, which have tasks of their own.
#[derive(Clone, Copy)]
struct RequestExecutor;

impl<F: Future<Output: Send + 'static> + Send + 'static> hyper::rt::Executor<F> for RequestExecutor {
    fn execute(&self, request: F) {
        host::spawn(contain(request));
    }
}

/// Serves until the shutdown, then gives requests in progress a moment to finish.
pub(crate) async fn serve(listener: TcpListener, tls: Option<Tls>, routes: Router, shutdown: CancellationToken) {
    let pausing = Arc::new(Semaphore::new(PAUSING_MAX));
    let service = Service { routes, pausing, shutdown: shutdown.clone(), abort: CancellationToken::new() };
    let tasks = TaskTracker::new();
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut source = match tls {
        Some(tls) => Source::Tls(TlsListener::new(listener, &tls)),
        None => Source::Plain(listener),
    };

    loop {
        let next_connection = async {
            let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
            (permit, source.accept().await)
        };
        tokio::select! {
            (permit, (stream, peer)) = next_connection => {
                tasks.spawn(contain(service.clone().serve_connection(stream, peer, permit)));
            }
            () = shutdown.cancelled() => break,
        }
    }

    // Stop accepting, and release the port for the next process.
    drop(source);
    tasks.close();
    if timeout(SHUTDOWN_TIMEOUT, tasks.wait()).await.is_err() {
        tracing::info!("aborted requests that were still in progress at the shutdown");
        service.abort.cancel();
        tasks.wait().await;
    }
}

impl Source {
    async fn accept(&mut self) -> (Stream, Peer) {
        match self {
            Self::Tls(listener) => {
                let (stream, peer) = listener.accept().await;
                (Stream::Tls(Box::new(stream)), peer)
            }
            Self::Plain(listener) => loop {
                match listener.accept().await {
                    Ok((stream, address)) => {
                        return (Stream::Plain(stream), Peer { address, identity: None });
                    }
                    Err(error) => {
                        tracing::warn!(%error, "could not accept a connection: retrying");
                        host::delay(ACCEPT_INTERVAL).await;
                    }
                }
            },
        }
    }
}

impl Service {
    async fn serve_connection(self, stream: Stream, peer: Peer, permit: OwnedSemaphorePermit) {
        let Peer { address, identity } = peer;
        let socket = match &stream {
            Stream::Plain(stream) => stream,
            Stream::Tls(stream) => stream.get_ref().0,
        };

        // Users pause, and so do the pacemakers that read for them. Other nodes do not, and there may be thousands.
        let is_pacemaker = identity.as_ref().is_some_and(|identity| identity.roles.contains(&Role::Pacemaker));
        let user_permit = if identity.is_none() { Arc::clone(&self.pausing).try_acquire_owned().ok() } else { None };
        let watch = prepare(socket, is_pacemaker || user_permit.is_some()).unwrap_or_else(|error| {
            tracing::debug!(%error, %address, "could not set the options of a connection");
            None
        });

        let abort = self.abort.clone();
        let requests = match stream {
            Stream::Plain(stream) => host::boxed(self.serve_requests(stream, address, identity)),
            Stream::Tls(stream) => host::boxed(self.serve_requests(*stream, address, identity)),
        };
        match watch {
            Some(watch) => {
                watch.during(requests).await;
                abort.run_until_cancelled(watch.finish()).await;
            }
            None => requests.await,
        }
        drop((permit, user_permit));
    }

    async fn serve_requests(
        self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        address: SocketAddr,
        identity: Option<PeerIdentity>,
    ) {
        let head_limit = if identity.is_some() { NODE_HEAD_LIMIT } else { ANONYMOUS_HEAD_LIMIT };
        let routes = self.routes;
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let mut request = request.map(Body::new);
            let extensions = request.extensions_mut();
            extensions.insert(ConnectInfo(address));
            if let Some(identity) = &identity {
                extensions.insert(identity.clone());
            }
            routes.clone().oneshot(request)
        });

        let mut builder = auto::Builder::new(RequestExecutor);
        builder.http1().timer(TokioTimer::new()).header_read_timeout(head_limit);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS_MAX)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT);

        let connection = builder.serve_connection_with_upgrades(TokioIo::new(stream), service);
        let mut connection = std::pin::pin!(connection);
        let result = tokio::select! {
            result = connection.as_mut() => result,
            () = self.shutdown.cancelled() => {
                connection.as_mut().graceful_shutdown();
                tokio::select! {
                    result = connection => result,
                    () = self.abort.cancelled() => return,
                }
            }
        };
        if let Err(error) = result {
            tracing::debug!(error = format!("{error:#}"), %address, "a connection failed");
        }
    }
}

/// Disables delays for small writes, and detects machines that have vanished. Returns a watch if the client may pause.
fn prepare(stream: &TcpStream, may_pause: bool) -> io::Result<Option<PeerWatch>> {
    stream.set_nodelay(true)?;
    limit_silence(stream.as_fd(), SILENCE_LIMIT.get())?;
    may_pause.then(|| PeerWatch::new(stream.as_fd(), SILENCE_LIMIT.get())).transpose()
}
