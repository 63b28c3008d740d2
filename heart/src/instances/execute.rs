//! Carries out each [`HeartAction`](super::plan::HeartAction) in its own task.
//!
//! A task reports its result to the main loop by an [`Event`], and never decides what comes next. Everything here can
//! be repeated safely: directories are created under temporary names and renamed, and existing ones are used or
//! replaced. Each kind of task has a limit on how many work at once.

mod asset_collection;
mod beside;
mod container;
mod housekeeping;
mod kept_paths;
mod launch;
mod lay_out;
pub(crate) mod own_network;
mod remove;
pub(crate) mod sandbox;
mod supervise;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use common::assignment::Subject;
use common::grace::ShorteningReason;
use common::id::InstanceId;
use common::instance::Failure;
use common::toolchain::Toolchain;
use derive_more::Deref;
use pacemaker_client::Client;
use parking_lot::{Mutex, MutexGuard};
use serde_json::Value;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::attended::AttendedCommands;
use super::keep::KeepLocks;
use super::local::Event;
use super::sandbox_planner::SandboxPlanner;
use crate::builds::queue::BuildQueue;
use crate::config::{Config, ToolchainChannel};
use crate::crash_point::Crash;
use crate::firewall::Firewall;
use crate::instances::health::page::Servers;
use crate::machine::directories::Directories;
use crate::metrics::Metrics;
use crate::packages::fetch::Packages;
use crate::packages::trees::Trees;
use crate::process::runs::Runs;
use crate::process::shim::ProcessRecord;

pub(crate) use housekeeping::needed_packages;
pub(crate) use launch::{Launch, OneOff};
pub(crate) use supervise::{Stage, Supervision};

/// Trees copied at once: the disk is the bottleneck, so more copies would only wait for each other.
const COPIES_MAX: usize = 4;
/// Processes started at once: each start takes a millisecond of one core.
const SPAWNS_MAX: usize = 16;
/// Trees deleted at once.
const REMOVALS_MAX: usize = 4;

/// Events that may wait for the main loop. If the queue is full, tasks wait.
pub(crate) const EVENTS_MAX: usize = 1024;

/// A toolchain that this heart has fetched.
#[derive(Debug)]
pub(crate) struct FetchedToolchain {
    pub(crate) fetched_at: Instant,
    pub(crate) toolchain: Toolchain,
}

/// The executor of all tasks; cheap to clone.
#[derive(Clone, Debug, Deref)]
#[deref(forward)]
pub(crate) struct Executor(Arc<Shared>);

/// The state that the executor's tasks share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) directories: Directories,
    pub(crate) packages: Arc<Packages>,
    pub(crate) trees: Arc<Trees>,
    pub(crate) planner: Arc<SandboxPlanner>,
    pub(crate) runs: Runs,
    pub(crate) client: Client,
    pub(crate) shim_program: PathBuf,
    /// The address at which instances receive requests; changes when the machine's address does.
    pub(crate) address: watch::Sender<IpAddr>,
    /// True: exclusive instances run only while their lease is valid.
    pub(crate) fence_exclusive: bool,
    pub(crate) node_tags: BTreeMap<String, Value>,
    pub(crate) crash: Crash,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) shutdown: CancellationToken,
    pub(crate) attended: AttendedCommands,
    pub(crate) keep_locks: KeepLocks,
    pub(crate) servers: Servers,
    /// Held while the hashed files of a release are collected, so that its other instances find them done.
    pub(crate) asset_collections: tokio::sync::Mutex<()>,
    /// The first and the last port of instances.
    pub(crate) instance_ports: (u16, u16),
    pub(crate) firewall: Arc<Firewall>,
    events: mpsc::Sender<Event>,
    tasks: TaskTracker,
    /// The instances whose processes are being killed.
    kills: Mutex<BTreeSet<InstanceId>>,
    /// The instances whose processes were told to end, but are still running.
    stopping: Mutex<BTreeSet<InstanceId>>,
    copies: Semaphore,
    spawns: Semaphore,
    removals: Semaphore,
    pub(crate) builds: BuildQueue,
    pub(crate) toolchain_channel: ToolchainChannel,
    /// The toolchains that this heart has fetched, and when. Locked while a script uses the shared cache.
    pub(crate) fetched_toolchains: tokio::sync::Mutex<Vec<FetchedToolchain>>,
}

