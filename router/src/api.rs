//! The router's routes on the node's API port, for pacemakers and operators.
//!
//! Open to pacemakers with their certificate, and to tokens whose hash is configured.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use common::api::logs::{NodeLogSearch, ROUTER_SEARCH};
use common::api::{PROBLEM_CONTENT_TYPE, Problem, instances};
use common::id::{Generation, InstanceId};
use futures_util::future::join_all;
use node::Gate;
use node::tls::PeerIdentity;
use serde::Serialize;

use crate::statistics::access_log;
use crate::worker::Shared;

/// The most connections that one request may open; pacemakers ask about fewer instances.
const PROBES_MAX: usize = 512;

/// The routing table that this router uses.
#[derive(Debug, Serialize)]
struct TableView {
    /// The newest table that this router has.
    generation: Generation,
    /// The oldest table that any worker still uses.
    applied: Generation,
    /// The table that each worker uses.
    workers: Vec<Generation>,
    /// The number of hostnames and wildcards.
    routes: usize,
    /// Milliseconds since a pacemaker last responded.
    age_ms: u64,
}

/// The routes, which the agent merges with those of other roles.
pub(crate) fn routes(shared: Arc<Shared>, data_dir: PathBuf, token_hashes: Vec<String>) -> Router {
    let requests = move |Json(requested): Json<NodeLogSearch>| async {
        Body::from_stream(logs::json_lines(move || access_log::search(&data_dir, requested)))
    };
    Router::new()
        .route("/v1/router/table", get(table))
        .route(instances::ROUTER_PROBES.path, post(probe))
        .route(ROUTER_SEARCH.path, post(requests))
        .route_layer(from_fn_with_state(Gate::new(token_hashes), authorize))
        .with_state(shared)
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
        title: "A valid bearer token is needed.".to_owned(),
        detail: "to query a router, send `Authorization: Bearer <token>`".to_owned(),
        faults: Vec::new(),
        dry_run: None,
    };
    let headers = [(header::CONTENT_TYPE, PROBLEM_CONTENT_TYPE)];
    (status, headers, Json(problem)).into_response()
}

async fn table(State(shared): State<Arc<Shared>>) -> Json<TableView> {
    let current = shared.tables.current.load();
    Json(TableView {
        generation: current.generation,
        applied: shared.tables.applied(),
        workers: shared.tables.applied_by_worker(),
        routes: current.len(),
        age_ms: u64::try_from(shared.tables.staleness().as_millis()).unwrap_or(u64::MAX),
    })
}

/// Checks whether these instances accept connections; the next report contains the results.
async fn probe(State(shared): State<Arc<Shared>>, Json(requested): Json<BTreeSet<InstanceId>>) -> StatusCode {
    let table = shared.tables.current.load_full();
    let backends = table.backends.iter().filter(|backend| requested.contains(&backend.instance)).take(PROBES_MAX);
    join_all(backends.map(|backend| backend.reach.probe(&shared.dialer, backend.address))).await;
    shared.tables.changed.notify_one();
    StatusCode::NO_CONTENT
}
