//! The durable log: entries and votes are on disk before anything is acknowledged.
//!
//! One thread writes. It takes everything that waits in an ordered queue, puts it into one frame of a journal
//! ([`frame`]), flushes once, and then answers all of it: under load, one disk flush carries many entries. Appended
//! entries can be read immediately, from memory, which keeps the newest [`TAIL_MAX_BYTES`]. Votes and entries are
//! never reordered.
//!
//! The journal is a chain of segments ([`segments`]) that are created in advance. Each segment begins with a summary
//! of the earlier segments, so that the oldest can be removed once its entries are purged. We wrote this store
//! ourselves because it determines how fast a write is. redb, a page-based database, wrote about eight blocks for each
//! commit, where a frame takes one or two, and a single write took 1.7 times as long.
//!
//! The store decides nothing, and never answers before the disk has.

mod appender;
mod disk;
mod frame;
mod journal;
mod locations;
mod record;
mod replay;
mod segments;
mod tail;
mod write;
mod writer;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::{mpsc, oneshot};

#[cfg(not(test))]
use host::spawn_blocking;

use self::appender::Appender;
use self::disk::Disk;
use self::journal::Lengths;
use self::replay::OpenedLog;
use self::tail::{Tail, TailRead};
use self::write::Write;
use crate::metrics::LogMetrics;
use crate::peer::{StoredLogId, StoredVote};
#[cfg(test)]
use crate::simulation::runtime::spawn_blocking;
use crate::types::{self, Entry, LogId, TypeConfig, Vote};

#[cfg(test)]
pub(crate) use self::appender::COMMITTED_EVERY;
pub(crate) use self::replay::OpenError;
pub(crate) use self::writer::Writer;
#[cfg(test)]
pub(crate) use self::{journal::Lengths as SegmentLengths, segments::Segments};

/// The most writes that wait for the disk: more than one frame takes. Beyond that, openraft waits.
const QUEUE_LENGTH: usize = 4096;
/// Bytes of encoded entries to keep in memory. A snapshot is made long before this is full.
const TAIL_MAX_BYTES: usize = 64 * 1024 * 1024;
/// The lengths of the journal's segments. The first has room for several thousand entries, the others for as many as
/// there are between two snapshots.
const SEGMENT_LENGTHS: Lengths = Lengths { first: 1024 * 1024, others: 8 * 1024 * 1024 };
/// The most bytes of entries to send to a peer at once, unless a single entry is longer. This is far below the limit
/// for a frame between pacemakers.
const APPEND_MAX_BYTES: usize = 4 * 1024 * 1024;
/// Bytes of encoded records to keep with the newest entries, for the peers that get them next.
const RECORDS_MAX_BYTES: usize = 4 * 1024 * 1024;

/// A cloneable handle to the log.
#[derive(Clone, Debug)]
pub(crate) struct LogStore {
    tail: Arc<Mutex<Tail>>,
    disk: Arc<Disk>,
    queue: mpsc::Sender<Write>,
}

impl LogStore {
    /// Opens or creates the log in the directory at `path`, and reads all of it.
    ///
    /// Blocks. The writing thread ends with the last clone.
    pub(crate) fn open(path: &Path, metrics: &LogMetrics) -> Result<Self, OpenError> {
        Self::open_with(path, SEGMENT_LENGTHS, metrics)
    }

