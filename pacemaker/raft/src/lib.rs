//! Raft: the only way to change the state.
//!
//! Starts openraft with the durable log and the state machine, and returns a [`Proposer`]. No other crate names
//! an openraft type. The others read the state in the [`Replica`], and reach the other pacemakers through [`peer`].
//!
//! After a `Fatal` (a failed disk, a panic in `apply`), openraft has stopped for good. Then [`Proposer::failed`]
//! resolves, the role ends with an error, and the process is expected to end within a second.

mod backup;
mod clock;
mod disk_space;
mod election;
mod encoding;
mod group;
pub mod identity;
mod inbound;
mod leadership;
mod log_store;
mod metrics;
mod network;
pub mod peer;
mod proposer;
mod protocol;
mod recovery;
mod replica;
#[cfg(test)]
mod simulation;
mod snapshot_files;
mod state_machine;
pub mod thread;
mod types;
mod wire;

#[cfg(test)]
mod released;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, SnapshotPolicy};
use tokio_util::task::TaskTracker;

pub use self::backup::StateCopy;
use self::disk_space::DiskSpace;
pub use self::group::CAUGHT_UP_ENTRIES;
pub use self::inbound::{AppendStream, SnapshotReceiver};
use self::log_store::LogStore;
pub use self::metrics::LogMetrics;
use self::network::Network;
use self::peer::{PeerAddress, Peers};
use self::proposer::LocalOutcome;
pub use self::proposer::{ProposeError, Proposer, Status};
pub use self::recovery::{EntryId, LostMember, RecoveryError, Survivor};
pub use self::replica::Replica;
use self::snapshot_files::SnapshotFiles;
use self::state_machine::StateMachine;
use self::types::{MemberNode, TypeConfig};

/// Entries between two snapshots. A restart applies at most about twice as many again, in well under a second.
const SNAPSHOT_EVERY: u64 = 5_000;
/// Entries to keep behind a snapshot, so that the older of the two snapshots can still be brought up to date.
const KEEP_BEHIND_SNAPSHOT: u64 = 2 * SNAPSHOT_EVERY;
/// Milliseconds between a leader's heartbeats: a small part of the shortest timeout. So a machine can stall for tens
/// of milliseconds, as it does while it runs two compilers, without causing an election.
const HEARTBEAT_MS: u64 = 50;
/// A follower stands for election when it has heard nothing for [`ELECTION_MAX_MS`], the leader's lease, plus a random
/// time between this minimum and that maximum: 450 to 600 ms, or nine missed heartbeats. If the leader's process has
/// ended, its closed connections show that much earlier.
const ELECTION_MIN_MS: u64 = 150;
/// The longest random time, and the lease of a leader; see [`ELECTION_MIN_MS`].
const ELECTION_MAX_MS: u64 = 300;
/// A leader that hears from no majority stays silent for this long, so that members which hear it, but which it does
/// not hear, elect another.
const QUORUM_LOSS_SILENCE_MS: u64 = 2 * ELECTION_MAX_MS;
/// The most requests that wait inside openraft. Beyond that, callers wait.
const WAITING_REQUESTS: u64 = 4_096;
/// The log's directory in the data directory.
const LOG_DIRECTORY: &str = "raft";
/// The snapshots' directory in the data directory.
const SNAPSHOT_DIRECTORY: &str = "snapshots";

