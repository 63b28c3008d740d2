//! Serves HTTPS, and adds the identity from the client's certificate to each request.

use std::io;

use axum::Router;
use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::extract::{FromRequestParts as _, Request};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::serve::{IncomingStream, Listener};
use node::tls::{Peer, PeerIdentity, Tls, TlsListener};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

/// Adapts the TLS listener to axum.
struct HttpsListener(TlsListener);

impl Listener for HttpsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = Peer;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        self.0.accept().await
    }

    fn local_addr(&self) -> io::Result<Peer> {
        Ok(Peer { address: self.0.local_addr()?, identity: None })
    }
}

/// The identity that a connection's client has shown.
#[derive(Clone, Debug)]
struct ClientIdentity(Option<PeerIdentity>);

impl Connected<IncomingStream<'_, HttpsListener>> for ClientIdentity {
    fn connect_info(stream: IncomingStream<'_, HttpsListener>) -> Self {
        Self(stream.remote_addr().identity.clone())
    }
}

/// Serves until `shutdown`.
pub(crate) async fn serve(
    router: Router,
    listener: TcpListener,
    tls: &Tls,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let router = router.layer(from_fn(identify));
    let listener = HttpsListener(TlsListener::new(listener, tls));
    axum::serve(listener, router.into_make_service_with_connect_info::<ClientIdentity>())
        .with_graceful_shutdown(shutdown.cancelled_owned())
        .await
}

async fn identify(request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    match ConnectInfo::<ClientIdentity>::from_request_parts(&mut parts, &()).await {
        Ok(ConnectInfo(ClientIdentity(Some(identity)))) => {
            parts.extensions.insert(identity);
        }
        Ok(ConnectInfo(ClientIdentity(None))) => {}
        Err(rejection) => return rejection.into_response(),
    }
    next.run(Request::from_parts(parts, body)).await
}
