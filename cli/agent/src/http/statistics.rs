//! The route where pacemakers read this node's statistics.

use std::sync::Arc;

use axum::extract::{Query, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::api::statistics::OF_NODE;
use common::api::{PROBLEM_CONTENT_TYPE, Problem};
use common::statistics::Question;
use pacemaker_client::Gate;
use pacemaker_client::tls::PeerIdentity;
use tokio::sync::Semaphore;

use crate::clock::now;
use crate::statistics::Statistics;

/// Requests that are handled at the same time; others wait. A month of a busy node is half a gigabyte to read.
const ANSWERS_MAX: usize = 2;

/// The state of the route.
struct StatisticsRoute {
    statistics: Statistics,
    places: Semaphore,
}

/// The route, for clients that `gate` admits.
pub(super) fn routes(statistics: Statistics, gate: Gate) -> Router {
    let asked = StatisticsRoute {
        statistics,
        places: Semaphore::new(ANSWERS_MAX),
    };
    Router::new()
        .route(OF_NODE.path, get(answer))
        .route_layer(from_fn_with_state(gate, authorize))
        .with_state(Arc::new(asked))
}

/// Accepts requests with a permitted certificate or bearer token.
async fn authorize(State(gate): State<Gate>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<PeerIdentity>();
    if gate.admits(peer, request.headers()) {
        return next.run(request).await;
    }
    let status = StatusCode::UNAUTHORIZED;
    let problem = Problem {
        status: status.as_u16(),
        code: "unauthorized".to_owned(),
        title: "A valid bearer token or a pacemaker's certificate is needed.".to_owned(),
        detail: "to read a node's statistics, ask a pacemaker at /v1/statistics".to_owned(),
        faults: Vec::new(),
    };
    let headers = [(header::CONTENT_TYPE, PROBLEM_CONTENT_TYPE)];
    (status, headers, Json(problem)).into_response()
}

async fn answer(
    State(asked): State<Arc<StatisticsRoute>>,
    Query(question): Query<Question>,
) -> Response {
    let _place = asked.places.acquire().await;
    let statistics = asked.statistics.clone();
    let reading = move || statistics.answer(&question, now()).to_bytes();
    match tokio::task::spawn_blocking(reading).await {
        Ok(bytes) => {
            let headers = [(header::CONTENT_TYPE, "application/octet-stream")];
            (headers, bytes).into_response()
        }
        Err(error) => {
            tracing::error!(%error, "could not read the statistics");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}
