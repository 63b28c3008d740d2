//! The route with which pacemakers install software on this node.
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
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The age at which a result is discarded, because its caller has gone.
const RESULT_TTL: Duration = Duration::from_secs(10);

/// The installation whose result no caller has received yet.
type CurrentInstallation = Arc<Mutex<Option<PendingInstallation>>>;

/// An installation that runs in the background, or has ended.
struct PendingInstallation {
    request: InstallRequest,
    /// Returns the installed packages, and the time at which the installation ended.
    task: JoinHandle<(io::Result<Vec<String>>, Instant)>,
}

pub(super) fn routes() -> Router {
    Router::new().route(INSTALL_HERE, post(install)).with_state(CurrentInstallation::default())
}

async fn install(
    State(current): State<CurrentInstallation>,
    Json(request): Json<InstallRequest>,
) -> Json<Installation> {
    let finishing = async {
        let mut current = current.lock().await;
        let names = request.names.clone();
        let pending = current.get_or_insert_with(|| PendingInstallation {
            request: request.clone(),
            task: spawn_blocking(move || (software::install(&names), Instant::now())),
        });

        let task = &mut pending.task;
        let (result, ended_at) = task.await.unwrap_or_else(|error| (Err(error.into()), Instant::now()));
        tracing::info!(?result, "an installation of software has ended");

        // If another caller had started this installation, the next request starts ours.
        let is_ours = current.take().is_some_and(|ended| ended.request == request);
        if !is_ours || ended_at.elapsed() >= RESULT_TTL {
            return None;
        }

        Some(Installation {
            is_finished: true,
            failure: result.as_ref().err().map(ToString::to_string),
            packages: result.unwrap_or_default(),
        })
    };

    // The default says that the installation has not finished, so the caller asks again.
    Json(tokio::time::timeout(WAIT_MAX, finishing).await.ok().flatten().unwrap_or_default())
}
