//! A pacemaker that knows only routes, certificates and reports.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use common::api::DRAINING;
use common::api::certificates::FOR_ROUTERS;
use common::assignment::{Report, RouterReport};
use common::certificate::{Certificate, Certificates};
use common::id::{Generation, InstanceId};
use common::routing_table::{Route, RoutingTable};
use tokio::net::TcpListener;
use tokio::sync::watch;

/// How long its watches block; short, so that tests see several.
const WATCH: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Shared {
    table: watch::Sender<RoutingTable>,
    certificates: watch::Sender<Certificates>,
    reports: Arc<Mutex<Vec<RouterReport>>>,
    /// The cluster that the last report claims to belong to.
    cluster: Arc<Mutex<String>>,
    /// Tables given so far.
    tables: Arc<AtomicUsize>,
    /// True while the router's node counts as removed.
    removed: watch::Sender<bool>,
    /// True while the router's node is drained.
    draining: Arc<AtomicBool>,
}

pub(crate) struct Pacemaker {
    address: SocketAddr,
    shared: Shared,
    server: tokio::task::JoinHandle<()>,
    /// True while it takes requests and answers none.
    hanging: Arc<watch::Sender<bool>>,
}

#[derive(serde::Deserialize)]
struct After {
    #[serde(default)]
    after: Generation,
    /// If `false`, the response comes at once. A response without a table then means that the cluster is not known yet.
    wait: Option<bool>,
}

impl Pacemaker {
    pub(crate) async fn start() -> Self {
        Self::serve(Shared {
            table: watch::Sender::new(RoutingTable::default()),
            certificates: watch::Sender::new(Certificates::default()),
            reports: Arc::default(),
            cluster: Arc::default(),
            tables: Arc::default(),
            removed: watch::Sender::new(false),
            draining: Arc::default(),
        })
        .await
    }

    /// Another pacemaker of the same cluster, which has its own address and can hang separately.
    pub(crate) async fn start_peer(&self) -> Self {
        Self::serve(self.shared.clone()).await
    }

    async fn serve(shared: Shared) -> Self {
        let listener = TcpListener::bind(testing::reserved_address()).await.unwrap();
        let address = listener.local_addr().unwrap();
        let hanging: Arc<watch::Sender<bool>> = Arc::default();
        let routes = Router::new()
            .route("/v1/routes", get(watch_routes))
            .route(FOR_ROUTERS.path, get(watch_certificates))
            .route("/v1/reports", post(receive_report))
            .layer(from_fn_with_state(Arc::clone(&hanging), wait_while_hanging))
            .with_state(shared.clone());

        let server = tokio::spawn(async move {
            axum::serve(listener, routes).await.unwrap();
        });
        Self { address, shared, server, hanging }
    }

    /// Takes requests and answers none of them, or answers again.
    pub(crate) fn hang(&self, hangs: bool) {
        self.hanging.send_replace(hangs);
    }

    /// Sets whether the pacemaker answers that the router's node was removed.
    pub(crate) fn remove_node(&self, is_removed: bool) {
        self.shared.removed.send_replace(is_removed);
    }

    /// Sets whether the responses to reports say that the router's node is being drained.
    pub(crate) fn drain_node(&self, is_draining: bool) {
        self.shared.draining.store(is_draining, Ordering::SeqCst);
    }

    /// The cluster that the last report claims to belong to.
    pub(crate) fn reported_cluster(&self) -> String {
        self.shared.cluster.lock().unwrap().clone()
    }

    /// How often a table has been given.
    pub(crate) fn tables_served(&self) -> usize {
        self.shared.tables.load(Ordering::SeqCst)
    }

    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(crate) fn publish(&self, routes: &[(&str, Route)]) -> Generation {
        let generation = Generation(self.shared.table.borrow().generation.0 + 1);
        self.shared.table.send_replace(super::table(generation, routes));
        generation
    }

