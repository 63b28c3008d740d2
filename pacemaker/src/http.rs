//! The HTTP API: one table of endpoints, from which both the router and the OpenAPI document are built.
//!
//! Handlers are thin: they parse, read the replica or propose a command, and answer. Nothing is decided here.

mod account;
mod application_names;
mod applications;
mod authentication;
mod backup_files;
mod backup_tables;
mod backups;
mod buckets;
mod certificates;
mod changes;
mod clocks;
mod cluster;
mod cluster_backups;
mod comparison;
mod crons;
mod definitions;
mod deployments;
mod disks;
mod dns;
mod documents;
mod domains;
mod endpoint;
mod error;
mod extract;
mod fresh;
mod git;
mod hooks;
mod hostnames;
mod images;
mod imports;
mod isolation;
mod jobs;
mod join;
mod keep;
mod listen;
mod log_drains;
mod log_search;
mod losses;
mod moves;
mod network;
mod nodes;
mod notifications;
mod offers;
mod openapi;
mod packages;
mod passwords;
mod peer;
mod plans;
mod previews;
mod problems;
mod proofs;
mod protection;
mod protocol;
mod read_only;
mod recovery;
mod registries;
mod rehearsals;
mod replicas;
mod reports;
mod repositories;
mod routes;
mod rules;
mod runs;
mod runtimes;
mod scopes;
mod second_factor;
mod services;
mod sessions;
mod settings;
mod ssh_keys;
mod standby;
mod statistics;
mod table;
mod tokens;
mod unmasked_secrets;
mod upgrades;
mod usage;
mod user_tokens;
mod users;
mod values;
mod visitor;
mod watch;
mod why;
mod workspaces;
mod written_files;

pub(crate) use self::keep::{hidden_files, search_data};
pub(crate) use self::log_search::masked_requests;
pub(crate) use self::written_files::backups::{keeping_deletion, nightly_keeping};
pub(crate) use self::written_files::check_space;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get};
use axum::serve::ListenerExt as _;
use common::api::BODY_MAX_BYTES;
use common::api::comparison::dry_run_path;
use common::metrics::Names;
use common::public_url::RouterPorts;
use http::{HeaderName, StatusCode};
use node::tls::Tls;
use pacemaker_core::command::Command;
use pacemaker_raft::peer::Peers;
use pacemaker_raft::{Proposer, Replica};
use pacemaker_views::protection::policy::Policy;
use pacemaker_views::routes::addresses;
use pacemaker_views::routes::table::api_hostname;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceBuilder;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::request_id::{MakeRequestUuid, PropagateRequestIdLayer, SetRequestIdLayer};
use tower_http::trace::TraceLayer;

use crate::auth::authority::Authority;
use crate::auth::passwords::Passwords;
use crate::consensus::membership::Members;
use crate::consensus::peer_requests::Pacemakers;
use crate::context::ClusterContext;
use crate::data::BackupRunner;
use crate::data::backups::cluster::BackupWriter;
use crate::duties::health::Examiner;
use crate::duties::notifications::Sender;
use crate::http::authentication::{Gate, LoginThrottle};
use crate::storage::blobs::{CronLogs, JobLogs, Packages};

pub(crate) use crate::http::authentication::{Attempts, TokenUses};
pub(crate) use crate::http::certificates::Certificates;
use crate::http::endpoint::Route;
pub(crate) use crate::http::error::ApiResult;
use crate::http::error::Failure;
use crate::http::fresh::ReadBarrier;
pub(crate) use crate::http::problems::{Observer, note_onsets};
use crate::http::protection::guard::{self, Guard};

use crate::leader::Leader;
use crate::monitoring::metrics::Metrics;
use crate::monitoring::statistics::StatisticsCollector;
use crate::nodes::one_off::OneOffs;
use crate::nodes::requests::NodeRequests;
use crate::storage::instance_logs::InstanceLogs;
use crate::wall_clock::WallClock;

