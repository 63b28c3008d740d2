//! The route where pacemakers read this node's statistics.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use common::api::statistics::{QUERY_NODE, Question};
use tokio::sync::Semaphore;

use crate::clock::now;
use crate::statistics::Statistics;

/// Requests that are handled at the same time; others wait. A month of a busy node is half a gigabyte to read.
const ANSWERS_MAX: usize = 2;

/// The state of the route.
struct StatisticsRoute {
    statistics: Statistics,
    permits: Semaphore,
}

/// The route.
pub(super) fn routes(statistics: Statistics) -> Router {
    let route = StatisticsRoute { statistics, permits: Semaphore::new(ANSWERS_MAX) };
    Router::new().route(QUERY_NODE.path, get(handle_query)).with_state(Arc::new(route))
}

async fn handle_query(State(route): State<Arc<StatisticsRoute>>, Query(query): Query<Question>) -> Response {
    let _permit = route.permits.acquire().await;
    let statistics = route.statistics.clone();
    match host::spawn_blocking(move || statistics.answer(&query, now()).to_bytes()).await {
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
