//! Receives files whose digest and length are only known at the end, which are backups.

use std::fs::{File, remove_file, rename};
use std::io::{self, Write as _};
use std::path::PathBuf;

use bytes::Bytes;
use common::assignment::PackageReference;
use common::digest::Hasher;
use futures_util::{Stream, StreamExt as _, stream};

use super::{PARTIAL_DIRECTORY, ReceiveError, Store};
use crate::auth::random::random_key;
use crate::storage::blobs::disk::blocking;
use crate::storage::blobs::disk_space;

/// The final length is unknown, so the free space is checked again after this many bytes.
const SPACE_CHECK_BYTES: u64 = 16 << 20;

/// A file that is deleted unless it is renamed to its digest.
#[derive(Debug)]
struct UnnamedFile {
    store: Store,
    path: PathBuf,
    file: File,
    hasher: Hasher,
    length: u64,
    /// The length up to which the disk has room.
    checked_length: u64,
}

impl Store {
    /// Stores a stream of up to `max_bytes` bytes, and returns its digest and length. The caller must [pin](Store::pin)
    /// the blob before the state references it.
    pub(crate) async fn receive_unnamed<E: Into<io::Error>>(
        &self,
        max_bytes: u64,
        mut body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<PackageReference, ReceiveError> {
        let store = self.clone();
        let mut unnamed = blocking(move || UnnamedFile::begin(store)).await?;
        while let Some(chunk) = body.next().await {
            let chunk = chunk.map_err(|error| ReceiveError::Io(error.into()))?;
            if unnamed.length + chunk.len() as u64 > max_bytes {
                return Err(ReceiveError::TooLong(max_bytes));
            }
            unnamed = blocking(move || unnamed.write(&chunk)).await?;
        }

        let digest = std::mem::take(&mut unnamed.hasher).finish();
        let size = unnamed.length;
        let target = self.partial(&digest);
        blocking(move || -> io::Result<()> { rename(&unnamed.path, target) }).await?;

        // The rest is the same as for an upload that has arrived completely.
        self.receive(&digest, size, size, stream::empty::<io::Result<Bytes>>()).await?;
        Ok(PackageReference { digest, size })
    }
}

impl UnnamedFile {
    fn begin(store: Store) -> io::Result<Self> {
        let name = random_key().ok_or_else(|| io::Error::other("could not generate random bytes"))?;
        let path = store.inner.directory.join(PARTIAL_DIRECTORY).join(name);
        Ok(Self {
            file: File::create_new(&path)?,
            store,
            path,
            hasher: Hasher::default(),
            length: 0,
            checked_length: 0,
        })
    }

    fn write(mut self, chunk: &[u8]) -> Result<Self, ReceiveError> {
        self.length += chunk.len() as u64;
        if self.length > self.checked_length {
            disk_space::check(&self.store.inner.directory, "backup", SPACE_CHECK_BYTES)?;
            self.checked_length = self.length + SPACE_CHECK_BYTES;
        }

        self.file.write_all(chunk)?;
        self.hasher.update(chunk);
        Ok(self)
    }
}

impl Drop for UnnamedFile {
    fn drop(&mut self) {
        if let Err(error) = remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "could not delete a part of a backup: it will be deleted after a day"
            );
        }
    }
}
