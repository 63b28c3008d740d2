//! The route at which routers and pacemakers ask for instances that may sleep. Every node of the cluster may use it.

use axum::Router;
use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::routing::post;
use common::id::InstanceId;
use common::routing_table::WAKE_PATH;
use pacemaker_client::Gate;
use pacemaker_client::tls::PeerIdentity;
use tokio::sync::{mpsc, oneshot};

use crate::instances::sync::WakeRequest;

/// Requests that may wait for the main loop. If the queue is full, others wait before it.
const REQUESTS_MAX: usize = 256;

/// The route, and the receiver of its requests.
pub(super) fn routes(gate: Gate) -> (Router, mpsc::Receiver<WakeRequest>) {
    let (sender, receiver) = mpsc::channel(REQUESTS_MAX);
    (
        Router::new()
            .route(WAKE_PATH, post(wake))
            .with_state((gate, sender)),
        receiver,
    )
}

async fn wake(
    State((gate, requests)): State<(Gate, mpsc::Sender<WakeRequest>)>,
    Path(instance): Path<InstanceId>,
    request: Request,
) -> StatusCode {
    if request.extensions().get::<PeerIdentity>().is_none() && !gate.admits(None, request.headers())
    {
        return StatusCode::UNAUTHORIZED;
    }
    let (sender, response) = oneshot::channel();
    // If the main loop has ended, the sender is dropped.
    drop(requests.send((instance, sender)).await);
    match response.await {
        Ok(true) => StatusCode::NO_CONTENT,
        Ok(false) => StatusCode::CONFLICT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}
