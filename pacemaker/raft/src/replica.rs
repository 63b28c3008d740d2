//! The replicated state as it is applied here, and notifications of its changes.
//!
//! Owns the only [`State`]. The state machine writes it; everything else reads it in closures, and never holds the
//! lock across an await. Reading all of a large state takes milliseconds, and Raft's thread has heartbeats to answer
//! meanwhile: see [`Replica::try_apply`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use common::id::Generation;
use common::protocol::ProtocolVersion;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::command::{ApplyContext, Command, Outcome, Rejection};
use parking_lot::RwLock;
use tokio::sync::watch;

use super::clock::Clock;

/// How long Raft's thread waits for readers of the state: longer than nearly all of them take, and far shorter than
/// the time between two heartbeats.
const READERS_TIMEOUT: Duration = Duration::from_millis(1);

/// The state, with notifications of its changes.
#[derive(Debug)]
pub struct Replica {
    inner: RwLock<ReplicaState>,
    /// A copy of the few facts that Raft's thread needs, so that slow readers of `inner` cannot delay it.
    summary: RwLock<StateSummary>,
    applied: watch::Sender<Generation>,
    clock: Mutex<Clock>,
    changed: watch::Sender<Generation>,
    /// The last change to crons or their runs.
    crons_changed: watch::Sender<Generation>,
    /// The protocol version in force.
    protocol: watch::Sender<ProtocolVersion>,
    /// Makes `apply` panic, because the core has no bug to test with.
    #[cfg(test)]
    pub(crate) panics: std::sync::atomic::AtomicBool,
}

/// What a snapshot stores.
#[derive(Clone, Debug, Default)]
pub struct ReplicaState {
    pub state: State,
    /// The newest time that was applied. For the core, time never goes backwards.
    pub(crate) now: Timestamp,
}

/// The facts of a [`ReplicaState`] that never wait for its lock. Each writer of the state updates them.
#[derive(Clone, Copy, Debug)]
struct StateSummary {
    now: Timestamp,
    crons: Generation,
    protocol: ProtocolVersion,
}

impl StateSummary {
    fn of(ReplicaState { state, now }: &ReplicaState) -> Self {
        Self { now: *now, crons: state.crons_generation(), protocol: state.protocol() }
    }
}

/// The outcome of a command, or an error if the state can no longer be trusted.
pub(crate) type Applied = Result<Result<Outcome, Rejection>, ApplyPanicked>;

/// The core panicked while it applied a command, so the state is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("applying log entry {0} panicked; the process must end")]
pub(crate) struct ApplyPanicked(pub(crate) Generation);

impl Default for Replica {
    fn default() -> Self {
        let inner = ReplicaState::default();
        Self {
            summary: RwLock::new(StateSummary::of(&inner)),
            inner: RwLock::new(inner),
            applied: watch::Sender::new(Generation(0)),
            clock: Mutex::default(),
            changed: watch::Sender::new(Generation(0)),
            crons_changed: watch::Sender::new(Generation(0)),
            protocol: watch::Sender::default(),
            #[cfg(test)]
            panics: std::sync::atomic::AtomicBool::new(false),
        }
    }
}

