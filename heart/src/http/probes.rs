//! The route with which the leader checks whether this node reaches others.

use std::io;

use axum::extract::State;
use axum::http::Uri;
use axum::routing::post;
use axum::{Json, Router};
use common::links::{PROBE_FROM_HERE, PROBE_TIMEOUT, ProbeResults, ProbeTarget, ProbeTargets};
use futures_util::future::join_all;
use node::dialer::Dialer;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::machine::directories::Directories;

/// The most connections that one request opens.
const TARGETS_MAX: usize = 256;

pub(super) fn routes(directories: &Directories) -> Router {
    Router::new().route(PROBE_FROM_HERE, post(probe)).with_state(Dialer::for_role(directories.root()))
}

async fn probe(State(dialer): State<Dialer>, Json(targets): Json<ProbeTargets>) -> Json<ProbeResults> {
    let dialer = &dialer;
    let probes = targets
        .into_iter()
        .take(TARGETS_MAX)
        .map(|(node, target)| async move { Some((node, responds(dialer, target).await?)) });
    Json(join_all(probes).await.into_iter().flatten().collect())
}

/// True if the target's machine responds. None if the attempt says nothing about the link, as without descriptors.
async fn responds(dialer: &Dialer, target: ProbeTarget) -> Option<bool> {
    let attempt = match target {
        ProbeTarget::Server(address) => {
            dialer.connect_within(address.into(), PROBE_TIMEOUT).await.map(|stream| stream.map(drop))
        }
        ProbeTarget::Api(url) => {
            let url: Uri = url.parse().ok()?;
            let address = tokio::net::lookup_host(url.authority()?.as_str()).await.ok()?.collect::<Vec<_>>();
            timeout(PROBE_TIMEOUT, TcpStream::connect(&address[..])).await.map(|stream| stream.map(drop))
        }
    };

    match attempt.map(|connected| connected.map_err(|error| error.kind())) {
        Ok(Ok(()) | Err(io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset)) => Some(true),
        Ok(Err(io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable)) | Err(_) => Some(false),
        Ok(Err(_)) => None,
    }
}
