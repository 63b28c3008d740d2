//! A machine: a disk, snapshots, and sometimes a process that runs the real store and Raft on them.

use std::error::Error as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use common::time::Timestamp;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::storage::RaftLogStorage as _;
use openraft::{RaftLogReader as _, SnapshotPolicy};
use tokio::time::Instant;

use crate::clock::Clock;
use crate::log_store::{LogStore, SegmentLengths, Segments as _};
use crate::metrics::LogMetrics;
use crate::replica::Replica;
use crate::simulation::disk::{Disk, Stop};
use crate::simulation::network::{Connections, Network};
use crate::simulation::runtime::{Process, advance};
use crate::simulation::snapshots::SimulatedSnapshots;
use crate::simulation::watched::CheckedMachine;
use crate::simulation::witness::Checker;
use crate::snapshot_files::SnapshotFiles;
use crate::state_machine::StateMachine;
use crate::types::TypeConfig;

/// The real openraft, with a state machine that is being watched.
pub(crate) type Raft = openraft::Raft<TypeConfig, CheckedMachine>;

/// Entries between two snapshots: few, so that a short run makes many snapshots.
const SNAPSHOT_EVERY: u64 = 60;
/// The lengths of the log's segments: short, for the same reason.
const SEGMENT_LENGTHS: SegmentLengths = SegmentLengths { first: 4_096, others: 8_192 };
/// The wall clock at the beginning of a run.
const EPOCH_MS: i64 = 1_700_000_000_000;

/// A machine, with or without a process.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) id: u64,
    pub(crate) disk: Disk,
    pub(crate) snapshots: SimulatedSnapshots,
    network: Arc<Network>,
    /// How wrong its wall clock is.
    wall_clock: Mutex<SimulatedClock>,
    /// True once it has had a process.
    had_log: AtomicBool,
    /// How many milliseconds a flush takes at most.
    max_flush_ms: Arc<AtomicU64>,
    running: Mutex<Option<Running>>,
}

/// How a wall clock differs from simulated time.
#[derive(Clone, Copy, Debug)]
struct SimulatedClock {
    /// Negative if the clock is behind.
    ahead_ms: i64,
    /// How many milliseconds the clock gains per second; negative if it loses time.
    gain_per_second: i64,
}

/// A process.
#[derive(Clone)]
pub(crate) struct Running {
    pub(crate) process: Process,
    pub(crate) raft: Raft,
    pub(crate) replica: Arc<Replica>,
    /// Corrects the machine's wall clock, as in a real process.
    clock: Arc<Mutex<Clock>>,
}

common::debug_fields!(Running);

impl Machine {
    /// A new machine that is connected, but has no process.
    pub(crate) fn new(id: u64, network: &Arc<Network>) -> Arc<Self> {
        let machine = Arc::new(Self {
            id,
            disk: Disk::new(Arc::clone(&network.random)),
            snapshots: SimulatedSnapshots::default(),
            had_log: AtomicBool::new(false),
            wall_clock: Mutex::new(SimulatedClock {
                ahead_ms: network.random.within(0..2_000).cast_signed(),
                gain_per_second: 0,
            }),
            max_flush_ms: Arc::new(AtomicU64::new(1)),
            network: Arc::clone(network),
            running: Mutex::default(),
        });
        network.connect(Arc::clone(&machine));
        machine
    }

    /// The machine's process, if it is running.
    pub(crate) fn running(&self) -> Option<Running> {
        self.slot().as_ref().filter(|running| !running.process.is_dead()).cloned()
    }

    /// The current time for a process on this machine: the wall clock, as far as it can be trusted.
    pub(crate) fn now(&self, running: &Running) -> Timestamp {
        let wall_clock = *self.wall_clock.lock().expect("the simulation has a single thread");
        let elapsed = self.checker().now().cast_signed();
        let wall_ms = EPOCH_MS + wall_clock.ahead_ms + elapsed + elapsed * wall_clock.gain_per_second / 1_000;
        let wall = Timestamp(u64::try_from(wall_ms).unwrap_or_default());

        let floor = running.replica.newest_time();
        let mut clock = running.clock.lock().expect("the simulation has a single thread");
        clock.read(Instant::now().into_std(), wall, floor)
    }

    /// Moves the wall clock by `offset` milliseconds, and lets it gain `gain` milliseconds per second from now on.
    pub(crate) fn set_clock(&self, offset: i64, gain: i64) {
        self.checker()
            .record(format_args!("{} moves its clock by {offset} ms, which now gains {gain} ms per second", self.id));

        let mut wall_clock = self.wall_clock.lock().expect("the simulation has a single thread");
        // The time that the clock has gained so far stays. Only the rate changes.
        let elapsed = self.checker().now().cast_signed();
        wall_clock.ahead_ms += offset + elapsed * (wall_clock.gain_per_second - gain) / 1_000;
        wall_clock.gain_per_second = gain;
    }

    /// Sets how long a flush takes at most.
    pub(crate) fn slow_down(&self, flush: Duration) {
        let milliseconds = u64::try_from(flush.as_millis()).expect("a flush is short");
        self.checker().record(format_args!("{} flushes in {milliseconds} ms", self.id));
        self.max_flush_ms.store(milliseconds, Ordering::Relaxed);
    }

