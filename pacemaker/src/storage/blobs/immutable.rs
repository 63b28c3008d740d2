//! Complete files, which are named by the digest of their bytes, arrive in parts and never change.
//!
//! ```text
//! packages/ab/abcdef…      whole, verified, durable
//! packages/partial/abcdef… what has arrived of an upload, or of a peer's copy; see [`Incoming`]
//! ```
//! Data is written as it arrives, and never kept in memory. At the end, the digest is verified, and the file is
//! flushed and renamed into place. So a file exists completely or not at all. Only one writer at a time writes a
//! digest; others wait for it. If the disk is full or cannot flush, the writer fails and its space is freed. The
//! digest is also computed when a file is read. A damaged file is deleted, and fetched again.

mod reading;
mod unnamed;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use bytes::Bytes;
use common::digest::Digest;
use common::time::Timestamp;
use futures_util::{Stream, StreamExt as _};
use host::{is_full, sync_directory};
use pacemaker_core::State;
use parking_lot::{Mutex, RwLock};

use super::disk::{self, GRACE, blocking};
use super::disk_space;
use upload::Upload;

/// How long an interrupted upload is kept if it is not continued.
const PARTIAL_MAX_AGE: Duration = Duration::from_secs(24 * 60 * 60);
/// How much of a file is read at once.
const READ_BYTES: usize = 128 * 1024;
/// How long a sender may be silent before its upload is considered interrupted.
const SENDER_TIMEOUT: Duration = Duration::from_secs(30);
/// The directory of incomplete files.
const PARTIAL_DIRECTORY: &str = "partial";

/// The settings of one kind of complete file.
#[derive(Debug)]
pub(super) struct StoredFiles {
    /// The name of this kind of file in messages.
    pub(super) name: &'static str,
    /// Their directory inside the pacemaker's directory.
    pub(super) directory: &'static str,
    /// The URL path of a peer's copies. Each copy is below this path, under its digest.
    pub(super) replicas: &'static str,
    /// Lists the blobs that the state references. All other blobs are deleted.
    pub(super) referenced: fn(&State) -> Box<dyn Iterator<Item = ReferencedFile<'_>> + '_>,
}

/// A blob that the state references.
#[derive(Debug)]
pub(super) struct ReferencedFile<'a> {
    pub(super) digest: &'a Digest,
    pub(super) size: u64,
    pub(super) since: Timestamp,
}

/// The files of one kind on this disk; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Store {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    kind: &'static StoredFiles,
    directory: PathBuf,
    /// The complete files. This cache saves asking the disk, but the disk has the last word.
    stored: RwLock<BTreeSet<Digest>>,
    /// The files that are being written, waited for or relied on.
    busy: Mutex<BTreeMap<Digest, Arc<FileLock>>>,
}

/// Locked by the writer of a file.
type FileLock = tokio::sync::Mutex<()>;

/// While this guard exists, its file is kept even if the state does not name it.
#[derive(Debug)]
pub(crate) struct PinGuard(Arc<FileLock>);

/// A file that is being uploaded.
#[derive(Clone, Debug)]
pub(crate) struct Incoming {
    digest: Digest,
    /// The name of its incomplete file on the disk.
    parts: Digest,
}

impl Incoming {
    /// A file that its sender must send completely, even if others have sent parts of it: the sender may only know its
    /// digest and its end.
    pub(crate) fn from_start(digest: &Digest, sender: &str) -> Self {
        Self { parts: Digest::of(format!("{digest} of {sender}").as_bytes()), digest: digest.clone() }
    }

    /// True if the sender may continue what others have sent.
    pub(crate) fn is_shared(&self) -> bool {
        self.parts == self.digest
    }

    /// The digest of its bytes.
    pub(crate) fn digest(&self) -> &Digest {
        &self.digest
    }
}

/// A file that any sender may continue.
impl From<&Digest> for Incoming {
    fn from(digest: &Digest) -> Self {
        Self { digest: digest.clone(), parts: digest.clone() }
    }
}

/// The result of a part of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UploadProgress {
    /// The file is complete and durable.
    Whole,
    /// The file was already complete, and nothing was read.
    AlreadyStored,
    /// This many bytes have arrived so far.
    Part(u64),
}

