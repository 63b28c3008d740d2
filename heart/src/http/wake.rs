//! The route at which routers and pacemakers ask for instances that may sleep. Every node of the cluster may use it.

use std::io;

use axum::Router;
use axum::extract::{Path, Query, Request, State};
use axum::http::StatusCode;
use axum::routing::post;
use common::id::InstanceId;
use common::routing_table::{WAKE_PATH, WakeQuery, WakeReason};
use node::Gate;
use node::dialer::local;
use node::tls::PeerIdentity;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};

use crate::instances::execute::Executor;
use crate::instances::sync::WakeRequest;
use crate::process::shim::relay;

/// Requests that may wait for the main loop. If the queue is full, further requests wait for room in it.
const REQUESTS_MAX: usize = 256;

/// The route, and the receiver of its requests. Forwarders and the tunnel send their requests to a Unix socket.
pub(super) fn routes(gate: Gate, executor: &Executor) -> (Router, mpsc::Receiver<WakeRequest>) {
    let (sender, receiver) = mpsc::channel(REQUESTS_MAX);
    match local::listen(executor.directories.root(), local::WAKE_SOCKET) {
        Ok(listener) => {
            let requests = sender.clone();
            let shutdown = executor.shutdown.clone();
            executor.spawn(async move {
                shutdown
                    .run_until_cancelled(relay::serve(
                        || listener.accept(),
                        |client| wake_locally(client, requests.clone()),
                    ))
                    .await;
            });
        }
        Err(error) => {
            tracing::warn!(%error, "could not create a socket: only routers and crons can wake instances");
        }
    }

    (Router::new().route(WAKE_PATH, post(wake)).with_state((gate, sender)), receiver)
}

async fn wake(
    State((gate, requests)): State<(Gate, mpsc::Sender<WakeRequest>)>,
    Path(instance): Path<InstanceId>,
    Query(WakeQuery { reason }): Query<WakeQuery>,
    request: Request,
) -> StatusCode {
    if request.extensions().get::<PeerIdentity>().is_none() && !gate.admits(None, request.headers()) {
        return StatusCode::UNAUTHORIZED;
    }

    let (reply, response) = oneshot::channel();
    // If the main loop has ended, `reply` is dropped.
    drop(requests.send(WakeRequest { instance, reason, reply }).await);
    match response.await {
        Ok(true) => StatusCode::NO_CONTENT,
        Ok(false) => StatusCode::CONFLICT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

async fn wake_locally(mut client: UnixStream, requests: mpsc::Sender<WakeRequest>) -> io::Result<()> {
    let (reply, response) = oneshot::channel();
    let instance = InstanceId(client.read_u64().await?);
    let is_queued = requests.send(WakeRequest { instance, reason: WakeReason::Request, reply }).await.is_ok();
    if is_queued && response.await == Ok(true) {
        client.write_u8(1).await?;
    }
    Ok(())
}
