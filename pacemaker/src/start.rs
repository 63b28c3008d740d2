//! Starts a pacemaker from its configuration.

mod duties;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::metrics::Names;
use common::protocol::ProtocolVersion;
use common::secret::Secret;
use host::boxed;
use node::dialer::Dialer;
use pacemaker_client::Connections;
use pacemaker_raft::identity::{Identity, random_id};
use pacemaker_raft::peer::{Credentials, Event, PeerAddress, Peers};
use pacemaker_raft::{Proposer, Replica, thread};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use self::duties::start_duties;
use crate::auth::sealing::Sealer;
use crate::config::Config;
use crate::consensus::founding::prepare_cluster;
use crate::consensus::membership::{MachineChecker, Members, StatusSource};
use crate::consensus::peer_requests::Pacemakers;
use crate::context::{ClusterContext, TestedService};
use crate::crash_point::Crash;
use crate::duties::crons::{self, CronParts};
use crate::error::Error;
use crate::http::{self, Api, Attempts, Certificates, Logins, TokenUses};
use crate::leader::LeaderLoop;
use crate::monitoring::metrics::Metrics;
use crate::monitoring::scraper;
use crate::monitoring::statistics::StatisticsCollector;
use crate::nodes::one_off::OneOffs;
use crate::nodes::requests::NodeRequests;
use crate::ssh;
use crate::storage::blobs::Blobs;
use crate::storage::instance_logs::InstanceLogs;

/// How long handing over the leadership waits for cron requests that are recorded but not sent: an instance accepts
/// its connection within a few milliseconds.
const CRONS_TIMEOUT: Duration = Duration::from_millis(200);

/// A running pacemaker.
pub struct Running {
    /// The API and `/readyz`, without a fallback, so that they can be merged into the node's router.
    pub routes: axum::Router,
    /// The metrics of this role as Prometheus text, without the closing `# EOF`.
    pub metrics: Arc<dyn Fn(Names) -> String + Send + Sync>,
    /// Resolves when the role has ended. If it resolves with an error, the process must end.
    pub finished: JoinHandle<Result<(), Error>>,
}

common::debug_fields!(Running);

/// Starts a pacemaker. The founder's pacemaker creates the cluster on its first start.
///
/// Returns at once: `/readyz`, and everything that needs the state, succeeds once everything that was ever
/// acknowledged has been applied here, as far as a leader knows.
///
/// # Errors
/// Refuses a wrong configuration and a data directory that is damaged, of another format, or in
/// use; each says what to do.
pub async fn start(config: Config, shutdown: CancellationToken) -> Result<Running, Error> {
    config.validate()?;

    let metrics = Metrics::new();
    let replica = Arc::new(Replica::default());
    let identity = load_identity(&config).await?;
    let (peers, peer_events) = Peers::new(Credentials {
        member: identity.member,
        incarnation: identity.incarnation.clone(),
        protocol: ProtocolVersion::CURRENT,
        cluster: config.cluster.as_ref().map(|cluster| cluster.id.clone()),
        tls: config.tls.clone(),
        node_token: config.node_token.clone(),
        replica: Arc::clone(&replica),
    });

    let founder = config
        .founder
        .then(|| PeerAddress { address: config.advertise.clone(), incarnation: identity.incarnation.clone() });
    let (thread, thread_guard) = thread::start("raft").map_err(Error::Thread)?;
    let starting = {
        let directory = config.data_dir.clone();
        let peers = peers.clone();
        let replica = Arc::clone(&replica);
        let metrics = metrics.log.clone();
        async move { pacemaker_raft::start(&directory, founder, peers, replica, metrics).await }
    };
    let proposer = thread.spawn(starting).await.map_err(Error::Task)??;

    // The guard is kept until everything has started, or has been stopped after an error.
    let thread_guard = Arc::new(thread_guard);
    let group = GroupParts { peers, peer_events, thread, thread_guard: Arc::clone(&thread_guard) };
    let result = start_with(config, &identity, &proposer, &replica, &metrics, group, shutdown).await;
    if result.is_err() {
        proposer.stop().await;
    }
    result
}

/// The dependencies of the Raft group's tasks.
struct GroupParts {
    peers: Peers,
    peer_events: mpsc::UnboundedReceiver<Event>,
    /// The runtime on Raft's thread.
    thread: Handle,
    /// Ends the thread when all clones are dropped.
    thread_guard: Arc<DropGuard>,
}

impl GroupParts {
    /// Starts the tasks that belong on Raft's thread, and returns the guard that ends the thread.
    fn spawn(self, tasks: &mut JoinSet<()>, proposer: &Proposer, stop: &CancellationToken) -> Arc<DropGuard> {
        let watching = proposer.clone().watch_peers(self.peer_events, stop.clone());
        tasks.spawn_on(watching, &self.thread);
        self.thread_guard
    }
}

