//! Reads complete files, and computes their digests at the same time.
//!
//! The last piece is held back until the digest is verified, so that no client receives a damaged file completely.
//! Clients that start in the middle have already verified the beginning, and verify the whole file themselves.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use common::digest::{Digest, Hasher};
use futures_util::{Stream, StreamExt as _, stream};
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};
use tokio::time::Instant;

use super::{READ_BYTES, Store};
use crate::storage::blobs::disk::{self, blocking};

/// The time between two pieces of [`READ_BYTES`] if no client is waiting: 6 MiB/s, which does not slow down any disk,
/// and half a terabyte a day.
const CHUNK_INTERVAL: Duration = Duration::from_millis(20);
/// The time between the starts of two passes over all files: damage is found within a day.
const PASS_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

struct VerifyingReader {
    store: Store,
    digest: Digest,
    file: File,
    /// None if the beginning was skipped, or once the digest was verified.
    hasher: Option<Hasher>,
    remaining: u64,
}

impl Store {
    /// The bytes of a complete file of `size` bytes from `offset` on; none if it is not here.
    ///
    /// If the file is damaged, the stream ends with an error, and the file is deleted.
    pub(crate) async fn read(
        &self,
        digest: &Digest,
        size: u64,
        offset: u64,
    ) -> io::Result<Option<impl Stream<Item = io::Result<Bytes>> + Send + use<>>> {
        let Some(mut file) = disk::if_exists(File::open(self.final_path(digest)).await)? else {
            return Ok(None);
        };
        if file.metadata().await?.len() != size {
            self.discard_damaged(digest).await?;
            return Ok(None);
        }

        file.seek(io::SeekFrom::Start(offset)).await?;
        let reader = VerifyingReader {
            store: self.clone(),
            digest: digest.clone(),
            file,
            hasher: (offset == 0).then(Hasher::default),
            remaining: size.saturating_sub(offset),
        };
        Ok(Some(Box::pin(stream::try_unfold(reader, VerifyingReader::next))))
    }

    /// Opens a complete file for callers that verify the result themselves; none if it is not here.
    pub(crate) async fn open_complete(&self, digest: &Digest) -> io::Result<Option<std::fs::File>> {
        let path = self.final_path(digest);
        blocking(move || disk::if_exists(std::fs::File::open(path))).await
    }

    /// True if the content of a file matches its digest; otherwise, the file is deleted. Waits for `delay` after each
    /// piece.
    pub(in crate::storage::blobs) async fn is_intact(&self, digest: &Digest, delay: Duration) -> bool {
        let Ok(Some(size)) = self.size(digest).await else {
            return false;
        };
        let Ok(Some(mut bytes)) = self.read(digest, size, 0).await else {
            return false;
        };

        while let Some(chunk) = bytes.next().await {
            if let Err(error) = chunk {
                // A file that cannot be read is as useless as a damaged file, but has not been deleted yet.
                if error.kind() != io::ErrorKind::InvalidData {
                    tracing::error!(%digest, %error, "could not read a file on the disk");
                    // The file is not intact, whether or not it can be deleted.
                    self.discard_damaged(digest).await.unwrap_or_default();
                }
                return false;
            }
            if !delay.is_zero() {
                host::delay(delay).await;
            }
        }

        true
    }

    /// Reads all files slowly, again and again, to find damage before they are needed.
    pub(in crate::storage::blobs) async fn scrub(&self) {
        loop {
            let next_pass = Instant::now() + PASS_INTERVAL;
            for digest in self.stored() {
                self.is_intact(&digest, CHUNK_INTERVAL).await;
            }
            tokio::time::sleep_until(next_pass).await;
        }
    }

    async fn discard_damaged(&self, digest: &Digest) -> io::Result<()> {
        let store = self.clone();
        let digest = digest.clone();
        blocking(move || {
            store.remove_damaged(&digest);
            Ok(())
        })
        .await
    }
}

impl VerifyingReader {
    async fn next(mut self) -> io::Result<Option<(Bytes, Self)>> {
        let mut chunk = BytesMut::with_capacity(READ_BYTES);
        let limit = self.remaining.min(READ_BYTES as u64);
        (&mut self.file).take(limit).read_buf(&mut chunk).await?;
        self.remaining = self.remaining.saturating_sub(chunk.len() as u64);
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&chunk);
        }

        let is_truncated = chunk.is_empty() && self.remaining > 0;
        let final_hasher = if self.remaining == 0 { self.hasher.take() } else { None };
        if is_truncated || final_hasher.is_some_and(|hasher| hasher.finish() != self.digest) {
            self.store.discard_damaged(&self.digest).await?;
            let reason = format!("the {} is damaged", self.store.kind().name);
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }

        Ok((!chunk.is_empty()).then(|| (chunk.freeze(), self)))
    }
}
