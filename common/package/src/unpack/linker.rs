//! Creates the hard links of a tree on a second thread. They take as long as checking the paths and creating the
//! directories, which the first thread does meanwhile.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::panic::resume_unwind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

use rustix::fs::{AtFlags, Mode, OFlags, linkat, openat};

use super::super::copy::copy_content;
use super::UnpackError;

/// The links that are handed over at once. Waking the thread for each link would cost more than it saves.
const BATCH_LENGTH: usize = 64;
/// The most batches that wait. Each link may keep a directory open.
const WAITING_MAX: usize = 2;

/// A link whose path has been checked.
pub(super) struct PendingLink {
    /// The directory of an extracted archive, and the number of a file in it.
    pub(super) archive: Arc<File>,
    pub(super) number: u64,
    pub(super) parent: Arc<OwnedFd>,
    pub(super) path: PathBuf,
}

impl PendingLink {
    fn create(self) -> Result<(), UnpackError> {
        let original = self.number.to_string();
        let name = self.path.file_name().unwrap_or_default();
        // The tree may be on another disk. Any other error occurs again when the file is copied.
        if linkat(&self.archive, &original, &self.parent, name, AtFlags::empty()).is_ok() {
            return Ok(());
        }
        self.copy(&original, name).map_err(|source| UnpackError::write(self.path.clone(), source))
    }

    fn copy(&self, original: &str, name: &OsStr) -> io::Result<()> {
        let source = File::from(openat(&self.archive, original, OFlags::CLOEXEC, Mode::empty())?);
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let target = File::from(openat(&self.parent, name, flags, Mode::empty())?);
        copy_content(&source, &target)?;

        let metadata = source.metadata()?;
        fchown(&target, Some(metadata.uid()), Some(metadata.gid()))?;
        target.set_permissions(metadata.permissions())?;
        target.set_modified(metadata.modified()?)
    }
}

/// The links of one tree. Dropping it waits for its thread, so that the tree can then be removed.
#[derive(Default)]
pub(super) struct Linker {
    batch: Vec<PendingLink>,
    worker: Option<Worker>,
}

struct Worker {
    batches: SyncSender<Vec<PendingLink>>,
    thread: JoinHandle<Result<(), UnpackError>>,
}

impl Linker {
    pub(super) fn add(&mut self, link: PendingLink) -> Result<(), UnpackError> {
        self.batch.push(link);
        if self.batch.len() < BATCH_LENGTH {
            return Ok(());
        }

        let worker = self.worker.get_or_insert_with(|| {
            let (batches, received) = sync_channel::<Vec<PendingLink>>(WAITING_MAX);
            let thread = thread::spawn(move || received.into_iter().flatten().try_for_each(PendingLink::create));
            Worker { batches, thread }
        });
        // The thread only ends early after an error.
        worker.batches.send(std::mem::take(&mut self.batch)).or_else(|_| self.join())
    }

    /// Waits until all links exist.
    pub(super) fn finish(&mut self) -> Result<(), UnpackError> {
        self.join()?;
        self.batch.drain(..).try_for_each(PendingLink::create)
    }

    fn join(&mut self) -> Result<(), UnpackError> {
        let Some(Worker { batches, thread }) = self.worker.take() else {
            return Ok(());
        };
        drop(batches);
        thread.join().unwrap_or_else(|panic| resume_unwind(panic))
    }
}

impl Drop for Linker {
    fn drop(&mut self) {
        // The thread is still running only after another error, which is the one that matters.
        drop(self.join());
    }
}
