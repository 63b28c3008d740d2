//! The route at which pacemakers have software installed on this node.
//!
//! An installation takes minutes, so it runs in the background, and callers repeat their request until it has finished.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::State;
use axum::routing::post;
use axum::{Json, Router};
use common::api::runtimes::{INSTALL_HERE, InstallRequest, Installation};
use tokio::sync::Mutex;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::machine::software;

/// The longest wait before a response.
const WAIT: Duration = Duration::from_secs(5);

/// The age at which a result is discarded, because its caller has gone.
const RESULT_TTL: Duration = Duration::from_secs(10);

/// The installation whose result no caller has received yet. Its task also returns the time of its end.
type Current = Arc<Mutex<Option<(InstallRequest, JoinHandle<(io::Result<Vec<String>>, Instant)>)>>>;

pub(super) fn routes() -> Router {
    Router::new().route(INSTALL_HERE, post(install)).with_state(Current::default())
}

async fn install(State(current): State<Current>, Json(request): Json<InstallRequest>) -> Json<Installation> {
    let finishing = async {
        let mut current = current.lock().await;
        let names = request.names.clone();
        let (_, task) = current.get_or_insert_with(|| {
            (request.clone(), spawn_blocking(move || (software::install(&names), Instant::now())))
        });
        let (result, end) = task.await.unwrap_or_else(|error| (Err(error.into()), Instant::now()));
        tracing::info!(?result, "an installation of software has ended");
        // If it was that of another caller, the next request starts ours.
        current.take().filter(|(ended, _)| *ended == request && end.elapsed() < RESULT_TTL).map(|_| Installation {
            is_finished: true,
            failure: result.as_ref().err().map(ToString::to_string),
            packages: result.unwrap_or_default(),
        })
    };
    Json(tokio::time::timeout(WAIT, finishing).await.ok().flatten().unwrap_or_default())
}
