//! Starts a heart: locks its directory, adopts what is there, and starts the tasks.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use common::assignment::Assignment;
use common::fence::FenceReport;
use common::id::is_other_cluster;
use common::metrics::Names;
use common::statistics::Counters;
use common::time::Span;
use host::boxed;
use node::DiskKey;
use rustix::fs::FlockOperation;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

use crate::cluster::contact::{Contact, FenceRule, PacemakerContext, node_ttl};
use crate::cluster::follow::{Assignments, Follower};
use crate::cluster::report::Reporter;
use crate::cluster::stored_assignment;
use crate::config::{self, Config};
use crate::crash_point::Crash;
use crate::fence::follower::FenceFollower;
use crate::http;
use crate::instances::commands::Commands;
use crate::instances::disk::DiskGuard;
use crate::instances::execute::{Executor, Stage, Supervision};
use crate::instances::keep_lease::LeaseKeeper;
use crate::instances::local::journal::{self, Journal};
use crate::instances::local::{Condition, Local};
use crate::instances::network::FirewallKeeper;
use crate::instances::sandbox_planner::{NodeProbe, SandboxPlanner};
use crate::instances::snapshot::{Snapshot, Usages};
use crate::instances::sync::MainLoop;
use crate::instances::usage::UsageMonitor;
use crate::instances::{adopt, keep, memory, network, nudges, sessions};
use crate::machine::clock::Clock;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::machine::ports::Ports;
use crate::machine::processes::ProcessIdentity;
use crate::metrics::{Metrics, UsageCollector, count};
use crate::output::instance_logs;
use crate::output::log_drains::LogDrains;
use crate::packages::fetch::Packages;
use crate::packages::trees::Trees;
use crate::process::runs::Runs;
use crate::process::shim::{BootTime, LeaseFile};

/// A running heart.
pub struct Running {
    /// The heart's routes in the node's API, without a fallback.
    pub routes: axum::Router,
    /// The metrics in Prometheus's text format, without the final line. [`Names`] says whether they name applications.
    pub metrics: Arc<dyn Fn(Names) -> String + Send + Sync>,
    /// The resource usage of instances, for the node's statistics.
    pub counters: Counters,
    /// The address at which routers and crons reach this node's instances. Send the new one if it changes.
    pub instance_address: watch::Sender<IpAddr>,
    /// Resolves when the heart has shut down. The applications keep running.
    pub finished: JoinHandle<Result<(), Error>>,
}

common::debug_fields!(Running);