    /// Starts the machine's process, unless it is already running. Returns true if the process runs.
    pub(crate) async fn start(self: &Arc<Self>) -> bool {
        if self.running().is_some() {
            return true;
        }

        let process = Process::default();
        let booted = {
            let machine = Arc::clone(self);
            let process = process.clone();
            process.clone().spawn(async move { machine.boot(&process).await })
        };

        match booted.await {
            Ok(Ok(running)) => {
                self.watch(&running);
                *self.slot() = Some(running);
                true
            }
            Ok(Err(reason)) => {
                self.checker().record(format_args!("{} does not start: {reason}", self.id));
                process.kill();
                false
            }
            // The power failed during the start, or the start panicked.
            Err(error) => {
                if error.is_panic() {
                    self.checker().violation(format_args!("{} panicked while it started", self.id));
                }
                process.kill();
                false
            }
        }
    }

    async fn boot(&self, process: &Process) -> Result<Running, String> {
        let metrics = LogMetrics::default();
        let replica = Arc::new(Replica::default());
        let disk = self.disk.open(process);
        if !self.had_log.swap(true, Ordering::Relaxed) {
            // In reality, the first segment is complete before the log has its name.
            disk.allocate(1, SEGMENT_LENGTHS.first).map_err(|error| error.to_string())?;
        }
        let (mut log, writer) = LogStore::simulated(disk, SEGMENT_LENGTHS, &metrics).map_err(|error| {
            let source = error.source().map(ToString::to_string);
            format!("{error} ({})", source.unwrap_or_default())
        })?;

        let files = SnapshotFiles::simulated(self.snapshots.clone());
        let machine = StateMachine::open(files, Arc::clone(&replica)).map_err(|error| error.to_string())?;
        let applied = machine.applied();
        if log.purged().is_some_and(|purged| applied < Some(purged)) {
            return Err("the log begins after the newest valid snapshot".to_owned());
        }

        let vote = log.read_vote().await.map_err(|error| error.to_string())?;
        let last = log.get_log_state().await.map_err(|error| error.to_string())?.last_log_id;
        let checker = Arc::clone(self.checker());
        // A snapshot contains what the log before it contained.
        checker.on_started(self.id, vote, last.max(applied));
        checker.restored(self.id, applied.map(|applied| applied.index()), &replica);

        let max_flush_ms = Arc::clone(&self.max_flush_ms);
        let random = Arc::clone(&self.network.random);
        let flushing = move || {
            let max_delay = max_flush_ms.load(Ordering::Relaxed);
            advance(random.milliseconds(max_delay / 2..max_delay + 1))
        };
        let random = Arc::clone(&self.network.random);
        let is_idle = move || random.chance(50);
        process.spawn(writer.run_simulated(flushing, is_idle));

        let config = openraft::Config {
            snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
            max_in_snapshot_log_to_keep: SNAPSHOT_EVERY / 2,
            ..super::super::config()
        };
        let config = config.validate().map_err(|error| error.to_string())?;
        let connections = Connections { from: self.id, network: Arc::clone(&self.network) };
        let watched = CheckedMachine { machine: self.id, inner: machine, replica: Arc::clone(&replica), checker };
        let raft =
            Raft::new(self.id, Arc::new(config), connections, log, watched).await.map_err(|error| error.to_string())?;
        Ok(Running { process: process.clone(), raft, replica, clock: Arc::default() })
    }

    /// Ends the process if its Raft has failed for good, as the real role does.
    fn watch(&self, running: &Running) {
        let mut metrics = running.raft.metrics();
        let process = running.process.clone();
        let id = self.id;
        let checker = Arc::clone(self.checker());
        running.process.spawn(async move {
            loop {
                let failure = metrics.borrow_and_update().running_state.clone().err();
                if let Some(fatal) = failure {
                    // Only a disk may cause this. Anything else is a bug.
                    if matches!(fatal, Fatal::StorageError(_)) {
                        checker.record(format_args!("{id} fails: {fatal}"));
                    } else {
                        checker.violation(format_args!("{id} fails: {fatal}"));
                    }
                    return process.kill();
                }
                if metrics.changed().await.is_err() {
                    return process.kill();
                }
            }
        });
    }

    /// Ends the process, or cuts the machine's power.
    pub(crate) fn stop(&self, mode: Stop) {
        self.checker().record(format_args!("{} stops: {mode:?}", self.id));
        if let Some(running) = self.slot().take() {
            running.process.kill();
        }
        self.disk.stop(mode);
    }

    /// Stops the process, like SIGSTOP.
    pub(crate) fn pause(&self) {
        self.checker().record(format_args!("{} pauses", self.id));
        if let Some(running) = self.running() {
            running.process.pause();
        }
    }

    /// Continues the process, like SIGCONT.
    pub(crate) fn resume(&self) {
        self.checker().record(format_args!("{} resumes", self.id));
        if let Some(running) = self.running() {
            running.process.resume();
        }
    }

    fn checker(&self) -> &Arc<Checker> {
        &self.network.checker
    }

    fn slot(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().expect("the simulation has a single thread")
    }
}
