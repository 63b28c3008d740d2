//! The output of builders: growing files that are the same on all pacemakers.
//!
//! ```text
//! builder ──► any ──► leader: append ──► followers: put ──► acknowledged when a majority has it
//! ```
//! Before a leader accepts a piece, it asks a majority for the length of their logs, once for each job and term, and
//! fetches what it lacks. So nothing that was acknowledged to a builder is lost with a leader. A follower that lacks a
//! part gets it with the next piece, or fetches it when the log is read there. A leader that was replaced is refused
//! by pacemakers that know the newer term. When a log reaches [`JOB_LOG_MAX_BYTES`], it ends with a line that says so.
//!
//! This module never decides whether a job's log may still grow; callers ask the state first.

mod copies;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use common::id::JobId;
use common::job::Job;
use pacemaker_raft::Replica;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use self::copies::Extent;

pub(crate) use self::copies::ForwardOutcome;
use super::disk::blocking;
use super::growing::{AppendError, GrowingFiles, Store};
use crate::consensus::peer_requests::Pacemakers;

/// The largest log of a job, in bytes; people do not read more than this.
pub const JOB_LOG_MAX_BYTES: u64 = 16 * 1024 * 1024;
/// The most bytes in one answer.
const CHUNK_MAX_BYTES: u64 = 256 * 1024;
/// The time between two checks for finished jobs, while the state changes constantly.
const ENDS_INTERVAL: Duration = Duration::from_millis(5);

static JOB_LOG_FILES: GrowingFiles = GrowingFiles {
    directory: "job-logs",
    length_max: JOB_LOG_MAX_BYTES,
    cut_marker: b"\n[the rest of this log was cut: it reached 16 MiB]\n",
    // The state bounds the number of jobs.
    total_max: u64::MAX,
};

/// The logs of jobs; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct JobLogs {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    files: Store,
    peers: Pacemakers,
    /// The newest term in which a leader has written here.
    newest_term: AtomicU64,
    /// The logs that this leader has completed in its term.
    complete: Mutex<CompleteLogs>,
    /// Followers that did not accept a piece in time, and since when.
    lagging: Mutex<BTreeMap<u64, Instant>>,
}

/// The jobs whose logs a leader has completed in one term.
#[derive(Debug, Default)]
struct CompleteLogs {
    term: u64,
    jobs: BTreeSet<JobId>,
}

/// A piece of a log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    /// At most [`CHUNK_MAX_BYTES`].
    pub(crate) bytes: Vec<u8>,
    /// The offset after these bytes.
    pub(crate) next: u64,
    /// True if the log currently ends here.
    pub(crate) is_last: bool,
    /// The length of the whole log on this disk.
    pub(crate) log_length: u64,
}

/// Why a piece was refused, or a log cannot be shown completely.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShareError {
    /// The piece does not fit on this disk, or not at this offset.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// Too few pacemakers have the piece. Trying again may succeed.
    #[error("too few pacemakers have stored the piece of the log")]
    NoMajority,
    /// Another pacemaker is the leader.
    #[error("a newer leader writes the logs")]
    Deposed,
    /// A peer does not answer.
    #[error("pacemaker {0} does not answer")]
    Silent(u64),
}

impl JobLogs {
    /// Adds a line to the log of a job, for users who follow it.
    pub(crate) async fn add_line(&self, job: JobId, line: &str) {
        let mut offset = 0;
        // If the offset is wrong, the error has the right offset.
        for _ in 0..2 {
            let line = Bytes::copy_from_slice(line.as_bytes());
            match self.append(job, offset, line).await {
                Err(ShareError::Append(AppendError::Offset(length))) => offset = length,
                Ok(_) => return,
                Err(error) => {
                    tracing::debug!(%job, %error, "could not write to a job's log why it is waiting");
                    return;
                }
            }
        }

        tracing::warn!(%job, "could not add a line to a job's log: another writer appended at the same time");
    }

    /// Opens the logs in the pacemaker's directory. Blocks.
    pub(super) fn open(directory: &Path, peers: Pacemakers) -> io::Result<Self> {
        Ok(Self {
            inner: Arc::new(Inner {
                files: Store::open(&JOB_LOG_FILES, directory)?,
                peers,
                newest_term: AtomicU64::new(0),
                complete: Mutex::default(),
                lagging: Mutex::default(),
            }),
        })
    }

