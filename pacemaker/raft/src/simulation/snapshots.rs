//! The snapshots of a simulated machine. Each file is complete or missing.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// A directory in memory that outlives the process. Clones refer to the same directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimulatedSnapshots {
    files: Arc<Mutex<BTreeMap<PathBuf, Vec<u8>>>>,
    is_full: Arc<AtomicBool>,
}

impl SimulatedSnapshots {
    /// Writes a file. It is complete immediately, as if it had been written, flushed and renamed.
    pub(crate) fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.files().insert(PathBuf::from(name), bytes.to_vec());
        Ok(())
    }

    /// Sets whether there is room for another file.
    pub(crate) fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Reads a file.
    pub(crate) fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let files = self.files();
        let bytes = files.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(bytes.clone())
    }

    /// Removes a file.
    pub(crate) fn remove(&self, path: &Path) -> io::Result<()> {
        self.files().remove(path).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// The names of all files.
    pub(crate) fn list(&self) -> Vec<PathBuf> {
        self.files().keys().cloned().collect()
    }

    /// Flips one bit of the newest file, if there is one.
    pub(crate) fn damage(&self, position: u64) {
        let mut files = self.files();
        if let Some((_, bytes)) = files.iter_mut().next_back() {
            let length = bytes.len() as u64;
            let at = usize::try_from(position % length).expect("an index fits");
            bytes[at] ^= 1;
        }
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Vec<u8>>> {
        self.files.lock().expect("the simulation has a single thread")
    }
}