/// Why a part of an upload was refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReceiveError {
    /// The part does not begin where the previous part ended.
    #[error("the upload continues at byte {0}")]
    Offset(u64),
    /// There are more bytes than were announced.
    #[error("the upload has more than the announced {0} bytes")]
    TooLong(u64),
    /// Everything arrived, but the digest is wrong.
    #[error("the content has the digest {found}")]
    Mismatch {
        /// The digest of the received bytes.
        found: Digest,
    },
    /// The sender stopped early; what arrived is kept.
    #[error("the upload was interrupted after {length} bytes")]
    BrokenOff {
        /// The number of bytes that have arrived.
        length: u64,
    },
    /// The disk has too little room, and the upload was deleted.
    #[error(transparent)]
    NoRoom(#[from] disk_space::Shortage),
    /// The disk is full, and the upload was deleted.
    #[error("the pacemaker's disk is full")]
    Full,
    /// The disk could not store what was written, and the upload was deleted.
    #[error("could not flush an upload to the disk")]
    Unflushed(#[source] io::Error),
    /// The disk failed.
    #[error("could not write an upload")]
    Io(#[source] io::Error),
}

impl From<io::Error> for ReceiveError {
    fn from(error: io::Error) -> Self {
        if is_full(&error) { Self::Full } else { Self::Io(error) }
    }
}

impl Store {
    /// Creates the directories inside the pacemaker's directory, and lists what is there. Blocks.
    pub(super) fn open(kind: &'static StoredFiles, directory: &Path) -> io::Result<Self> {
        let directory = directory.join(kind.directory);
        disk::create_dir(&directory.join(PARTIAL_DIRECTORY))?;
        sync_directory(&directory)?;
        let store =
            Self { inner: Arc::new(Inner { kind, directory, stored: RwLock::default(), busy: Mutex::default() }) };
        store.rescan()?;
        Ok(store)
    }

    /// The free space on the store's disk, if the system reports it. Blocks.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        host::free_bytes(&self.inner.directory)
    }

    /// The settings of the kind of file that this store holds.
    pub(super) fn kind(&self) -> &'static StoredFiles {
        self.inner.kind
    }

    /// The path of a peer's copy of a file.
    pub(super) fn replica_path(&self, digest: &Digest) -> String {
        format!("{}/{digest}", self.inner.kind.replicas)
    }

    /// Lists the complete files on the disk: some may have been deleted by hand. Blocks.
    pub(super) fn rescan(&self) -> io::Result<()> {
        let cached = self.stored();
        let mut on_disk = BTreeSet::new();
        for shard in fs::read_dir(&self.inner.directory)? {
            let shard = shard?;
            if shard.file_name() != PARTIAL_DIRECTORY && shard.file_type()?.is_dir() {
                let files = disk::list(&shard.path())?;
                on_disk.extend(files.iter().filter_map(|file| file.name.parse().ok()));
            }
        }

        let mut stored = self.inner.stored.write();
        for digest in cached.difference(&on_disk) {
            tracing::warn!(%digest, "a {} has disappeared from the disk", self.kind().name);
            stored.remove(digest);
        }
        stored.extend(on_disk);
        Ok(())
    }

    /// True if the complete file is here, without asking the disk.
    pub(super) fn contains(&self, digest: &Digest) -> bool {
        self.inner.stored.read().contains(digest)
    }

    /// The complete files, in order.
    pub(super) fn stored(&self) -> BTreeSet<Digest> {
        self.inner.stored.read().clone()
    }

    /// The length of a complete file.
    pub(crate) async fn size(&self, digest: &Digest) -> io::Result<Option<u64>> {
        let path = self.final_path(digest);
        let size = blocking(move || disk::length(&path)).await?;
        if size.is_none() && self.inner.stored.write().remove(digest) {
            tracing::warn!(%digest, "a {} has disappeared from the disk", self.kind().name);
        }
        Ok(size)
    }

    /// How much of a file has arrived.
    pub(crate) async fn partial_size(&self, file: impl Into<Incoming>) -> io::Result<u64> {
        let path = self.partial(&file.into().parts);
        blocking(move || Ok(disk::length(&path)?.unwrap_or(0))).await
    }

    /// Keeps a file from being deleted while the state does not name it.
    pub(crate) fn pin(&self, digest: &Digest) -> PinGuard {
        let mut busy = self.inner.busy.lock();
        // Forgets the locks of files that are not in use.
        busy.retain(|_, guard| Arc::strong_count(guard) > 1);
        PinGuard(Arc::clone(busy.entry(digest.clone()).or_default()))
    }

    /// Receives the bytes of a file from `offset` on. The whole file has `total` bytes.
    ///
    /// What has arrived is kept if the sender stops early, or if this future is dropped.
    pub(crate) async fn receive<E>(
        &self,
        file: impl Into<Incoming>,
        offset: u64,
        total: u64,
        mut body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<UploadProgress, ReceiveError> {
        let file = file.into();
        let guard = self.pin(&file.parts).0.lock_owned().await;
        if file.is_shared() && self.size(&file.digest).await?.is_some() {
            // The file may have been copied there by hand.
            self.inner.stored.write().insert(file.digest);
            return Ok(UploadProgress::AlreadyStored);
        }

        // The writer of a piece holds the lock until the piece is written, even if this future is dropped. So the next
        // upload begins after that piece.
        let store = self.clone();
        let mut upload = blocking(move || Upload::begin(store, file, offset, total, guard)).await?;
        let is_broken = loop {
            match tokio::time::timeout(SENDER_TIMEOUT, body.next()).await {
                Ok(Some(Ok(piece))) => upload = blocking(move || upload.write(&piece)).await?,
                Ok(None) => break false,
                Ok(Some(Err(_))) | Err(_) => break true,
            }
        };

        let length = upload.length();
        if length >= total {
            blocking(move || upload.publish()).await?;
            Ok(UploadProgress::Whole)
        } else if is_broken {
            Err(ReceiveError::BrokenOff { length })
        } else {
            Ok(UploadProgress::Part(length))
        }
    }

    /// Makes sure that a complete file survives a power cut, and gives it a new date. The process that renamed it may
    /// have been killed before the flush, and long ago. If the file cannot be flushed, it is deleted: see
    /// [`Upload::publish`].
    pub(crate) async fn make_durable(&self, digest: &Digest) -> io::Result<()> {
        let store = self.clone();
        let digest = digest.clone();
        blocking(move || {
            let path = store.final_path(&digest);
            let file = fs::File::options().append(true).open(&path)?;
            let flush = || {
                file.set_modified(SystemTime::now())?;
                file.sync_all()?;
                sync_directory(path.parent().unwrap_or(&path))?;
                sync_directory(&store.inner.directory)
            };
            flush().inspect_err(|_| store.remove_damaged(&digest))
        })
        .await
    }

    /// Deletes files that the state does not name and that were not requested lately, and abandoned uploads. Blocks.
    pub(super) fn collect(&self, is_referenced: impl Fn(&Digest) -> bool) -> io::Result<()> {
        for digest in self.stored() {
            if let Err(error) = self.remove_if_unused(&digest, &is_referenced, GRACE) {
                let name = self.kind().name;
                tracing::warn!(%digest, %error, "could not delete a {name} that is not needed");
            }
        }

        for file in disk::list(&self.inner.directory.join(PARTIAL_DIRECTORY))? {
            if !file.is_older_than(PARTIAL_MAX_AGE) {
                continue;
            }
            tracing::info!(path = %file.path.display(), "deleting an abandoned upload");
            match file.name.parse() {
                Ok(digest) => {
                    self.unless_busy(&digest, || Ok(Some(disk::clear(&file.path))))?;
                }
                // Earlier releases moved files there before deleting them.
                Err(_) => {
                    disk::clear(&file.path);
                }
            }
        }

        Ok(())
    }

    /// Deletes a file if the state does not name it, and it was not requested within `grace`. Blocks.
    pub(super) fn remove_if_unused(
        &self,
        digest: &Digest,
        is_referenced: impl Fn(&Digest) -> bool,
        grace: Duration,
    ) -> io::Result<()> {
        let path = self.final_path(digest);
        let removed = self.unless_busy(digest, || {
            if is_referenced(digest) {
                return Ok(None);
            }
            let Some(metadata) = disk::if_exists(fs::metadata(&path))? else { return Ok(None) };
            if disk::is_older_than(metadata.modified()?, grace) { self.unlink(digest) } else { Ok(None) }
        })?;

        if removed.is_some() {
            tracing::info!(%digest, "deleted a {} that is not needed", self.kind().name);
        }
        Ok(())
    }

    /// Runs something short if a file is not in use, and keeps the file from being used in the meantime.
    fn unless_busy<T>(&self, digest: &Digest, work: impl FnOnce() -> io::Result<Option<T>>) -> io::Result<Option<T>> {
        let busy = self.inner.busy.lock();
        match busy.get(digest) {
            Some(guard) if Arc::strong_count(guard) > 1 => Ok(None),
            Some(_) | None => work(),
        }
    }

    /// Deletes a complete file whose content is wrong, even if it is in use: it must be fetched again.
    /// Blocks.
    fn remove_damaged(&self, digest: &Digest) {
        let name = self.kind().name;
        tracing::error!(%digest, "a {name} is damaged on the disk: deleting it and fetching it again");
        if let Err(error) = self.unlink(digest) {
            tracing::error!(%digest, %error, "could not delete a damaged {name}");
        }
    }

    /// Deletes a complete file. Its space is freed when the returned handle is dropped, which takes a while for a
    /// large file.
    fn unlink(&self, digest: &Digest) -> io::Result<Option<fs::File>> {
        self.inner.stored.write().remove(digest);
        let path = self.final_path(digest);
        let file = disk::if_exists(fs::File::open(&path))?;
        disk::remove(&path)?;
        Ok(file)
    }

    fn final_path(&self, digest: &Digest) -> PathBuf {
        final_path_in(&self.inner.directory, digest)
    }

    fn partial(&self, digest: &Digest) -> PathBuf {
        self.inner.directory.join(PARTIAL_DIRECTORY).join(digest.as_str())
    }
}

/// The path of a complete file in the directory of its kind.
pub(super) fn final_path_in(directory: &Path, digest: &Digest) -> PathBuf {
    let (shard, _) = digest.as_str().split_at(2);
    directory.join(shard).join(digest.as_str())
}

#[cfg(test)]
mod tests;