async fn start_with(
    config: Config,
    identity: &Identity,
    proposer: &Proposer,
    replica: &Arc<Replica>,
    metrics: &Metrics,
    group: GroupParts,
    shutdown: CancellationToken,
) -> Result<Running, Error> {
    // Canceled when the role ends, also if it fails.
    let stop = shutdown.child_token();
    let nodes = node_requests(&config);
    let pacemakers = pacemakers(&config, proposer, nodes.connections.clone());
    let blobs = open_blobs(&config.data_dir, identity, &pacemakers, metrics).await?;
    let context = context(&config, replica);
    let one_offs = one_offs(&config, &context, &nodes.connections);
    let (leader, leader_loop) = LeaderLoop::new(proposer, replica, metrics, &nodes.connections);
    let peers = group.peers.clone();
    let fetches = blobs.packages.fetches.clone();
    let status = status_source(&config, &nodes);
    let members = Members::new(proposer.clone(), replica.clone(), peers, fetches, status);

    let api = Arc::new(Api {
        sessions: crate::quota::Quota::new(ssh::COMMANDS_PER_USER_MAX),
        proposer: proposer.clone(),
        replica: Arc::clone(replica),
        leader,
        members: members.clone(),
        incarnation: getrandom::u64().unwrap_or_else(|_| replica.now().0),
        peers: group.peers.clone(),
        raft_thread: group.thread.clone(),
        connections: TaskTracker::new(),
        packages: blobs.packages.clone(),
        job_logs: blobs.job_logs.clone(),
        cron_logs: blobs.cron_logs.clone(),
        instance_logs: InstanceLogs::new(&config.data_dir, replica, &nodes, &pacemakers),
        wall_clock: config.wall_clock,
        pacemakers,
        metrics: metrics.clone(),
        statistics: Arc::new(StatisticsCollector::new(nodes.clone())),
        nodes,
        node_token: config.node_token.clone(),
        tls: config.tls.clone(),
        authority: config.authority.clone(),
        token_uses: TokenUses::default(),
        attempts: Attempts::default(),
        logins: Logins::default(),
        observer: http::Observer::default(),
        image_updates: crate::duties::images::ImageUpdates::new(proposer, &context),
        context: context.clone(),
        one_offs: one_offs.clone(),
        certificates: Certificates::default(),
        node_key: config.node_key.clone(),
        member: identity.member,
        routers: config.routers,
        ready: AtomicBool::new(false),
        shutdown: stop.clone(),
        peer_shutdown: CancellationToken::new(),
    });

    let mut tasks = JoinSet::new();
    let crons_sent = start_crons(&mut tasks, &config, &api)?;
    tasks.spawn(boxed(leader_loop.run(stop.clone())));
    start_duties(&mut tasks, &api, &stop);
    tasks.spawn(boxed(members.run(stop.clone())));
    let ssh = ssh::serve(config.ssh, context, one_offs, stop.clone());
    tasks.spawn(boxed(ssh));
    let thread_guard = group.spawn(&mut tasks, proposer, &stop);
    let blobs = blobs.run(Arc::clone(replica), proposer.clone(), stop.clone());
    tasks.spawn(boxed(blobs));
    let routes = http::routes(&api, config.manual);

    let role = RoleTasks { tasks, crons_sent };
    Ok(Running {
        routes,
        metrics: scraper::scraper(metrics.clone(), proposer, replica),
        finished: host::spawn(supervise(config, api, role, thread_guard)),
    })
}

fn node_requests(config: &Config) -> NodeRequests {
    NodeRequests {
        connections: Connections::new(config.tls.as_ref()).with_dialer(Dialer::for_role(&config.data_dir)),
        token: Secret::new(config.node_token.clone()),
    }
}

/// Clients for the APIs of the other pacemakers.
fn pacemakers(config: &Config, proposer: &Proposer, connections: Connections) -> Pacemakers {
    let proposer = proposer.clone();
    let group = move || proposer.group().into();
    Pacemakers::new(group, connections, &config.node_token)
}

fn status_source(config: &Config, nodes: &NodeRequests) -> StatusSource {
    StatusSource {
        data_dir: config.data_dir.clone(),
        tls: config.tls.clone(),
        version: config.version,
        machines: Arc::new(MachineChecker::new(nodes.clone())),
    }
}

/// Returns a token that is canceled when, at a shutdown, all recorded runs have been sent.
fn start_crons(tasks: &mut JoinSet<()>, config: &Config, api: &Api) -> Result<CancellationToken, Error> {
    let parts = CronParts {
        proposer: api.proposer.clone(),
        replica: Arc::clone(&api.replica),
        context: api.context.clone(),
        one_offs: api.one_offs.clone(),
        leader: api.leader.clone(),
        metrics: api.metrics.clone(),
        wall: config.wall_clock,
        logs: api.cron_logs.clone(),
        crash: Crash(config.crash_at),
        incarnation: random_id()?,
    };

    let sent = CancellationToken::new();
    let guard = sent.clone().drop_guard();
    tasks.spawn(boxed(crons::run(parts, api.shutdown.clone(), guard)));
    Ok(sent)
}