/// How long open connections may take to finish when the server stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits for the leader, so that it sees what was created a moment ago.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// Identifies a request in logs, here and at the client.
const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The state that all handlers share.
pub(crate) struct Api {
    pub(crate) proposer: Proposer,
    pub(crate) replica: Arc<Replica>,
    pub(crate) leader: Leader,
    pub(crate) members: Members,
    /// A random number for this process. Nodes get changes only from the process that sent their last document.
    pub(crate) incarnation: u64,
    pub(crate) peers: Peers,
    /// The runtime that serves the connections of other pacemakers.
    pub(crate) raft_thread: Handle,
    /// Connections of other pacemakers, which outlive their requests.
    pub(crate) connections: TaskTracker,
    /// Clients for the HTTP APIs of the other pacemakers.
    pub(crate) pacemakers: Pacemakers,
    pub(crate) packages: Packages,
    pub(crate) job_logs: JobLogs,
    pub(crate) cron_logs: CronLogs,
    pub(crate) instance_logs: InstanceLogs,
    /// The clock by which crons are due.
    pub(crate) wall_clock: WallClock,
    pub(crate) metrics: Metrics,
    /// The commands of `pm` that run here for each user.
    pub(crate) sessions: crate::quota::Quota<String>,
    /// Clients for the hearts' APIs.
    pub(crate) nodes: NodeRequests,
    /// Asks nodes for their statistics.
    pub(crate) statistics: Arc<StatisticsCollector>,
    /// Looks up free disk space and the locks of databases.
    pub(crate) observer: Observer,
    /// Authenticates requests to hearts in clusters without certificates.
    pub(crate) node_token: String,
    /// This node's certificate and key; none in clusters without certificates.
    pub(crate) tls: Option<Tls>,
    /// Signs certificates; none in clusters without certificates.
    pub(crate) authority: Option<Arc<Authority>>,
    /// Records which tokens are used.
    pub(crate) token_uses: TokenUses,
    /// Limits attempts with wrong tokens.
    pub(crate) attempts: Attempts,
    /// What the login endpoints need.
    pub(crate) logins: Logins,
    /// Runs one-off commands, and seals the secrets of applications.
    pub(crate) context: ClusterContext,
    pub(crate) one_offs: OneOffs,
    /// Deploys newer images.
    pub(crate) image_updates: crate::duties::images::ImageUpdates,
    /// When the certificates of nodes expire.
    pub(crate) certificates: Certificates,
    /// This machine's key as a node.
    pub(crate) node_key: String,
    /// This pacemaker's number in the Raft group.
    pub(crate) member: u64,
    /// The routers' ports, for URLs.
    pub(crate) routers: RouterPorts,
    /// Set once everything that was acknowledged before the start has been applied.
    pub(crate) ready: AtomicBool,
    pub(crate) shutdown: CancellationToken,
    /// Canceled after `shutdown`, when this pacemaker stops answering its peers. Until another pacemaker leads, the
    /// peers must be able to reach this pacemaker, because they consider a pacemaker dead when its connections close.
    pub(crate) peer_shutdown: CancellationToken,
}

/// What the login endpoints need.
#[derive(Debug, Default)]
pub(crate) struct Logins {
    /// Slows down guessing of passwords.
    guesses: LoginThrottle,
    /// Compares passwords.
    passwords: Passwords,
    /// Tickets that sign a browser in to the console.
    tickets: Arc<pacemaker_console::Tickets>,
}

// Leaves out the token.
common::debug_fields!(Api);

impl Api {
    /// Proposes a command whose outcome is not part of the response.
    async fn submit(&self, command: Command) -> ApiResult<()> {
        self.propose(command).await.map(drop)
    }

    /// True when answers reflect everything that was ever acknowledged.
    pub(crate) fn is_ready(&self) -> bool {
        self.ready.load(Ordering::Acquire)
    }

    /// Waits until everything that was acknowledged has been applied here, but only briefly if there is no leader.
    async fn catch_up(&self) {
        let caught_up = tokio::time::timeout(CATCH_UP_TIMEOUT, self.proposer.barrier()).await;
        if !matches!(caught_up, Ok(Ok(()))) {
            tracing::debug!("no leader answered in time: deciding a request by the local state");
        }
    }

    /// The newest report of each node, from the leader.
    async fn reports(&self) -> Result<pacemaker_core::node_reports::NodeReports, pacemaker_raft::ProposeError> {
        self.leader.node_reports().await.map_err(|_| pacemaker_raft::ProposeError::NoLeader)
    }

    /// Reads and stores the backups of services.
    pub(crate) fn backups(&self) -> BackupRunner {
        BackupRunner {
            logs: self.job_logs.clone(),
            proposer: self.proposer.clone(),
            leader: self.leader.clone(),
            context: self.context.clone(),
            one_offs: self.one_offs.clone(),
            packages: self.packages.clone(),
            permits: Arc::default(),
        }
    }

