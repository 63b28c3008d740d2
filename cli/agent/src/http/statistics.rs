//! The route where pacemakers read this node's statistics.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::statistics::{OF_NODE, Question};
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

/// The route.
pub(super) fn routes(statistics: Statistics) -> Router {
    let asked = StatisticsRoute {
        statistics,
        places: Semaphore::new(ANSWERS_MAX),
    };
    Router::new()
        .route(OF_NODE.path, get(answer))
        .with_state(Arc::new(asked))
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