impl Executor {
    /// An idle executor, and the receiver of its events.
    pub(crate) fn new(
        config: &Config,
        packages: Arc<Packages>,
        runs: Runs,
        planner: Arc<SandboxPlanner>,
        metrics: Arc<Metrics>,
        shutdown: CancellationToken,
    ) -> (Self, mpsc::Receiver<Event>) {
        let (events, receiver) = mpsc::channel(EVENTS_MAX);
        let crash = Crash(config.crash_at);

        let shared = Shared {
            directories: Directories::new(config.data_dir.clone()),
            packages,
            trees: Arc::new(Trees::new(Directories::new(config.data_dir.clone()))),
            planner,
            runs,
            client: config.client.clone(),
            shim_program: config.shim_program.clone(),
            address: watch::Sender::new(config.instance_address),
            fence_exclusive: config.fence_exclusive,
            node_tags: config.node_tags.clone(),
            crash,
            metrics,
            shutdown,
            attended: AttendedCommands::default(),
            keep_locks: KeepLocks::default(),
            servers: Servers::default(),
            asset_collections: tokio::sync::Mutex::default(),
            instance_ports: (*config.ports.start(), *config.ports.end()),
            firewall: Arc::new(Firewall::new(config)),
            events,
            tasks: TaskTracker::new(),
            kills: Mutex::default(),
            stopping: Mutex::default(),
            copies: Semaphore::new(COPIES_MAX),
            spawns: Semaphore::new(SPAWNS_MAX),
            removals: Semaphore::new(REMOVALS_MAX),
            builds: BuildQueue::new(config.max_builds),
            toolchain_channel: config.sandboxes.toolchains.clone(),
            fetched_toolchains: tokio::sync::Mutex::default(),
        };

        (Self(Arc::new(shared)), receiver)
    }

    /// Starts a task that the heart awaits before it exits.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(host::boxed(task));
    }

    /// Tells the shim of a stopping instance to shorten the grace period.
    pub(crate) fn shorten_grace(&self, instance: InstanceId, reason: ShorteningReason) {
        let run_directory = self.directories.instance(instance).run();
        self.spawn(async move {
            let request = move || crate::process::shim::shorten_grace(&run_directory, reason);
            if let Err(error) = host::blocking(request).await {
                tracing::warn!(%instance, %error, "could not tell a supervisor to shorten the grace period");
            }
        });
    }

    /// Kills what is left of this run of an instance, unless a task is already doing so.
    pub(crate) fn kill(&self, instance: InstanceId, process: ProcessRecord) {
        if !self.kills.lock().insert(instance) {
            return;
        }

        let executor = self.clone();
        self.spawn(async move {
            tracing::warn!(%instance, "a process did not end in time: killing it");
            let run_directory = executor.directories.instance(instance).run();
            if let Err(error) = crate::process::runs::kill_run(run_directory, instance, process).await {
                tracing::error!(%instance, %error, "could not kill a process");
            }
            executor.kills.lock().remove(&instance);
        });
    }

    /// Waits until all tasks have ended, which is soon after the heart shuts down.
    pub(crate) async fn finish(&self) {
        self.tasks.close();
        self.tasks.wait().await;
        self.packages.finish().await;
    }
}

impl Shared {
    /// The instances that need not listen any more, because they were told to end. Only the main loop adds to them.
    pub(crate) fn stopping(&self) -> MutexGuard<'_, BTreeSet<InstanceId>> {
        self.stopping.lock()
    }

    /// The user who owns an application's files; none without a sandbox.
    pub(crate) fn owner(&self, home: Option<&str>, subject: &Subject) -> Result<Option<u32>, Failure> {
        match self.planner.home(home) {
            Some(_) => self.planner.user(subject.application_id),
            None => Ok(None),
        }
    }

    /// Sends an event to the main loop. If the loop has ended, the heart is shutting down and the event can be
    /// dropped.
    pub(crate) async fn send_event(&self, event: Event) {
        drop(self.events.send(event).await);
    }
}
