//! Writes batches at the end of the log, and answers the requests that wait for them.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use prometheus_client::metrics::histogram::Histogram;

use super::journal::{Journal, WriteResult};
use super::tail::Tail;
use super::write::Write;
use crate::peer::StoredLogId;
use crate::types;

/// One frame in this many says what is committed. This only saves time at a restart, because the leader soon reports
/// the later commits.
pub(crate) const COMMITTED_EVERY: u32 = 32;

/// How long to wait for another write before sealing the end of the log. While writes follow each other, the next
/// frame takes the place of the seal anyway.
const SEAL_AFTER: Duration = Duration::from_millis(20);

/// Writes at the end of the log. Each log has a single appender.
pub(super) struct Appender {
    journal: Journal,
    tail: Arc<Mutex<Tail>>,
    flush_seconds: Histogram,
    /// The number of frames since the last frame that recorded the commit position.
    since_commit: u32,
    /// True while nothing follows the last frame.
    is_unsealed: bool,
    /// When the last write ended.
    last_write: Option<Instant>,
    /// False while the disk has no room for the next write.
    has_space: bool,
    /// The first error. After it, nothing more is written: what is on disk is unknown, every waiting request gets the
    /// error, and openraft stops for good.
    failed: Option<String>,
}

impl Appender {
    pub(super) fn new(journal: Journal, tail: Arc<Mutex<Tail>>, flush_seconds: Histogram) -> Self {
        Self {
            journal,
            tail,
            flush_seconds,
            since_commit: 0,
            is_unsealed: false,
            last_write: None,
            has_space: true,
            failed: None,
        }
    }

    /// Writes the batch, and answers the requests in it. If the disk has no room for the batch yet, returns false and
    /// leaves the batch as it was, or fails for good if `is_last`.
    pub(super) fn write(&mut self, batch: &mut Vec<Write>, is_last: bool) -> bool {
        let started = Instant::now();
        if self.failed.is_none() {
            match self.commit(batch) {
                Ok(WriteResult::Done) => {
                    if !self.has_space {
                        self.has_space = true;
                        tracing::info!("the disk has room for the log again");
                    }
                }
                Ok(WriteResult::NoRoom(error)) if !is_last => {
                    if self.has_space {
                        self.has_space = false;
                        tracing::error!(%error, "the disk has no room for the log: waiting until it has");
                        self.seal();
                    }
                    return false;
                }
                Ok(WriteResult::NoRoom(error)) | Err(error) => self.fail(&error),
            }
            self.flush_seconds.observe(started.elapsed().as_secs_f64());
        }

        self.last_write = Some(Instant::now());
        self.acknowledge(batch.drain(..));
        if let Err(error) = self.journal.remove_obsolete() {
            tracing::warn!(%error, "could not remove an old segment of the log");
        }
        self.is_unsealed = true;
        true
    }

    /// Seals the log if nothing was written for long enough. Otherwise, returns how much longer to wait.
    pub(super) fn seal_if_idle(&mut self) -> Option<Duration> {
        if !self.is_unsealed {
            return None;
        }

        let idle = self.last_write?.elapsed();
        let remaining = SEAL_AFTER.saturating_sub(idle);
        if remaining.is_zero() {
            self.seal();
            return None;
        }
        Some(remaining)
    }

    /// Writes the seal behind the last frame.
    pub(super) fn seal(&mut self) {
        let is_unsealed = std::mem::take(&mut self.is_unsealed);
        if is_unsealed
            && self.failed.is_none()
            && let Err(error) = self.journal.seal()
        {
            self.fail(&error);
        }
    }

    /// Records what is committed. Otherwise, a restart would have to learn that from the leader.
    pub(super) fn close(&mut self) {
        let has_committed = self.lock_tail().is_ok_and(|tail| tail.is_commit_new());
        if self.failed.is_none() && has_committed {
            self.since_commit = COMMITTED_EVERY;
            match self.commit(&[]) {
                Ok(WriteResult::Done) => self.is_unsealed = true,
                Ok(WriteResult::NoRoom(error)) => {
                    tracing::warn!(
                        %error,
                        "the disk has no room to record what is committed: the next start will take longer"
                    );
                }
                Err(error) => self.fail(&error),
            }
        }
        self.seal();
    }

    fn fail(&mut self, error: &io::Error) {
        tracing::error!(%error, "could not write the log: it accepts no more writes");
        self.failed = Some(error.to_string());
    }

    fn lock_tail(&self) -> io::Result<MutexGuard<'_, Tail>> {
        self.tail.lock().map_err(|_| io::Error::other("something panicked while it held the log's tail"))
    }

    fn commit(&mut self, batch: &[Write]) -> io::Result<WriteResult> {
        let last_append = batch.iter().rev().find_map(|write| match write {
            Write::Append { write, .. } => Some(*write),
            Write::Vote { .. } | Write::Truncate { .. } | Write::Purge { .. } => None,
        });
        let is_due = self.since_commit + 1 >= COMMITTED_EVERY;
        let committed = if is_due { self.lock_tail()?.commit_within(last_append) } else { None };
        let record = committed.map(|committed| types::encode(&StoredLogId::from(committed))).transpose()?;

        let result = self.journal.write(batch, record.as_deref())?;
        if matches!(result, WriteResult::Done) {
            self.since_commit = if is_due { 0 } else { self.since_commit + 1 };
            if let Some(committed) = committed {
                self.lock_tail()?.commit_is_written(committed);
            }
        }
        Ok(result)
    }

    fn acknowledge(&self, batch: impl Iterator<Item = Write>) {
        let result = || match &self.failed {
            Some(reason) => Err(io::Error::other(reason.clone())),
            None => Ok(()),
        };
        for write in batch {
            match write {
                Write::Append { write, done, .. } => {
                    if self.failed.is_none()
                        && let Ok(mut tail) = self.lock_tail()
                    {
                        tail.mark_durable(write);
                    }
                    done.io_completed(result());
                }
                Write::Vote { done, .. } => {
                    if done.send(result()).is_err() {
                        tracing::debug!("saved a vote after the request was cancelled");
                    }
                }
                Write::Truncate { .. } | Write::Purge { .. } => {}
            }
        }
    }
}