    /// Publishes these certificates; the other fields of `Certificates` keep their values.
    pub(crate) fn publish_certs(&self, certificates: &[&Certificate]) -> Generation {
        self.change_certificates(|published| {
            published.certificates = certificates.iter().map(|certificate| (*certificate).clone().into()).collect();
        })
    }

    /// Changes the certificates, and publishes them with the next generation.
    pub(crate) fn change_certificates(&self, change: impl FnOnce(&mut Certificates)) -> Generation {
        let certificates = &self.shared.certificates;
        certificates.send_modify(|certificates| {
            certificates.generation.0 += 1;
            change(certificates);
        });
        certificates.borrow().generation
    }

    /// Publishes exactly this table, whatever its generation.
    pub(crate) fn publish_table(&self, table: RoutingTable) {
        self.shared.table.send_replace(table);
    }

    pub(crate) fn last_report(&self) -> Option<RouterReport> {
        self.shared.reports.lock().unwrap().last().cloned()
    }

    pub(crate) fn reports(&self) -> Vec<RouterReport> {
        self.shared.reports.lock().unwrap().clone()
    }

    /// Requests in flight to `instance`, as last reported.
    pub(crate) fn in_flight(&self, instance: u64) -> Option<u64> {
        let report = self.last_report()?;
        Some(report.in_flight.get(&InstanceId(instance)).copied().unwrap_or(0))
    }
}

impl Drop for Pacemaker {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn wait_while_hanging(State(hanging): State<Arc<watch::Sender<bool>>>, request: Request, next: Next) -> Response {
    let mut is_hanging = hanging.subscribe();
    is_hanging.wait_for(|hangs| !hangs).await.unwrap();
    let answer = next.run(request).await;
    is_hanging.wait_for(|hangs| !hangs).await.unwrap();
    answer
}

async fn watch_routes(State(shared): State<Shared>, Query(query): Query<After>) -> Response {
    let mut table = shared.table.subscribe();
    let mut removed = shared.removed.subscribe();
    let newer = table.wait_for(|table| table.generation > query.after);
    let timeout = match query.wait {
        Some(false) => Duration::ZERO,
        _ => WATCH,
    };

    let answer = tokio::select! {
        biased;
        _ = removed.wait_for(|is_removed| *is_removed) => {
            return node_removed();
        }
        answer = tokio::time::timeout(timeout, newer) => answer,
    };

    match answer {
        Ok(Ok(table)) => {
            shared.tables.fetch_add(1, Ordering::SeqCst);
            Json(&*table).into_response()
        }
        Ok(Err(_)) | Err(_) => StatusCode::NO_CONTENT.into_response(),
    }
}

fn node_removed() -> Response {
    let problem = serde_json::json!({
        "type": "about:blank",
        "title": "The node was removed from the cluster.",
        "status": 403,
        "code": "node_removed",
        "detail": "Node 1 was removed.",
    });
    (StatusCode::FORBIDDEN, Json(problem)).into_response()
}

async fn watch_certificates(State(shared): State<Shared>, Query(query): Query<After>) -> Response {
    let mut certificates = shared.certificates.subscribe();
    let newer = certificates.wait_for(|certificates| certificates.generation > query.after);
    let mut removed = shared.removed.subscribe();

    let answer = tokio::select! {
        biased;
        _ = removed.wait_for(|is_removed| *is_removed) => return node_removed(),
        answer = tokio::time::timeout(WATCH, newer) => answer,
    };

    match answer {
        Ok(Ok(certificates)) => Json(&*certificates).into_response(),
        Ok(Err(_)) | Err(_) => StatusCode::NO_CONTENT.into_response(),
    }
}

async fn receive_report(State(shared): State<Shared>, Json(report): Json<Report>) -> Response {
    *shared.cluster.lock().unwrap() = report.cluster;
    shared.reports.lock().unwrap().extend(report.router);
    if shared.draining.load(Ordering::SeqCst) {
        return (StatusCode::NO_CONTENT, [(DRAINING, "true")]).into_response();
    }
    StatusCode::NO_CONTENT.into_response()
}
