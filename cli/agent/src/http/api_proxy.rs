//! The API proxy behind the routers: people reach the API at one hostname of the cluster, whichever pacemakers are
//! alive.
//!
//! ```text
//! http://paasmaker.<cluster>/ ──► router ──► here, on the loopback interface ──► a pacemaker
//! ```
//! Requests are authorized by their own token, never by this node's certificate, so they never get the node's rights.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use common::api::{PROBLEM_CONTENT_TYPE, Problem};
use common::digest::Digest;
use common::network::VISITOR_HEADER;
use common::secret::Secret;
use host::error_chain;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use node::tls::Tls;
use pacemaker_client::{Client, Relay};
use router::{ApiProxy, ROUTER_SECRET_HEADER};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Reason};
use crate::roles::Roles;
use crate::secret::random_text;

/// Starts the proxy; returns its address for the router.
pub(crate) async fn open(pacemakers: &Client, tls: Option<&Tls>, roles: &mut Roles) -> Result<ApiProxy, Error> {
    let action = "start the API proxy";
    let relay =
        Relay::new(pacemakers.clone(), tls).map_err(|error| Error::new(action, Reason::Start(Box::new(error))))?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(|error| Error::new(action, error))?;
    let address = listener.local_addr().map_err(|error| Error::new(action, error))?;

    let secret = random_text()?;
    let shutdown = roles.shutdown();
    let forwarder = Forwarder { relay, secret: secret.clone() };
    roles.watch("API proxy", host::spawn(serve(forwarder, listener, shutdown)));

    Ok(ApiProxy { address, secret: Secret::new(secret) })
}

/// How to forward requests.
struct Forwarder {
    relay: Relay,
    /// The secret that identifies the router, because any local process can connect.
    secret: String,
}

impl Forwarder {
    /// The client's address according to the router; `None` for anything but the router.
    fn visitor(&self, headers: &HeaderMap) -> Option<IpAddr> {
        let presented_secret = headers.get(ROUTER_SECRET_HEADER)?.as_bytes();
        if Digest::of(presented_secret) != Digest::of(self.secret.as_bytes()) {
            return None;
        }

        headers.get(VISITOR_HEADER)?.to_str().ok()?.parse().ok()
    }
}

async fn serve(forwarder: Forwarder, listener: TcpListener, shutdown: CancellationToken) -> std::io::Result<()> {
    let routes = Router::new().fallback(forward).with_state(Arc::new(forwarder));
    super::listener::serve(listener, None, routes, shutdown).await;
    Ok(())
}

/// Copies the bytes of a WebSocket in both directions.
async fn join(client_side: OnUpgrade, pacemaker_side: OnUpgrade) {
    let copy = async {
        let (client, pacemaker) = tokio::try_join!(client_side, pacemaker_side).map_err(std::io::Error::other)?;
        tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(pacemaker)).await
    };
    if let Err(error) = copy.await {
        tracing::debug!(%error, "a WebSocket to a pacemaker broke");
    }
}

async fn forward(State(forwarder): State<Arc<Forwarder>>, mut request: Request) -> Response {
    let visitor = forwarder.visitor(request.headers());
    request.headers_mut().remove(ROUTER_SECRET_HEADER);
    let client_side = hyper::upgrade::on(&mut request);
    let request = request.map(|body| reqwest::Body::wrap_stream(body.into_data_stream()));

    match forwarder.relay.forward(request, visitor).await {
        Ok(mut response) => {
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                host::spawn(join(client_side, hyper::upgrade::on(&mut response)));
            }
            response.map(Body::new)
        }
        Err(error) => {
            tracing::debug!(error = error_chain(&error), "could not forward an API request: no pacemaker responds");
            let status = StatusCode::SERVICE_UNAVAILABLE;
            let is_broken = matches!(error, pacemaker_client::Error::Broken { .. });
            let problem = Problem::new(
                status.as_u16(),
                "no_pacemaker",
                if is_broken { "The transfer to the pacemaker broke off." } else { "No pacemaker answers." },
                "Applications keep running, but changes are not possible now. Try again soon.",
            );
            let headers =
                [(CONTENT_TYPE, HeaderValue::from_static(PROBLEM_CONTENT_TYPE)), (RETRY_AFTER, HeaderValue::from(1))];
            (status, headers, axum::Json(problem)).into_response()
        }
    }
}