    /// Wakes when something is appended to this log here, or when its job ends.
    pub(crate) fn follow(&self, job: JobId) -> watch::Receiver<()> {
        self.inner.files.follow(job.0)
    }

    /// Wakes the readers of logs whose jobs have ended: the end of a log adds no bytes.
    pub(super) async fn notify_ended(&self, replica: &Replica) {
        let mut changes = replica.changes();
        while changes.changed().await.is_ok() {
            let has_ended = |number| {
                let is_final = |job: &Job| job.state.is_final();
                replica.read(|state| state.job(JobId(number)).is_none_or(is_final))
            };
            self.inner.files.wake(has_ended);
            host::delay(ENDS_INTERVAL).await;
        }
    }

    /// Deletes logs that the state does not name. Blocks.
    pub(super) fn collect(&self, is_named: impl Fn(JobId) -> bool) -> io::Result<()> {
        self.inner.files.collect(|number| is_named(JobId(number)))
    }

    /// On the leader: appends a piece, and returns the next offset once a majority has the piece.
    ///
    /// If the offset is refused, a majority also has the bytes before the right offset.
    pub(crate) async fn append(&self, job: JobId, offset: u64, chunk: Bytes) -> Result<u64, ShareError> {
        let group = self.inner.peers.group();
        // Only the leader of a term may write in it.
        if group.leader != Some(group.local_id) {
            return Err(ShareError::Deposed);
        }

        self.catch_up(job, &group).await?;
        let next = offset.saturating_add(chunk.len() as u64);
        let appended = self.on_disk(move |files| files.append(job.0, offset, &chunk)).await;
        let length = match &appended {
            Ok(length) | Err(AppendError::Offset(length)) => *length,
            Err(AppendError::Full | AppendError::Io(_)) => return Ok(appended?),
        };

        self.replicate(job, offset.min(length), length, &group).await?;
        appended?;
        Ok(next)
    }

    /// On a follower: accepts a piece from the leader of `term`, and returns the log's length.
    pub(crate) async fn put(&self, job: JobId, offset: u64, term: u64, chunk: Bytes) -> Result<u64, ShareError> {
        let known_term = self.inner.peers.group().term.max(term);
        let newest_term = self.inner.newest_term.fetch_max(known_term, Ordering::AcqRel);
        if term < known_term.max(newest_term) {
            return Err(ShareError::Deposed);
        }

        Ok(self.on_disk(move |files| files.copy(job.0, offset, &chunk)).await?)
    }

    /// A piece of a log on this disk.
    pub(crate) async fn read(&self, job: JobId, after: u64) -> io::Result<Chunk> {
        let logs = self.clone();
        blocking(move || {
            let files = &logs.inner.files;
            // A log without a file is empty.
            let bytes = files.read(job.0, after, CHUNK_MAX_BYTES)?.unwrap_or_default();
            let next = after.saturating_add(bytes.len() as u64);
            let log_length = files.length(job.0)?;
            Ok(Chunk { bytes, next, is_last: next >= log_length, log_length })
        })
        .await
    }

    /// Makes this disk's copy of a log as complete as the leader's.
    pub(crate) async fn refresh(&self, job: JobId) -> Result<(), ShareError> {
        let group = self.inner.peers.group();
        match group.leader {
            Some(leader) if leader == group.local_id => self.catch_up(job, &group).await,
            Some(leader) => match group.other(leader) {
                Some(peer) => self.fetch(&peer, Extent::Completed, job, group.term).await,
                None => Err(ShareError::Silent(leader)),
            },
            None => Err(ShareError::NoMajority),
        }
    }

    async fn length(&self, job: JobId) -> Result<u64, AppendError> {
        self.on_disk(move |files| Ok(files.length(job.0)?)).await
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> Result<T, AppendError> + Send + 'static,
    ) -> Result<T, AppendError> {
        let logs = self.clone();
        blocking(move || work(&logs.inner.files)).await
    }
}