type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Why Raft could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The log could not be opened; the text says what to do.
    #[error(transparent)]
    Log(Box<dyn std::error::Error + Send + Sync>),
    /// The snapshots could not be read.
    #[error("could not read the snapshots in {}", path.display())]
    Snapshots {
        /// Their directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The log begins after the newest valid snapshot.
    #[error(
        "the log begins after entry {purged}, but no valid snapshot in {} reaches that far: \
         restore the data directory from a backup",
        path.display()
    )]
    SnapshotMissing {
        /// The directory of the snapshots.
        path: PathBuf,
        /// The last entry that was removed from the front of the log.
        purged: u64,
    },
    /// openraft refused to start.
    #[error("could not start Raft")]
    Start(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Opens the log and the snapshots in `directory`, and starts Raft among `peers`.
///
/// Without a log, a founder creates a group that contains only itself, at the address that it gives to others. Any
/// other pacemaker is in no group until a leader adds it.
pub async fn start(
    directory: &Path,
    founder: Option<PeerAddress>,
    peers: Peers,
    replica: Arc<Replica>,
    metrics: LogMetrics,
) -> Result<Proposer, OpenError> {
    let network = Network::new(peers.clone());
    let (log, machine) = {
        let directory = directory.to_owned();
        let replica = Arc::clone(&replica);
        let metrics = metrics.clone();
        host::spawn_blocking(move || open(&directory, replica, &metrics))
            .await
            .map_err(|error| OpenError::Start(error.into()))??
    };

    let removed_ids = machine.removed();
    let config = config().validate().map_err(|error| OpenError::Start(error.into()))?;
    let member = peers.credentials().member;
    let disk_space = DiskSpace::new(directory.to_owned(), log.reserved_bytes());
    let raft = Raft::new(member, Arc::new(config), network, log, machine)
        .await
        .map_err(|error| OpenError::Start(error.into()))?;

    let membership = raft.metrics().borrow_watched().membership_config.clone();
    if membership.voter_ids().eq([member]) {
        // A lone voter has no other leader whose silence it would have to wait for.
        raft.trigger().elect(false).await.map_err(|error| OpenError::Start(error.into()))?;
    } else if let Some(address) = founder {
        initialize(&raft, member, address).await?;
    }

    Ok(Proposer {
        leadership: leadership::follow(&raft),
        raft,
        replica,
        metrics,
        peers,
        removed_members: removed_ids,
        disk_space,
        in_flight: TaskTracker::new(),
        removed: Arc::default(),
        defers_candidacy: Arc::default(),
    })
}

fn config() -> Config {
    Config {
        cluster_name: "paasmaker".to_owned(),
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_MIN_MS,
        election_timeout_max: ELECTION_MAX_MS,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        max_in_snapshot_log_to_keep: KEEP_BEHIND_SNAPSHOT,
        api_channel_size: Some(WAITING_REQUESTS),
        enable_pre_vote: Some(true),
        quorum_loss_probe_interval: Some(QUORUM_LOSS_SILENCE_MS),
        // After a crash, entries that a leader sent before they were on its own disk may be gone. If that leader
        // continued in the same term, it would give the same log ID to another entry, and the members would differ.
        enable_leader_restore: Some(false),
        ..Config::default()
    }
}

/// True when `directory` holds a log. Blocks.
pub fn has_log(directory: &Path) -> bool {
    directory.join(LOG_DIRECTORY).exists()
}

fn open(directory: &Path, replica: Arc<Replica>, metrics: &LogMetrics) -> Result<(LogStore, StateMachine), OpenError> {
    let log = open_log(directory, metrics).map_err(|error| OpenError::Log(error.into()))?;

    let path = directory.join(SNAPSHOT_DIRECTORY);
    let snapshots_error = |source| OpenError::Snapshots { path: path.clone(), source };
    let files = SnapshotFiles::open(path.clone()).map_err(snapshots_error)?;
    let machine = StateMachine::open(files, replica).map_err(snapshots_error)?;

    if let Some(purged) = log.purged()
        && machine.applied() < Some(purged)
    {
        return Err(OpenError::SnapshotMissing { path, purged: purged.index() });
    }
    Ok((log, machine))
}

fn open_log(directory: &Path, metrics: &LogMetrics) -> Result<LogStore, log_store::OpenError> {
    LogStore::open(&directory.join(LOG_DIRECTORY), metrics)
}

async fn initialize(raft: &Raft, member: u64, address: PeerAddress) -> Result<(), OpenError> {
    let members = BTreeMap::from([(member, MemberNode::from(address))]);
    match raft.initialize(members).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(OpenError::Start(error.into())),
    }
}