    /// Like [`Self::open`], with segments of these lengths.
    pub(crate) fn open_with(path: &Path, lengths: Lengths, metrics: &LogMetrics) -> Result<Self, OpenError> {
        let (store, writer) = Self::from_opened(replay::open(path, lengths)?, metrics);
        std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || writer.run())
            .map_err(|source| OpenError::Io { path: path.to_owned(), source })?;
        Ok(store)
    }

    /// A log on the disk of a simulated machine. Its writer is a task there instead of a thread.
    #[cfg(test)]
    pub(crate) fn simulated(
        segments: impl Segments + 'static,
        lengths: Lengths,
        metrics: &LogMetrics,
    ) -> Result<(Self, Writer), OpenError> {
        let path = Path::new("simulated");
        let opened = replay::open_segments(path, Arc::new(segments), 0, lengths)?;
        Ok(Self::from_opened(opened, metrics))
    }

    fn from_opened(opened: OpenedLog, metrics: &LogMetrics) -> (Self, Writer) {
        let OpenedLog { disk, tail, journal } = opened;
        let tail = Arc::new(Mutex::new(tail));
        let (queue, receiver) = mpsc::channel(QUEUE_LENGTH);
        let appender = Appender::new(journal, Arc::clone(&tail), metrics.flush_seconds.clone());
        let store = Self { tail, disk, queue };
        (store, Writer::new(appender, receiver))
    }

    /// The last entry that was removed from the front.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.tail().purged
    }

    /// Bytes that the log has reserved on the disk for its next writes, whatever else fills the disk.
    pub(crate) fn reserved_bytes(&self) -> Arc<AtomicU64> {
        self.disk.reserved_bytes()
    }

    /// Shortens the range from `start` to `end` to what can be sent to a peer at once, and returns its new end.
    fn end_of_append(&self, start: u64, end: u64) -> u64 {
        let mut bytes = 0;
        let mut exceeds_limit = |length: usize| {
            bytes += length;
            bytes > APPEND_MAX_BYTES
        };

        let oldest = self.tail().oldest().unwrap_or(start);
        if start < oldest {
            let locations = self.disk.locations();
            for (index, location) in locations.in_range(start..end.min(oldest)) {
                if exceeds_limit(location.length as usize) {
                    return index.max(start + 1);
                }
            }
        }

        for (index, length) in self.tail().lengths(start..end) {
            if exceeds_limit(length) {
                return index.max(start + 1);
            }
        }
        end
    }

    fn tail(&self) -> MutexGuard<'_, Tail> {
        self.tail.lock().expect("nothing panics while holding this lock")
    }

    async fn send(&self, write: Write) -> io::Result<()> {
        self.queue.send(write).await.map_err(|_| io::Error::other("the thread that writes the log has ended"))
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };

        let TailRead { on_disk, in_memory: mut entries } = self.tail().read(start, end);
        if let Some(evicted) = on_disk {
            let disk = Arc::clone(&self.disk);
            let mut older = spawn_blocking(move || disk.read(evicted)).await.map_err(io::Error::other)??;
            older.append(&mut entries);
            entries = older;
        }
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let end = if end - start > 1 { self.end_of_append(start, end) } else { end };
        self.try_get_log_entries(start..end).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.tail().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let tail = self.tail();
        Ok(LogState { last_purged_log_id: tail.purged, last_log_id: tail.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let record = types::encode(&StoredVote::from(vote))?;
        let (done, durable) = oneshot::channel();
        self.send(Write::Vote { record, done }).await?;
        durable.await.map_err(|_| io::Error::other("the thread that writes the log has ended"))??;
        self.tail().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(committed) = committed {
            self.tail().commit(committed);
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.tail().committed())
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut encoded = Vec::new();
        for entry in entries {
            encoded.push((types::encode_entry(&entry)?, entry));
        }
        let (write, records) = self.tail().append(encoded);
        self.send(Write::Append { write, records, done }).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |last| last.index() + 1);
        {
            let mut tail = self.tail();
            if let Some(index) = tail.truncate(from) {
                for entry in self.disk.read(index..index + 1)? {
                    let bytes = types::encode_entry(&entry)?.len();
                    tail.restore(entry, bytes);
                }
            }
        }
        self.send(Write::Truncate { from }).await
    }

    async fn purge(&mut self, to: LogId) -> io::Result<()> {
        let record = types::encode(&StoredLogId::from(to))?;
        self.tail().purge(to);
        self.send(Write::Purge { to: to.index(), record }).await
    }
}