async fn load_identity(config: &Config) -> Result<Identity, Error> {
    let directory = config.data_dir.clone();
    let member = config.member;
    let node_key = config.node_key.clone();
    run_blocking(move || {
        host::create_private_directory(&directory)
            .map_err(|source| Error::Directory { path: directory.clone(), source })?;
        let has_log = pacemaker_raft::has_log(&directory);
        Ok(Identity::load(&directory, member, &node_key, has_log)?)
    })
    .await
}

async fn open_blobs(
    directory: &Path,
    identity: &Identity,
    peers: &Pacemakers,
    metrics: &Metrics,
) -> Result<Blobs, Error> {
    let directory = directory.to_owned();
    let identity = identity.clone();
    let peers = peers.clone();
    let metrics = metrics.clone();
    run_blocking(move || {
        let blobs = Blobs::open(&directory, &peers, &metrics)
            .map_err(|source| Error::Directory { path: directory.clone(), source })?;
        // This comes last, because it makes the names of everything that was created in the directory durable.
        identity.save(&directory)?;
        Ok(blobs)
    })
    .await
}

async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Error> + Send + 'static) -> Result<T, Error> {
    host::spawn_blocking(work).await.map_err(Error::Task)?
}

/// Waits until the log has been applied, creates the cluster if this is its founder, and then sets the pacemaker
/// ready.
async fn become_ready(config: Config, api: Arc<Api>, stop: CancellationToken) -> Result<(), Error> {
    let preparation = prepare_cluster(&config, &api.proposer, &api.replica);
    if let Some(result) = stop.run_until_cancelled(preparation).await {
        result?;
        api.ready.store(true, Ordering::Release);
        tracing::info!(member = api.member, "ready");
        stop.cancelled().await;
    }
    Ok(())
}

/// The tasks of the role.
struct RoleTasks {
    tasks: JoinSet<()>,

    /// Canceled when all recorded cron runs have been sent.
    crons_sent: CancellationToken,
}

/// Ends all tasks at a shutdown, or when one of them or Raft fails.
async fn supervise(config: Config, api: Arc<Api>, role: RoleTasks, raft_thread: Arc<DropGuard>) -> Result<(), Error> {
    let proposer = &api.proposer;
    let stop = &api.shutdown;
    let mut tasks = role.tasks;
    let mut startup = host::spawn(become_ready(config, Arc::clone(&api), stop.clone()));

    let mut result = tokio::select! {
        () = stop.cancelled() => Ok(()),
        error = proposer.failed() => {
            tracing::error!(%error, "the replicated log failed: the process must be restarted");
            Err(Error::Failed(error))
        }
        Some(joined) = tasks.join_next() => joined.map_err(Error::Task),
        joined = &mut startup => early_exit(joined),
    };

    stop.cancel();
    if result.is_ok() {
        if tokio::time::timeout(CRONS_TIMEOUT, role.crons_sent.cancelled()).await.is_err() {
            tracing::warn!("the pacemaker is stopping: some recorded cron runs may not be sent");
        }
        proposer.hand_over().await;
    }

    if !startup.is_finished() {
        result = result.and(early_exit(startup.await));
    }
    while let Some(joined) = tasks.join_next().await {
        result = result.and_then(|()| joined.map_err(Error::Task));
    }

    api.peer_shutdown.cancel();
    api.connections.close();
    api.connections.wait().await;
    proposer.stop().await;
    // The guard is also dropped if the runtime ends before this task.
    drop(raft_thread);
    result
}

/// A task that ends on its own has panicked, has failed, or was the first to see the shutdown.
fn early_exit(joined: Result<Result<(), Error>, tokio::task::JoinError>) -> Result<(), Error> {
    joined.map_err(Error::Task)?
}

fn context(config: &Config, replica: &Arc<Replica>) -> ClusterContext {
    ClusterContext {
        replica: Arc::clone(replica),
        sealer: Arc::new(sealer(config)),
        programs: config.data_dir.with_file_name("services").into(),
        tested_service: TestedService::default(),
    }
}

fn one_offs(config: &Config, context: &ClusterContext, nodes: &Connections) -> OneOffs {
    OneOffs {
        replica: Arc::clone(&context.replica),
        sealer: Arc::clone(&context.sealer),
        nodes: nodes.clone(),
        node_token: Secret::new(config.node_token.clone()),
        routers: config.routers,
        tls: config.tls.clone(),
    }
}

/// A secret that all pacemakers of a cluster share.
fn sealer(config: &Config) -> Sealer {
    match &config.authority {
        Some(authority) => Sealer::new(&authority.key_pem()),
        None => Sealer::new(&config.node_token),
    }
}
