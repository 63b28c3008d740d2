//! Tunnels for WebSockets and other protocols: after the backend's 101, bytes pass unchanged in both directions.
//!
//! The backend receives nothing that the client sends after its request until it has responded with 101. A tunnel
//! counts as a request in flight. It ends when either side closes it, when no byte has passed for an hour or
//! the manifest's timeout, or when its worker has drained for long enough.

use std::rc::Rc;

use http::{Response, Version};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional_with_sizes;

use super::BackendResponse;
use crate::connections::client::Client;
use crate::http::body::ResponseBody;
use crate::http::headers;
use crate::http::record::Record;
use crate::http::refusal::Refusal;
use crate::worker::Worker;

/// The buffer size per direction; each tunnel needs two.
const BUFFER_BYTES: usize = 8 * 1024;

/// Both halves of a tunnel that the backend has accepted.
pub(super) struct Tunnel {
    client_side: OnUpgrade,
    backend_side: OnUpgrade,
}

/// Prepares the tunnel, and the 101 for the client.
pub(super) fn accept(
    backend_response: BackendResponse,
    client_side: OnUpgrade,
) -> Result<(Response<ResponseBody>, Tunnel), Refusal> {
    let mut response = backend_response.response;
    let Some(protocol) = headers::upgrade(response.headers()) else {
        return Err(Refusal::BackendProtocol);
    };
    let backend_side = hyper::upgrade::on(&mut response);

    let (mut parts, _no_body) = response.into_parts();
    headers::forward_response(&mut parts.headers);
    headers::request_upgrade(&mut parts.headers, protocol);
    parts.version = Version::HTTP_11;
    let tunnel = Tunnel { client_side, backend_side };
    Ok((Response::from_parts(parts, ResponseBody::text("")), tunnel))
}

impl Tunnel {
    /// Starts the task that copies the bytes; `record` ends with it.
    pub(super) fn spawn(self, worker: Rc<Worker>, client: Rc<Client>, record: Box<Record>) {
        tokio::task::spawn_local(host::bugs::contain(self.run(worker, client, record)));
    }

    async fn run(self, worker: Rc<Worker>, client: Rc<Client>, mut record: Box<Record>) {
        // A few WebSockets would otherwise use up the limit on concurrent requests.
        record.permit = None;
        client.activity.allow_long_pauses();
        let _registration = worker.connections.register_tunnel(&worker);
        worker.statistics().tunnels_opened.add(1);

        let upgrades = async {
            let client_side = self.client_side.await?;
            let backend_side = self.backend_side.await?;
            Ok::<_, hyper::Error>((client_side, backend_side))
        };
        match upgrades.await {
            Ok((client_side, backend_side)) => {
                relay(&worker, &client, &mut record, client_side, backend_side).await;
            }
            Err(error) => tracing::debug!(%error, "could not open a tunnel"),
        }
        worker.statistics().tunnels_closed.add(1);
    }
}

async fn relay(worker: &Worker, client: &Client, record: &mut Record, client_side: Upgraded, backend_side: Upgraded) {
    let mut client_side = TokioIo::new(client_side);
    let mut backend_side = TokioIo::new(backend_side);
    let copy = copy_bidirectional_with_sizes(&mut client_side, &mut backend_side, BUFFER_BYTES, BUFFER_BYTES);
    let idle = client.activity.until_idle(record.timeouts().idle);
    tokio::select! {
        copied = copy => match copied {
            Ok((from_client, from_backend)) => {
                record.on_tunnel_end(from_client, from_backend);
                record.mark_complete();
            }
            Err(error) => tracing::debug!(%error, "a tunnel failed"),
        },
        () = idle => tracing::debug!(remote = %client.remote, "closed an idle tunnel"),
        () = worker.force_close.cancelled() => {}
    }
}