    /// Examines instances and releases.
    pub(crate) fn examiner(&self) -> Examiner {
        Examiner {
            proposer: self.proposer.clone(),
            replica: Arc::clone(&self.replica),
            leader: self.leader.clone(),
            statistics: Arc::clone(&self.statistics),
            nodes: self.nodes.clone(),
            waker: self.one_offs.waker(),
        }
    }

    /// Sends notifications.
    pub(crate) fn sender(&self) -> Sender {
        Sender { replica: Arc::clone(&self.replica), sealer: Arc::clone(&self.context.sealer) }
    }

    /// Writes backups of the cluster; none without certificates, because there is no cluster to restore.
    pub(crate) fn backup_writer(&self) -> Option<BackupWriter> {
        Some(BackupWriter {
            proposer: self.proposer.clone(),
            replica: Arc::clone(&self.replica),
            packages: self.packages.clone(),
            authority: self.authority.clone()?,
        })
    }

    /// The address at which users and forges reach a path of the API or the console.
    fn public_url(&self, path: &str) -> String {
        let url = self.read(|state| {
            let host = api_hostname(state).unwrap_or_default();
            addresses::addresses(state, self.routers).url(&host)
        });
        format!("{}{path}", url.trim_end_matches('/'))
    }

    /// Fails while the leader cannot reach this pacemaker, whose state then stays behind.
    fn check_reachable(&self) -> ApiResult<()> {
        let Some(leader) = self.members.cut_off_leader() else {
            return Ok(());
        };
        Err(Failure::unavailable(
            "unreachable_pacemaker",
            format!(
                "The leader, node {leader}, cannot reach this pacemaker. Use another one; \
                 on this machine, open the API port in the firewall, or correct `advertise`."
            ),
        ))
    }
}

/// All endpoints, without a fallback.
pub(crate) fn router(api: &Arc<Api>) -> Router {
    let mut by_path: BTreeMap<String, MethodRouter<Arc<Api>>> = BTreeMap::new();
    for Route { declared, handler } in table::endpoints() {
        let gate = Gate { api: Arc::clone(api), access: declared.access, waits: declared.waits, route: declared.path };
        let mut handler = if declared.is_fresh {
            let fresh = ReadBarrier { api: Arc::clone(api), is_watch: declared.is_watch() };
            handler.layer(from_fn_with_state(fresh, fresh::middleware))
        } else {
            handler
        };

        let mut add = |path: String, handler: MethodRouter<Arc<Api>>| {
            let guarded = handler.layer(from_fn_with_state(gate.clone(), authentication::middleware));
            let merged = match by_path.remove(&path) {
                Some(others) => others.merge(guarded),
                None => guarded,
            };
            by_path.insert(path, merged);
        };

        if declared.is_compared {
            let dry_run = from_fn_with_state(Arc::clone(api), comparison::dry_run);
            add(dry_run_path(declared.path), handler.clone().layer(dry_run));
            handler = if comparison::consent::is_deployment(declared.path) {
                handler.layer(axum::middleware::from_fn(comparison::consent::pass_to_deployment))
            } else {
                handler.layer(from_fn_with_state(Arc::clone(api), comparison::consent::check_request))
            };
            handler = handler.layer(from_fn_with_state(Arc::clone(api), comparison::report));
        }

        if comparison::consent::destroys_data(&declared) {
            handler = handler.layer(axum::middleware::from_fn(comparison::consent::check_destruction));
        }

        let path = declared.path;
        let policy = declared.policy();
        if policy != Policy::Free {
            let guard = Guard { api: Arc::clone(api), endpoint: Arc::new(declared), policy };
            handler = handler.layer(from_fn_with_state(guard, guard::middleware));
        }
        add(path.to_owned(), handler);
    }

    let (of_applications, others): (Vec<_>, Vec<_>) =
        by_path.into_iter().partition(|(path, _)| application_names::covers(path));

    with_routes(api, others)
        .merge(application_names::routes(api, with_routes(api, of_applications).fallback(no_such_path)))
        // These are added as one layer, because the router boxes every layer that it is given, for each request.
        .layer(
            ServiceBuilder::new()
                .layer(SetRequestIdLayer::new(REQUEST_ID, MakeRequestUuid))
                .layer(PropagateRequestIdLayer::new(REQUEST_ID))
                .layer(TraceLayer::new_for_http().on_failure(()))
                .layer(CatchPanicLayer::custom(panic_response))
                .layer(DefaultBodyLimit::max(BODY_MAX_BYTES)),
        )
}

