//! The heart's routes in the node's API: the [output of instances](instance_logs), and one-off commands. They are for
//! pacemakers that present their certificate, and for bearers of a token whose hash is configured.

mod assets;
mod instance_logs;
mod pages;
mod probes;
mod software;
mod tools;
mod wake;
mod written_files;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Json, Router};
use bytes::Bytes;
use common::api::runs::{HEART_RUN, HeartRun};
use common::api::{PROBLEM_CONTENT_TYPE, Problem};
use common::frames::{FrameKind, Frames};
use futures_util::future::ready;
use futures_util::{StreamExt as _, stream};
use node::Gate;
use node::tls::PeerIdentity;
use tokio::sync::{Semaphore, mpsc};

use crate::instances::execute::Executor;
use crate::instances::one_off;
use crate::instances::sync::WakeRequest;
use crate::process::kind::is_ssh_session;

/// The state of the route for one-off commands.
#[derive(Debug)]
struct Runs {
    executor: Executor,
    permits: Arc<Semaphore>,
    /// The separate permits for SSH sessions, which must not keep backups and deployments from running.
    sessions: Arc<Semaphore>,
}

/// The heart's routes, and the receiver of the requests for sleeping instances.
pub(crate) fn routes(executor: &Executor, token_hashes: Vec<String>) -> (Router, mpsc::Receiver<WakeRequest>) {
    let gate = Gate::new(token_hashes);
    let (wake_routes, requests) = wake::routes(gate.clone(), executor);
    let asset_routes = assets::routes(gate.clone(), executor.directories.clone());
    let runs = Runs { executor: executor.clone(), permits: one_off::permits(), sessions: one_off::permits() };

    let routes = Router::new()
        .route(HEART_RUN.path, post(run))
        .layer(DefaultBodyLimit::disable())
        .with_state(Arc::new(runs))
        .merge(instance_logs::routes(executor.directories.clone()))
        .merge(probes::routes(&executor.directories))
        .merge(software::routes())
        .merge(tools::routes(executor.clone()))
        .merge(pages::routes(executor.clone()))
        .merge(written_files::routes(executor.directories.clone()))
        .route_layer(from_fn_with_state(gate, authorize));

    (routes.merge(wake_routes).merge(asset_routes), requests)
}

async fn authorize(State(gate): State<Gate>, request: Request, next: Next) -> Response {
    if gate.admits(request.extensions().get::<PeerIdentity>(), request.headers()) {
        return next.run(request).await;
    }
    problem(
        StatusCode::UNAUTHORIZED,
        "unauthorized",
        "A valid bearer token or a pacemaker's certificate is needed.",
        "to query a heart, send `Authorization: Bearer <token>`",
    )
}

/// Runs a one-off command, which the first frame describes.
async fn run(State(runs): State<Arc<Runs>>, body: Body) -> Response {
    let chunks = body.into_data_stream().take_while(|chunk| ready(chunk.is_ok()));
    let mut chunks = chunks.filter_map(|chunk| ready(chunk.ok())).boxed();
    let mut frames = Frames::default();

    let begin: Option<HeartRun> = loop {
        match frames.next_frame() {
            Ok(Some((FrameKind::Begin, content))) => break serde_json::from_slice(&content).ok(),
            Ok(None) => match chunks.next().await {
                Some(chunk) => frames.push(&chunk),
                None => break None,
            },
            Ok(Some(_)) | Err(_) => break None,
        }
    };
    let Some(begin) = begin else {
        return problem(
            StatusCode::BAD_REQUEST,
            "run_invalid",
            "The request is invalid.",
            "running a command: the first frame must describe the command",
        );
    };

    let permits = if is_ssh_session(&begin) { &runs.sessions } else { &runs.permits };
    let Ok(permit) = Arc::clone(permits).try_acquire_owned() else {
        return problem(
            StatusCode::TOO_MANY_REQUESTS,
            "too_many_runs",
            "Too many commands are running on this node.",
            &format!(
                "{} commands are running on this node, which is the limit: wait until one has ended",
                one_off::RUNS_MAX
            ),
        );
    };

    let rest = stream::iter([Bytes::from(frames.into_rest())]).chain(chunks);
    let output = one_off::begin(&runs.executor, begin, rest, permit);
    Body::from_stream(output.into_stream()).into_response()
}

fn problem(status: StatusCode, code: &str, title: &str, detail: &str) -> Response {
    let problem = Problem::new(status.as_u16(), code, title, detail);
    let headers = [(header::CONTENT_TYPE, PROBLEM_CONTENT_TYPE)];
    (status, headers, Json(problem)).into_response()
}
