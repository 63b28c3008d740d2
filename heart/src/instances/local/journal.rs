//! The journal: the state that must survive the heart, one [`Entry`] per instance, in redb.
//!
//! One thread owns the database, and writes all waiting changes in one transaction, which is durable when it is
//! acknowledged. Changes are kept until they are written, so a full disk delays the journal, but loses nothing while
//! the heart runs. After a failed write, redb refuses everything, so the database is reopened before the next attempt.
//! Processes, their ends and laid out files are found on disk again. The journal holds what the disk does not show:
//! ports, restarts and failures.
//!
//! A file for each entry would do, but the journals of upgraded nodes must still open, and only redb can read them. It
//! has no dependencies of its own.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use common::id::InstanceId;
use redb::{Database, ReadableDatabase as _, ReadableTable as _, TableDefinition};
use tokio::sync::oneshot;

use super::Entry;

/// Entries in JSON, by instance. An entry of a later version may have fields that this version ignores.
const INSTANCES_TABLE: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("instances");

/// How many changes may wait for the disk: more than a node has instances, so the main loop never blocks.
const QUEUE_LENGTH: usize = 8192;

/// The delay after a failed write.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The size of redb's cache, which is small because the journal is.
const CACHE_BYTES: usize = 1 << 20;

/// The journal could not be opened or read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Could not open or read the database file.
    #[error("could not open the journal {}", path.display())]
    Open {
        /// The path.
        path: PathBuf,
        /// The cause.
        source: Box<redb::Error>,
    },
    /// Could not start the thread that writes.
    #[error("could not start the journal's thread")]
    Thread(#[source] std::io::Error),
}

/// Passes changes to the journal's thread. When it is dropped, the thread writes what is left and ends.
#[derive(Debug)]
pub(crate) struct Journal {
    changes: Option<SyncSender<Change>>,
    /// The last entry of each instance, so that nothing is written twice.
    latest: BTreeMap<InstanceId, Entry>,
    thread: Option<JoinHandle<()>>,
}

/// Resolves once the change is on disk, or with an error if the journal's thread has ended.
pub(crate) type Written = oneshot::Receiver<()>;

#[derive(Debug)]
struct Change {
    instance: InstanceId,
    /// `None` removes the entry.
    entry: Option<Entry>,
    written: oneshot::Sender<()>,
}

impl Journal {
    /// Opens or creates the journal, and reads all entries.
    pub(crate) fn open(path: &Path) -> Result<(Self, JournalContent), Error> {
        let (database, content) = load(path)?;
        let (changes, receiver) = sync_channel(QUEUE_LENGTH);
        let writer =
            Writer { path: path.to_owned(), database: Some(database), pending: BTreeMap::new(), callers: Vec::new() };

        let thread = std::thread::Builder::new()
            .name("heart-journal".to_owned())
            .spawn(move || writer.run(&receiver))
            .map_err(Error::Thread)?;

        let journal = Self { changes: Some(changes), latest: content.entries.clone(), thread: Some(thread) };
        Ok((journal, content))
    }

    /// Records the entry of an instance, if it has changed.
    pub(crate) fn record(&mut self, instance: InstanceId, entry: Option<&Entry>) -> Written {
        let (written, receiver) = oneshot::channel();
        if self.latest.get(&instance) == entry {
            // This fails only if the caller does not wait.
            written.send(()).ok();
            return receiver;
        }

        match entry {
            Some(entry) => self.latest.insert(instance, entry.clone()),
            None => self.latest.remove(&instance),
        };
        self.send(Change { instance, entry: entry.cloned(), written });
        receiver
    }

    /// Removes invalid entries. The files of their instances must have been set aside or marked.
    pub(crate) fn remove_unreadable(&self, instances: &[InstanceId]) {
        for &instance in instances {
            let (written, _) = oneshot::channel();
            self.send(Change { instance, entry: None, written });
        }
    }

    fn send(&self, change: Change) {
        if let Some(changes) = &self.changes {
            // This fails only if the thread has panicked. The receiver then returns an error.
            drop(changes.send(change));
        }
    }

    /// The instances that have an entry.
    pub(crate) fn instances(&self) -> impl Iterator<Item = InstanceId> + '_ {
        self.latest.keys().copied()
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        self.changes = None;
        if let Some(thread) = self.thread.take() {
            // If the thread panicked, that has already been logged.
            drop(thread.join());
        }
    }
}

