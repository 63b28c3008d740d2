//! The routes at which the leader requests a page from an instance, and has a hung one killed.

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use common::api::conditions::{KILL_HUNG, PageRequest, PageResponse, REQUEST_PAGE};
use common::id::InstanceId;

use crate::instances::execute::Executor;

pub(super) fn routes(executor: Executor) -> Router {
    Router::new()
        .route(REQUEST_PAGE, post(get_page))
        .route(KILL_HUNG, post(kill))
        .with_state(executor)
}

async fn get_page(
    State(executor): State<Executor>,
    Path(instance): Path<InstanceId>,
    Json(request): Json<PageRequest>,
) -> Result<Json<PageResponse>, StatusCode> {
    let server = executor.servers.lock().get(&instance).cloned();
    let mut response = server.ok_or(StatusCode::CONFLICT)?.get(&request).await;
    if !response.works() {
        response.output_tail = executor.final_output(instance).await;
    }
    Ok(Json(response))
}

async fn kill(
    State(executor): State<Executor>,
    Path(instance): Path<InstanceId>,
    Json(reason): Json<String>,
) -> Json<bool> {
    let run = executor
        .servers
        .lock()
        .get(&instance)
        .map(|server| server.run);
    Json(match run {
        Some(run) => executor.kill_hung(instance, run, reason).await,
        None => false,
    })
}
