//! The node's HTTP port, which all roles share.
//!
//! The port accepts connections from the start. Each role adds its routes when it has started, and earlier requests
//! wait for it. The port itself owns `/metrics` (one document for all roles) and `/healthz` (which roles are running);
//! everything else belongs to the roles.

pub(crate) mod api_proxy;
mod disk;
mod listener;
mod machine;
mod readers;
mod statistics;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Json, Router};
use common::api::{PROBLEM_CONTENT_TYPE, PROTOCOL_HEADER, Problem};
use common::metrics::Names;
use common::protocol::ProtocolVersion;
use node::Gate;
use node::tls::{PeerIdentity, Tls};
use pacemaker_client::Client;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use crate::http::readers::{MetricsAccess, Readers};
use crate::statistics::Statistics;

/// The content type of Prometheus' text format, as `OpenMetrics` defines it.
const METRICS_CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Where the pacemaker reports that it is ready.
const READINESS_PATH: &str = "/readyz";

/// How long a request waits for a role that is starting, such as a pacemaker that replays its log. Less than clients
/// wait for a response.
const START_LIMIT: Duration = Duration::from_secs(10);

/// Returns the metrics of one role, without the closing line.
pub(crate) type Metrics = Arc<dyn Fn(Names) -> String + Send + Sync>;

/// The machine behind a port.
pub(crate) struct Machine {
    /// The node's TLS identity; `None` without certificates.
    pub(crate) tls: Option<Tls>,
    /// The pacemakers, which check tokens.
    pub(crate) pacemakers: Client,
    /// The node's data directory.
    pub(crate) data: PathBuf,
    /// The node's statistics.
    pub(crate) statistics: Statistics,
    /// Decides who may read the statistics and check the disk.
    pub(crate) gate: Gate,
}

/// A port that serves the routes of all running roles.
#[derive(Clone)]
pub struct Port {
    served: watch::Sender<ServedRoutes>,
}

#[derive(Clone, Default)]
struct ServedRoutes {
    /// The merged routes of all roles.
    routes: Router,
    roles: Vec<Role>,
    /// Roles that have not started yet.
    expected: Vec<&'static str>,
    /// Roles that have failed and will be restarted at an unknown time.
    missing: Vec<&'static str>,
    /// Delays the report that the node is ready.
    is_deferred: bool,
    /// Metrics of the machine, independent of its roles.
    machine: Vec<Metrics>,
}

/// The routes and metrics of a running role.
#[derive(Clone)]
struct Role {
    name: &'static str,
    routes: Router,
    metrics: Metrics,
}

impl ServedRoutes {
    /// Adds a running role, or removes it with `None`.
    fn set_role(&mut self, name: &'static str, role: Option<Role>) {
        self.roles.retain(|role| role.name != name);
        self.expected.retain(|expected| *expected != name);
        self.missing.retain(|missing| *missing != name);
        match role {
            Some(role) => self.roles.push(role),
            None => self.missing.push(name),
        }

        // Adding the fallback copies all routes, so it must not happen for each request.
        self.routes = self
            .roles
            .iter()
            .map(|role| role.routes.clone())
            .fold(Router::new(), Router::merge)
            .fallback(return_unrouted);
    }
}

common::debug_fields!(Port);