/// The content of the journal when it is opened.
#[derive(Debug)]
pub(crate) struct JournalContent {
    pub(crate) entries: BTreeMap<InstanceId, Entry>,
    /// Instances with invalid entries.
    pub(crate) unreadable: Vec<InstanceId>,
}

/// Opens or creates the database.
fn open(path: &Path) -> Result<Database, redb::Error> {
    let database = Database::builder().set_cache_size(CACHE_BYTES).create(path)?;
    Ok(database)
}

/// Reads everything. An instance with an invalid entry has its files set aside, and is laid out again if it is still
/// assigned.
fn load(path: &Path) -> Result<(Database, JournalContent), Error> {
    let open_error = |source: redb::Error| Error::Open { path: path.to_owned(), source: Box::new(source) };
    let database = open(path).map_err(open_error)?;

    let mut stored = JournalContent { entries: BTreeMap::new(), unreadable: Vec::new() };
    for (instance, bytes) in read_all(&database).map_err(open_error)? {
        match serde_json::from_slice(&bytes) {
            Ok(entry) => {
                stored.entries.insert(instance, entry);
            }
            Err(error) => {
                tracing::error!(%instance, %error, "could not read an entry of the journal: removing it");
                stored.unreadable.push(instance);
            }
        }
    }
    Ok((database, stored))
}

fn read_all(database: &Database) -> Result<Vec<(InstanceId, Vec<u8>)>, redb::Error> {
    let transaction = database.begin_read()?;
    let table = match transaction.open_table(INSTANCES_TABLE) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        table => table?,
    };

    let mut stored = Vec::new();
    for row in table.iter()? {
        let (key, value) = row?;
        stored.push((InstanceId(key.value()), value.value().to_vec()));
    }
    Ok(stored)
}

/// The state of the journal's thread.
struct Writer {
    path: PathBuf,
    /// `None` if it must be reopened.
    database: Option<Database>,
    /// The last unwritten change of each instance.
    pending: BTreeMap<InstanceId, Option<Entry>>,
    callers: Vec<oneshot::Sender<()>>,
}

impl Writer {
    /// Writes changes until the journal is dropped, then once more what is left.
    fn run(mut self, changes: &Receiver<Change>) {
        loop {
            let wait = if self.pending.is_empty() { Duration::MAX } else { RETRY_AFTER };
            let is_closed = match changes.recv_timeout(wait) {
                Ok(change) => {
                    for change in std::iter::once(change).chain(changes.try_iter()) {
                        self.pending.insert(change.instance, change.entry);
                        self.callers.push(change.written);
                    }
                    false
                }
                Err(RecvTimeoutError::Timeout) => false,
                Err(RecvTimeoutError::Disconnected) => true,
            };

            if !self.pending.is_empty() {
                self.write_waiting();
            }
            if is_closed {
                return;
            }
        }
    }

    fn write_waiting(&mut self) {
        match self.try_write() {
            Ok(()) => {
                self.pending.clear();
                for caller in self.callers.drain(..) {
                    // This fails if the caller does not wait, like most.
                    caller.send(()).ok();
                }
            }
            Err(error) => {
                tracing::error!(error = &error as &dyn std::error::Error, "could not write the journal: retrying");
                // After a disk error, the database returns only that error until it is reopened.
                self.database = None;
                // The disk may be full for days, so drop callers that have stopped waiting.
                self.callers.retain(|caller| !caller.is_closed());
            }
        }
    }

    fn try_write(&mut self) -> Result<(), redb::Error> {
        let database = match self.database.take() {
            Some(database) => database,
            None => open(&self.path)?,
        };
        write(self.database.insert(database), &self.pending)
    }
}

fn encode(entry: &Entry) -> Vec<u8> {
    serde_json::to_vec(entry).expect("an entry is plain data with text keys")
}

fn write(database: &Database, changes: &BTreeMap<InstanceId, Option<Entry>>) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    {
        let mut table = transaction.open_table(INSTANCES_TABLE)?;
        for (instance, entry) in changes {
            match entry {
                Some(entry) => {
                    table.insert(instance.0, encode(entry).as_slice())?;
                }
                None => {
                    table.remove(instance.0)?;
                }
            }
        }
    }
    transaction.commit()?;
    Ok(())
}

#[cfg(test)]
mod tests;