fn with_routes(api: &Arc<Api>, routes: Vec<(String, MethodRouter<Arc<Api>>)>) -> Router {
    let mut router = Router::new();
    for (path, methods) in routes {
        router = router.route(&path, methods.fallback(wrong_method));
    }
    router.with_state(Arc::clone(api))
}

/// The API and the console, which is a client of it.
pub(crate) fn routes(api: &Arc<Api>, manual: pacemaker_console::Manual) -> Router {
    let router = router(api);
    let proposer = api.proposer.clone();
    let console = pacemaker_console::routes(pacemaker_console::Console {
        api: router.clone(),
        changes: api.replica.changes(),
        has_leader: Box::new(move || proposer.has_leader()),
        manual,
        problems: pacemaker_console::Problems::default(),
        shutdown: api.shutdown.clone(),
        has_tls: api.tls.is_some(),
        tails: pacemaker_console::Tails::default(),
        tickets: Arc::clone(&api.logins.tickets),
        logins: Semaphore::new(pacemaker_console::LOGINS_MAX),
    });

    // This layer goes around both, because the console passes the visitor's address on to the API.
    let visitor = from_fn_with_state(Arc::clone(api), visitor::middleware);
    router.merge(console).layer(visitor)
}

/// The console's "Page not found", if a browser asks for an unknown address outside the API.
pub fn not_found_page(request: &Request) -> Option<Response> {
    let accept = request.headers().get(http::header::ACCEPT)?.to_str().ok()?;
    let is_page = accept.contains("text/html") && !request.uri().path().starts_with("/v1/");
    is_page.then(pacemaker_console::not_found)
}

/// The response to an unknown path.
async fn no_such_path(request: Request) -> Response {
    not_found_page(&request).unwrap_or_else(|| Failure::no_such_path().into_response())
}

/// Serves `routes`, `/healthz` and `/metrics` until `shutdown`.
pub(crate) async fn serve(
    routes: Router,
    metrics: Arc<dyn Fn(Names) -> String + Send + Sync>,
    listener: TcpListener,
    tls: Option<Tls>,
    shutdown: CancellationToken,
) -> std::io::Result<()> {
    let metrics = move || {
        let text = format!("{}# EOF\n", metrics(Names::Hidden));
        let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
        async move { ([(http::header::CONTENT_TYPE, content_type)], text) }
    };
    let router = routes.route("/healthz", get(async || "ok\n")).route("/metrics", get(metrics)).fallback(no_such_path);

    let stop = shutdown.clone();
    let serving = async move {
        match tls {
            Some(tls) => listen::serve(router, listener, &tls, stop).await,
            None => {
                // Otherwise, a response that waits for the acknowledgment of the previous response is delayed by 40 ms.
                let listener = listener.tap_io(|stream| {
                    if let Err(error) = stream.set_nodelay(true) {
                        tracing::debug!(%error, "could not set TCP_NODELAY: responses may be delayed");
                    }
                });
                axum::serve(listener, router).with_graceful_shutdown(stop.cancelled_owned()).await
            }
        }
    };

    tokio::select! {
        result = serving => result,
        () = grace_expired(shutdown) => Ok(()),
    }
}

/// Resolves when the grace period of a stopping server is over.
async fn grace_expired(shutdown: CancellationToken) {
    shutdown.cancelled().await;
    host::delay(SHUTDOWN_TIMEOUT).await;
    tracing::warn!("connections were still open when the API stopped");
}

async fn wrong_method() -> Failure {
    Failure::new(
        StatusCode::METHOD_NOT_ALLOWED,
        "method_not_allowed",
        "This path does not support this method.",
        "This path does not support this method; /v1/openapi.json lists the methods of each path.",
    )
}

/// A panic in a handler fails one request, not the process: handlers hold no state of the cluster.
#[expect(clippy::needless_pass_by_value, reason = "the layer passes the box by value")]
fn panic_response(cause: Box<dyn Any + Send + 'static>) -> Response {
    let message = cause
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| cause.downcast_ref::<&str>().copied())
        .unwrap_or("no message");
    tracing::error!(panic = message, "a request handler panicked");
    Failure::new(
        StatusCode::INTERNAL_SERVER_ERROR,
        "internal",
        "Internal error.",
        "The request hit a bug in the pacemaker; its log says where.",
    )
    .into_response()
}