impl Port {
    /// Creates a port that waits for these roles.
    pub(crate) fn expecting(roles: &[&'static str]) -> Self {
        let served = ServedRoutes {
            routes: Router::new().fallback(return_unrouted),
            expected: roles.to_vec(),
            ..ServedRoutes::default()
        };
        Self { served: watch::Sender::new(served) }
    }

    /// Adds a role that has started.
    pub(crate) fn add(&self, role: &'static str, routes: Router, metrics: Metrics) {
        let started = Role { name: role, routes, metrics };
        self.served.send_modify(|served| served.set_role(role, Some(started)));
    }

    /// Removes a role that has failed and will be restarted.
    pub(crate) fn remove(&self, role: &'static str) {
        self.served.send_modify(|served| served.set_role(role, None));
    }

    /// Adds metrics of the machine.
    pub(crate) fn add_metrics(&self, metrics: Metrics) {
        self.served.send_modify(|served| served.machine.push(metrics));
    }

    /// Makes `/readyz` wait for [`ready`](Self::ready), because more must happen than starting the roles.
    #[must_use]
    pub(crate) fn defer_ready(self) -> Self {
        self.served.send_modify(|served| served.is_deferred = true);
        self
    }

    /// Lets `/readyz` respond.
    pub fn ready(&self) {
        self.served.send_modify(|served| served.is_deferred = false);
    }

    /// Serves until the shutdown, with TLS if the machine has certificates.
    pub(crate) async fn serve(
        self,
        listener: TcpListener,
        machine: Machine,
        shutdown: CancellationToken,
    ) -> Result<(), !> {
        let Machine { tls, pacemakers, data, statistics, gate } = machine;
        let readers = Readers::new(pacemakers, tls.clone());
        let node_tls = tls.clone();
        let for_pacemakers = statistics::routes(statistics).merge(disk::routes(data.clone()));
        self.add_metrics(Arc::new(move |_| machine::metrics(&data, node_tls.as_ref())));

        let health_port = self.clone();
        let metrics_port = self.clone();
        let ready_port = self.clone();
        let fallback_port = self;
        let routes = Router::new()
            .route("/healthz", get(move || async move { health_port.health() }))
            .route(
                READINESS_PATH,
                get(move |request: Request| async move { ready_port.check_readiness(request).await }),
            )
            .route(
                "/metrics",
                get(move |headers: HeaderMap| async move { metrics_port.metrics(readers.access_for(&headers).await) }),
            )
            .merge(for_pacemakers.route_layer(from_fn_with_state(gate, authorize)))
            .fallback(move |request: Request| async move { fallback_port.dispatch(request).await });

        listener::serve(listener, tls, routes, shutdown).await;
        Ok(())
    }

    fn health(&self) -> Response {
        let served = self.served.borrow();
        let running: Vec<&str> = served.roles.iter().map(|role| role.name).collect();
        let starting = [&served.expected[..], &served.missing].concat();
        let status = if starting.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        let body = serde_json::json!({ "running": running, "starting": starting });
        (status, Json(body)).into_response()
    }

    /// Forwards the request to the pacemaker once the node has done everything else.
    async fn check_readiness(&self, request: Request) -> Response {
        let mut changes = self.served.subscribe();
        let is_deferred = timeout(START_LIMIT, changes.wait_for(|served| !served.is_deferred)).await.is_err();
        if is_deferred {
            return still_starting_response(READINESS_PATH);
        }
        self.dispatch(request).await
    }

    fn metrics(&self, access: MetricsAccess) -> Response {
        let served = self.served.borrow().clone();
        let missing = served.expected.iter().chain(&served.missing);
        let running = served.roles.iter().map(|role| (role.name, true));
        let mut text = machine::roles(running.chain(missing.map(|role| (*role, false))));
        text += &machine::token(access);

        let role_metrics = served.roles.iter().map(|role| &role.metrics);
        for metrics in role_metrics.chain(&served.machine) {
            text += &metrics(access.names());
        }
        text.push_str("# EOF\n");
        ([(header::CONTENT_TYPE, METRICS_CONTENT_TYPE)], text).into_response()
    }

    /// Passes a request to the roles. If none has a route for it, waits for roles that are starting.
    async fn dispatch(&self, mut request: Request) -> Response {
        let path = request.uri().path().to_owned();
        let mut changes = self.served.subscribe();
        loop {
            let served = changes.borrow_and_update().clone();
            let mut response = match served.routes.oneshot(request).await {
                Ok(response) => response,
                Err(never) => match never {},
            };

            let Some(UnroutedRequest(returned)) = response.extensions_mut().remove() else {
                return response;
            };
            let returned = returned.lock().take();
            match returned {
                Some(returned) if !served.expected.is_empty() => request = returned,
                Some(_) if !served.missing.is_empty() => return still_starting_response(&path),
                Some(returned) => {
                    return pacemaker::not_found_page(&returned).unwrap_or_else(|| not_found(&path));
                }
                None => return not_found(&path),
            }

            if timeout(START_LIMIT, changes.changed()).await.is_err() {
                return still_starting_response(&path);
            }
        }
    }
}

/// Accepts requests with a permitted certificate or bearer token.
async fn authorize(State(gate): State<Gate>, request: Request, next: Next) -> Response {
    let peer = request.extensions().get::<PeerIdentity>();
    if gate.admits(peer, request.headers()) {
        return next.run(request).await;
    }
    problem(
        StatusCode::UNAUTHORIZED,
        "unauthorized",
        "A valid bearer token or a pacemaker's certificate is needed.",
        "to read a node's figures, ask a pacemaker at /v1/statistics or /v1/cluster/disks".to_owned(),
    )
}

/// Carries a request for which no role has a route back to the port, inside the response.
#[derive(Clone)]
struct UnroutedRequest(Arc<Mutex<Option<Request>>>);

async fn return_unrouted(request: Request) -> Response {
    let mut response = StatusCode::NOT_FOUND.into_response();
    let unrouted = UnroutedRequest(Arc::new(Mutex::new(Some(request))));
    response.extensions_mut().insert(unrouted);
    response
}

fn still_starting_response(path: &str) -> Response {
    problem(
        StatusCode::SERVICE_UNAVAILABLE,
        "starting",
        "The node is starting.",
        format!("{path} is not available yet; try again in a moment"),
    )
}

fn not_found(path: &str) -> Response {
    problem(
        StatusCode::NOT_FOUND,
        "path_not_found",
        "There is nothing at this path.",
        format!("{path} is not part of the API; /v1/openapi.json describes it"),
    )
}

fn problem(status: StatusCode, code: &str, title: &str, detail: String) -> Response {
    let body = Problem::new(status.as_u16(), code, title, detail);
    let mut response = (status, Json(body)).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(PROBLEM_CONTENT_TYPE));
    // Otherwise, a client would take a node without a pacemaker for a pacemaker that is too old.
    response.headers_mut().insert(PROTOCOL_HEADER, ProtocolVersion::CURRENT.0.into());
    response
}

#[cfg(test)]
mod tests;