/// Why the heart could not start, or why it ended.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration is invalid.
    #[error("the configuration of the heart is invalid")]
    Config(#[source] config::Error),
    /// Another heart uses the directory.
    #[error("another heart uses {}", .0.display())]
    InUse(PathBuf),
    /// Could not prepare the data directory.
    #[error("could not prepare the heart's directory {}", path.display())]
    Directory {
        /// The path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The configuration requires isolation, but this node does not support it.
    #[error("could not isolate applications, as `isolation: require` demands: {0}")]
    Isolation(String),
    /// Could not open the journal.
    #[error("could not open the heart's journal")]
    Journal(#[source] journal::Error),
    /// Could not adopt what an earlier heart left behind.
    #[error("could not adopt the instances of an earlier heart")]
    Adopt(#[source] adopt::Error),
    /// A task of the heart panicked.
    #[error("a task of the heart failed")]
    Task(#[source] tokio::task::JoinError),
    /// Could not serve the API.
    #[error("could not serve the heart's API")]
    Serve(#[source] io::Error),
}

/// The state that was found on disk.
struct StoredState {
    journal: Journal,
    local: Local,
    assignment: Option<Assignment>,
    key: Arc<DiskKey>,
    boot_id: String,
    packages: Arc<Packages>,
    runs: Runs,
    planner: Arc<SandboxPlanner>,
    /// The lease of exclusive instances, if they are fenced.
    lease: Option<LeaseFile>,
    /// Stays open, because closing it releases the lock.
    lock: File,
}

/// Starts a heart. Returns once it has adopted what an earlier one left behind.
///
/// This needs no pacemaker. The heart keeps trying to reach one.
///
/// # Errors
/// If the configuration is invalid, or the directory cannot be used.
pub async fn start(config: Config, shutdown: CancellationToken) -> Result<Running, Error> {
    config.check().map_err(Error::Config)?;

    // Ends all tasks of this heart, even if one of them panics.
    let stopping = shutdown.child_token();
    let stored = read_stored_state(config.clone(), stopping.clone()).await?;
    let clock = Clock::start();
    let metrics = Metrics::new();
    let contact = Arc::new(contact(clock, &stored, config.node_ttl));

    let (executor, events) = Executor::new(
        &config,
        stored.packages,
        stored.runs,
        Arc::clone(&stored.planner),
        Arc::clone(&metrics),
        stopping.clone(),
    );

    // The first report must be complete, because an empty one would mean that all instances are gone.
    let first_snapshot = Snapshot::of(stored.assignment.as_ref(), &stored.local);
    let (snapshot_sender, snapshot) = watch::channel(first_snapshot);
    let (newest, assignments) = watch::channel(stored.assignment.map(Arc::new));
    supervise_adopted(&executor, &stored.local, &assignments);

    let context = pacemaker_context(&config, clock, &contact, &stopping);
    let fences = FenceFollower::new(&executor, Arc::clone(&stored.key), assignments.clone());
    let follower = Follower { context: context.clone(), newest, key: stored.key };
    let (monitor, usages) = UsageMonitor::new(executor.clone(), snapshot.clone());
    let observations = Observations {
        metrics,
        snapshot,
        usages,
        assignments: assignments.clone(),
        fences: fences.reports(),
        contact: Arc::clone(&contact),
        clock,
    };

    let reporter = observations.reporter(context, &config, stored.lease, &executor);
    let (routes, wake_requests) = http::routes(&executor, config.token_hashes);
    let main_loop = MainLoop {
        wake_requests,
        local: stored.local,
        journal: stored.journal,
        executor: executor.clone(),
        boot_id: stored.boot_id,
        clock,
        contact,
        fence: FenceRule::new(config.fence_exclusive),
        data_fences: fences.reports(),
        assignments,
        events,
        snapshot: snapshot_sender,
        work: BTreeMap::new(),
        builds: BTreeMap::new(),
        housekeeping: crate::instances::sync::Housekeeping::default(),
        pause: config.pause,
    };

    let instance_address = executor.address.clone();
    let tasks = Tasks { follower, fences, monitor, reporter, main_loop, executor, stopping, lock: stored.lock };
    Ok(Running {
        routes,
        counters: observations.counters(),
        metrics: Arc::new(move |names| observations.text(names)),
        instance_address,
        finished: host::spawn(tasks.run()),
    })
}

/// Reads the state on a thread that may block.
async fn read_stored_state(config: Config, stopping: CancellationToken) -> Result<StoredState, Error> {
    host::spawn_blocking(move || load_state(&config, stopping)).await.map_err(Error::Task)?
}

/// The sources of reports and metrics.
struct Observations {
    metrics: Arc<Metrics>,
    snapshot: watch::Receiver<Snapshot>,
    usages: watch::Receiver<Arc<Usages>>,
    assignments: Assignments,
    fences: watch::Receiver<Option<FenceReport>>,
    contact: Arc<Contact>,
    clock: Clock,
}

impl Observations {
    fn reporter(
        &self,
        context: PacemakerContext,
        config: &Config,
        lease: Option<LeaseFile>,
        executor: &Executor,
    ) -> Reporter {
        Reporter {
            context,
            metrics: Arc::clone(&self.metrics),
            snapshot: self.snapshot.clone(),
            node_ttl: config.node_ttl,
            lease: lease.map(LeaseKeeper::new),
            usages: self.usages.clone(),
            isolation: executor.planner.isolation(),
            firewall_failure: executor.firewall.failure(),
            assignments: self.assignments.clone(),
            newer_tools: crate::toolchains::watch_updates(executor, self.assignments.clone()),
            system: crate::machine::updates::watch_system(),
            log_drains: watch::Sender::default(),
            commands: watch::Sender::default(),
            fences: self.fences.clone(),
        }
    }

    fn counters(&self) -> Counters {
        let usages = self.usages.clone();
        let assignments = self.assignments.clone();
        Box::new(move |passed, moment| {
            let usages = Arc::clone(&usages.borrow());
            let assignment = assignments.borrow().clone();
            count(assignment.as_deref(), &usages, passed, moment);
        })
    }

    fn text(&self, names: Names) -> String {
        let usages = Arc::clone(&self.usages.borrow());
        let assignment = self.assignments.borrow().clone();
        let collector = UsageCollector { assignment: assignment.as_deref(), usages: &usages, names };
        let since_contact = self.contact.since_contact(self.clock.now());
        self.metrics.text(&self.snapshot, &collector, since_contact)
    }
}

/// The contact with pacemakers, as an earlier heart left it. If that is unknown, the adopted instances have one TTL
/// until a pacemaker must respond.
fn contact(clock: Clock, stored: &StoredState, configured: Span) -> Contact {
    let cluster_ttl = stored.assignment.as_ref().map_or(Span(0), |assignment| assignment.node_ttl);
    let longest = clock.now().after(node_ttl(cluster_ttl, configured));
    let lease_end = stored.lease.as_ref().map(LeaseFile::until).filter(|until| *until > BootTime(0));
    Contact::new(lease_end.map_or(longest, |until| clock.moment(until).min(longest)))
}

fn pacemaker_context(
    config: &Config,
    clock: Clock,
    contact: &Arc<Contact>,
    stopping: &CancellationToken,
) -> PacemakerContext {
    PacemakerContext {
        node: config.node,
        cluster: config.cluster.clone(),
        client: config.client.clone(),
        directories: Directories::new(config.data_dir.clone()),
        contact: Arc::clone(contact),
        clock,
        crash: Crash(config.crash_at),
        shutdown: stopping.clone(),
    }
}

/// The tasks that run until the heart ends.
struct Tasks {
    follower: Follower,
    fences: FenceFollower,
    monitor: UsageMonitor,
    reporter: Reporter,
    main_loop: MainLoop,
    executor: Executor,
    stopping: CancellationToken,
    lock: File,
}

impl Tasks {
    /// Runs all tasks. When one ends, all end.
    async fn run(self) -> Result<(), Error> {
        let keeper = FirewallKeeper {
            firewall: Arc::clone(&self.executor.firewall),
            assignments: self.main_loop.assignments.clone(),
            snapshot: self.reporter.snapshot.clone(),
        };

        // After a failure, `follow` tries again at once, and logs the error.
        keeper.update().await.ok();

        let directories = || self.executor.directories.clone();
        let assignments = || self.main_loop.assignments.clone();
        let stop = || self.stopping.clone();
        let drain_reports = self.reporter.log_drains.clone();
        let disk_guard = DiskGuard {
            executor: self.executor.clone(),
            assignments: assignments(),
            snapshot: self.reporter.snapshot.clone(),
        };

        let commands = Commands {
            executor: self.executor.clone(),
            assignments: assignments(),
            boot_id: self.main_loop.boot_id.clone(),
            pause: self.main_loop.pause.clone(),
            ended: self.reporter.commands.clone(),
        };

        let mut tasks = JoinSet::from_iter([
            boxed(commands.run()),
            boxed(keeper.follow(stop())),
            boxed(LogDrains::new(directories(), assignments(), drain_reports).run(stop())),
            boxed(self.follower.run()),
            boxed(self.fences.run()),
            boxed(self.reporter.run()),
            boxed(self.monitor.run()),
            boxed(memory::guard(self.executor.clone())),
            boxed(disk_guard.run()),
            boxed(keep::retained::enforce_limits(directories(), stop())),
            boxed(crate::assets::store::remove_expired(directories(), assignments(), stop())),
            boxed(sessions::enforce_limits(directories(), stop())),
            boxed(instance_logs::enforce_limits(directories(), assignments(), stop())),
            boxed(network::follow(directories(), assignments(), stop())),
            boxed(nudges::watch_servers(directories(), assignments(), stop())),
            boxed(network::follow_boundary(directories(), assignments(), stop())),
            boxed(self.main_loop.run()),
        ]);

        let mut outcome = tasks.join_next().await.unwrap_or(Ok(()));
        self.stopping.cancel();
        self.executor.finish().await;
        while let Some(ended) = tasks.join_next().await {
            outcome = outcome.and(ended);
        }

        drop(self.lock);
        outcome.map_err(Error::Task)
    }
}

/// Starts a heart, and serves its API on `listener` until it is shut down.
///
/// # Errors
/// If it cannot start, or ends without having been shut down.
pub async fn run(config: Config, listener: TcpListener, shutdown: CancellationToken) -> Result<(), Error> {
    let running = start(config, shutdown.clone()).await?;
    axum::serve(listener, running.routes)
        .with_graceful_shutdown(shutdown.cancelled_owned())
        .await
        .map_err(Error::Serve)?;
    running.finished.await.map_err(Error::Task)?
}

/// Reads everything from disk. Blocks.
fn load_state(config: &Config, stopping: CancellationToken) -> Result<StoredState, Error> {
    let directories = Directories::new(config.data_dir.clone());
    let directory_error = |path: PathBuf| move |source| Error::Directory { path, source };
    fs::create_dir_all(directories.root()).map_err(directory_error(directories.root().to_owned()))?;

    let lock = File::create(directories.lock()).map_err(directory_error(directories.lock()))?;
    if rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
        return Err(Error::InUse(config.data_dir.clone()));
    }

    let lease = if config.fence_exclusive {
        Some(LeaseFile::open(&directories.lease()).map_err(directory_error(directories.lease()))?)
    } else {
        None
    };

    let boot_id = ProcessIdentity::current().map_err(directory_error(PathBuf::from("/proc")))?.boot_id;
    let packages =
        Packages::new(directories.clone(), config.client.clone(), Crash(config.crash_at), boot_id.clone(), stopping);
    packages.clean_up().map_err(directory_error(directories.packages()))?;
    let runs = Runs::new(config.shim_program.clone(), Crash(config.crash_at));
    let planner = create_planner(config, &runs)?;

    let is_ours = |assignment: &Assignment| is_ours(assignment, config);
    let key = Arc::new(DiskKey::load(&directories.key()).map_err(directory_error(directories.key()))?);
    let assignment = stored_assignment::load(&directories.assignment(), &key, is_ours).unwrap_or_else(|error| {
        tracing::error!(%error, "could not read the assignment on disk: waiting for a pacemaker");
        None
    });

    let (journal, journal_content) = Journal::open(&directories.journal()).map_err(Error::Journal)?;
    let can_use = |directory: &WorkDirectory, application| planner.can_use(directory, application);
    let unreadable = journal_content.unreadable.clone();
    let instances = adopt::adopt(&directories, journal_content, &boot_id, &can_use).map_err(Error::Adopt)?;
    journal.remove_unreadable(&unreadable);

    Trees::new(directories.clone()).clean_up().map_err(directory_error(directories.trees()))?;
    let used_ports: Vec<u16> = instances.values().filter_map(|stored| stored.entry.port).collect();
    let local = Local { instances, ports: Ports::new(&config.ports, &used_ports), ..Local::default() };

    Ok(StoredState {
        key,
        journal,
        local,
        assignment,
        boot_id,
        packages,
        runs,
        planner: Arc::new(planner),
        lease,
        lock,
    })
}

/// Creates the planner of sandboxes, and logs which features this node lacks.
fn create_planner(config: &Config, runs: &Runs) -> Result<SandboxPlanner, Error> {
    let probe = NodeProbe { config, spawner: runs.spawner() };
    let planner = probe.planner().map_err(Error::Isolation)?;
    let isolation = planner.isolation();
    if !isolation.lacks.is_empty() {
        let limitations = isolation.lacks.join("; ");
        tracing::warn!(limitations, "applications are not fully isolated");
    }
    Ok(planner)
}

/// Returns false, and logs an error, if another node or cluster left the assignment in the directory.
fn is_ours(assignment: &Assignment, config: &Config) -> bool {
    let is_ours = assignment.node == config.node && !is_other_cluster(&config.cluster, &assignment.cluster);
    if !is_ours {
        tracing::error!(
            node = %assignment.node,
            cluster = assignment.cluster,
            "the assignment on disk belongs to another node or cluster: waiting for a pacemaker"
        );
    }
    is_ours
}

/// Supervises the adopted processes.
fn supervise_adopted(executor: &Executor, local: &Local, assignments: &Assignments) {
    for (id, stored) in &local.instances {
        let Some(process) = stored.condition.process() else {
            continue;
        };

        let entry = &stored.entry;
        let is_starting = matches!(stored.condition, Condition::Starting(_));
        let stage = if is_starting {
            Stage::Starting { has_served: entry.has_served }
        } else {
            Stage::Running { unready: entry.unready.clone() }
        };
        let supervision = Supervision {
            instance: *id,
            run: stored.entry.runs,
            process: process.clone(),
            port: stored.entry.port,
            check: None,
            assets: None,
            stage,
        };

        match &stored.condition {
            Condition::Starting(_) | Condition::Running { .. } => {
                executor.supervise_once_assigned(supervision, assignments.clone());
            }
            Condition::Stopping { .. } => {
                executor.stopping().insert(*id);
                executor.supervise(supervision);
            }
            Condition::Idle | Condition::Failing { .. } => executor.supervise(supervision),
        }
    }
}
