//! Writes an upload piece by piece, and finally renames it into place.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};

use common::digest::Hasher;
use host::sync_directory;
use tokio::sync::OwnedMutexGuard;

use super::{Incoming, READ_BYTES, ReceiveError, Store};
use crate::storage::blobs::{disk, disk_space};

/// An upload with an open file. All methods block.
#[derive(Debug)]
pub(super) struct Upload {
    store: Store,
    incoming: Incoming,
    total: u64,
    file: File,
    /// The number of bytes that have arrived.
    length: u64,
    /// The digest of these bytes. A resumed upload has none until its end: reading gigabytes first would stall the
    /// connection until it times out, at every attempt.
    hasher: Option<Hasher>,
    /// Locks the file, so that there is only one writer.
    _guard: OwnedMutexGuard<()>,
}

impl Upload {
    /// Starts an upload, or continues an interrupted upload.
    pub(super) fn begin(
        store: Store,
        incoming: Incoming,
        offset: u64,
        total: u64,
        guard: OwnedMutexGuard<()>,
    ) -> Result<Self, ReceiveError> {
        let file = OpenOptions::new().create(true).read(true).append(true).open(store.partial(&incoming.parts))?;
        let length = file.metadata()?.len();
        if length != offset {
            return Err(ReceiveError::Offset(length));
        }

        let hasher = (length == 0).then(Hasher::default);
        let upload = Self { store, incoming, total, file, length, hasher, _guard: guard };
        let inner = &upload.store.inner;
        let needed = total.saturating_sub(length);
        let room = disk_space::check(&inner.directory, inner.kind.name, needed);
        upload.or_remove(room.map_err(ReceiveError::from))?;
        Ok(upload)
    }

    /// The number of bytes that have arrived.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Appends a piece.
    pub(super) fn write(mut self, chunk: &[u8]) -> Result<Self, ReceiveError> {
        self.length += chunk.len() as u64;
        let result = if self.length > self.total {
            Err(ReceiveError::TooLong(self.total))
        } else {
            self.file.write_all(chunk).map_err(ReceiveError::from)
        };
        self.or_remove(result)?;

        if let Some(hasher) = &mut self.hasher {
            hasher.update(chunk);
        }
        Ok(self)
    }

    /// Verifies the content and flushes it, then the name: a file that is visible survives a power cut.
    ///
    /// A file that could not be flushed must be deleted, because the kernel reports this only once. A second flush
    /// would succeed without writing anything, and reads would return what is only in memory.
    pub(super) fn publish(mut self) -> Result<(), ReceiveError> {
        let hasher = match self.hasher.take() {
            Some(hasher) => hasher,
            None => hash_of(&mut self.file)?,
        };
        let digest = hasher.finish();

        let result = if digest == self.incoming.digest {
            self.flush().map_err(|error| match error.into() {
                ReceiveError::Io(error) => ReceiveError::Unflushed(error),
                full => full,
            })
        } else {
            Err(ReceiveError::Mismatch { found: digest })
        };
        self.or_remove(result)?;

        self.store.inner.stored.write().insert(self.incoming.digest);
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        self.file.sync_all()?;

        let final_path = self.store.final_path(&self.incoming.digest);
        let shard = final_path.parent().expect("a file is in its shard's directory");
        if !shard.try_exists()? {
            fs::create_dir_all(shard)?;
            sync_directory(&self.store.inner.directory)?;
        }

        fs::rename(self.store.partial(&self.incoming.parts), &final_path)?;
        sync_directory(shard).inspect_err(|_| {
            if let Err(error) = disk::remove(&final_path) {
                tracing::error!(
                    path = %final_path.display(),
                    %error,
                    "could not delete a file that could not be flushed"
                );
            }
        })
    }

    /// Passes a result on. After an error that makes it impossible to continue, the file is deleted.
    fn or_remove<T>(&self, result: Result<T, ReceiveError>) -> Result<T, ReceiveError> {
        let is_fatal = result.as_ref().is_err_and(|error| !matches!(error, ReceiveError::Io(_)));
        if is_fatal && let Err(error) = disk::remove(&self.store.partial(&self.incoming.parts)) {
            tracing::warn!(digest = %self.incoming.digest, %error, "could not delete a useless upload");
        }
        result
    }
}

/// Computes the digest of a whole file.
fn hash_of(file: &mut File) -> io::Result<Hasher> {
    file.rewind()?;
    let mut hasher = Hasher::default();
    let mut buffer = vec![0; READ_BYTES];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher),
            count => hasher.update(&buffer[..count]),
        }
    }
}