impl Replica {
    /// Reads the state. `read` must be short, because it delays changes.
    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.inner.read().state)
    }

    /// Waits until `read` finds something in the state, and returns it.
    pub async fn wait_for<T>(&self, read: impl Fn(&State) -> Option<T>) -> T {
        let mut changes = self.changes();
        loop {
            if let Some(value) = self.read(&read) {
                return value;
            }
            // The channel cannot close, because the sender belongs to this replica.
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Copies the state for a snapshot. This takes long if the state is large.
    pub fn copy(&self) -> ReplicaState {
        self.inner.read().clone()
    }

    /// The newest time that was applied.
    pub(crate) fn newest_time(&self) -> Timestamp {
        self.inner.read().now
    }

    /// Notifies whenever a command has changed the state.
    pub fn changes(&self) -> watch::Receiver<Generation> {
        self.changed.subscribe()
    }

    /// Notifies whenever a command has changed crons or their runs.
    pub fn cron_changes(&self) -> watch::Receiver<Generation> {
        self.crons_changed.subscribe()
    }

    /// The oldest protocol version that another pacemaker may have.
    pub fn oldest_peer_protocol(&self) -> ProtocolVersion {
        self.read(State::protocol).max(ProtocolVersion::PREVIOUS)
    }

    /// True while the protocol version in force is too old for this program, as it is in the data of an older release
    /// and before the cluster exists. Until a later version is adopted, nothing may be decided from the state.
    pub fn awaits_adoption(&self) -> bool {
        self.read(State::protocol).is_too_old()
    }

    /// Resolves when [`Self::awaits_adoption`] is false, which it then stays.
    pub async fn until_adopted(&self) {
        self.until_protocol(|active| !active.is_too_old()).await;
    }

    /// Resolves when a later protocol version than this is in force.
    pub async fn protocol_after(&self, protocol: ProtocolVersion) {
        self.until_protocol(|active| *active > protocol).await;
    }

    /// Resolves when the protocol version in force meets a condition.
    pub(crate) async fn until_protocol(&self, condition: impl FnMut(&ProtocolVersion) -> bool) {
        let mut active = self.protocol.subscribe();
        // The channel cannot close, because the sender belongs to this replica.
        if active.wait_for(condition).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The index of the last entry applied here.
    pub fn applied(&self) -> Generation {
        *self.applied.borrow()
    }

    /// Resolves when the entry with this index has been applied here.
    pub(crate) async fn applied_up_to(&self, index: Generation) {
        let mut applied = self.applied.subscribe();
        // The channel cannot close meanwhile, because the sender belongs to this replica.
        if applied.wait_for(|applied| *applied >= index).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The wall clock, but never before a time that has been applied, and never standing still.
    pub fn now(&self) -> Timestamp {
        let floor = self.summary.read().now;
        let mut clock = self.clock.lock().expect("reading the clock cannot panic");
        clock.read(Instant::now(), wall_clock(), floor)
    }

    /// Applies one command. Afterwards, [`Replica::advance`] and [`Replica::notify`] notify the tasks that wait for it.
    /// Blocks while anything reads the state.
    pub(crate) fn apply(&self, command: &Command, now: Timestamp, index: Generation) -> Applied {
        self.apply_to(&mut self.inner.write(), command, now, index)
    }

    /// Applies one command unless something reads the state for longer than a millisecond. In that case, it returns
    /// `None`, and nothing has been applied.
    pub(crate) fn try_apply(&self, command: &Command, now: Timestamp, index: Generation) -> Option<Applied> {
        let mut inner = self.inner.try_write_for(READERS_TIMEOUT)?;
        Some(self.apply_to(&mut inner, command, now, index))
    }

    fn apply_to(&self, inner: &mut ReplicaState, command: &Command, now: Timestamp, index: Generation) -> Applied {
        let now = inner.now.max(now);
        inner.now = now;
        let state = &mut inner.state;
        let context = ApplyContext { now, index };
        let apply = || {
            #[cfg(test)]
            assert!(!self.panics.load(std::sync::atomic::Ordering::Relaxed), "a defect");
            state.apply(command, &context)
        };
        let outcome = catch_unwind(AssertUnwindSafe(apply)).map_err(|_| ApplyPanicked(index))?;

        *self.summary.write() = StateSummary::of(inner);
        Ok(outcome)
    }

    /// Records how far the log has been applied, and notifies the tasks that wait for that.
    pub fn advance(&self, index: Generation) {
        self.applied.send_if_modified(|applied| {
            let is_newer = *applied < index;
            *applied = index.max(*applied);
            is_newer
        });
    }

    /// Notifies the tasks that wait for a change of the state.
    pub fn notify(&self, index: Generation) {
        self.changed.send_replace(index);
        let StateSummary { crons, protocol, .. } = *self.summary.read();

        self.crons_changed.send_if_modified(|published| std::mem::replace(published, crons) != crons);
        self.protocol.send_if_modified(|published| std::mem::replace(published, protocol) != protocol);
    }

    /// Replaces the state with the content of a snapshot. Blocks while anything reads the state, and until the old
    /// state is dropped.
    pub(crate) fn replace(&self, inner: ReplicaState, index: Generation) {
        let previous = {
            let mut current = self.inner.write();
            *self.summary.write() = StateSummary::of(&inner);
            std::mem::replace(&mut *current, inner)
        };
        self.advance(index);
        self.notify(index);
        drop(previous);
    }
}

/// True if the command may have changed the state.
pub(crate) fn has_changed(outcome: &Result<Outcome, Rejection>, actions: usize) -> bool {
    match outcome {
        Ok(Outcome::Acted { rejected }) => rejected.len() < actions,
        Ok(
            Outcome::Done
            | Outcome::Workspace(_)
            | Outcome::Node(_)
            | Outcome::Job { .. }
            | Outcome::CronsDecided { .. }
            | Outcome::CronRun(_)
            | Outcome::CronRunsReported { .. },
        ) => true,
        Err(_) => false,
    }
}

fn wall_clock() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}
