//! The packages on this node. Each is fetched, verified and unpacked once, then kept for a while.
//!
//! ```text
//! download ──► partial/<digest>.package ──verify──► unpack ──► partial/<digest>.tree ──rename──► <digest>/
//!  (resumes)                              (P3)       (P1, P2)
//! ```
//! However many instances need a package at the same time, one task fetches it and all share the result. A tree under
//! its final name is complete. Nothing ever runs in it, because instances get copies, or links below their own layer. A
//! killed heart leaves a partial download, which is resumed, or a partial tree, which is removed.
//!
//! The parts of a package take the same path (`parts`), and `release` makes trees of both. Previews may skip the
//! download (`previews`).

mod cache;
mod download;
mod parts;
mod previews;
mod release;

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use common::assignment::{PackageReference, Subject};
use common::digest::Digest;
use common::instance::{Failure, FailureCode};
use common::size::ByteSize;
use host::{is_full, remove_if_present};
use pacemaker_client::Client;
use package::{Limits, UnpackError};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::parts::Extraction;
use self::previews::PreviewPart;
use super::layers;
use crate::crash_point::{Crash, CrashPoint};
use crate::failure::{failure, failure_of};
use crate::machine::directories::Directories;
use crate::machine::disk_space::DiskSpace;
use crate::machine::disk_usage::entries;
use crate::machine::removal::move_aside;

pub(crate) use cache::PackageMetadata;
pub(crate) use release::ReleaseFiles;

/// Packages fetched and unpacked at once: enough to saturate the network and one core.
const FETCHES_MAX: usize = 4;

/// The directory of a package with its files.
const TREE: &str = "tree";

type Outcome = Option<Result<(), Failure>>;

/// All packages that this node has or is fetching.
#[derive(Debug)]
pub(crate) struct Packages {
    directories: Directories,
    client: Client,
    crash: Crash,
    boot_id: String,
    shutdown: CancellationToken,
    tasks: TaskTracker,
    permits: Semaphore,
    /// Running fetches.
    fetching: Mutex<HashMap<Digest, watch::Receiver<Outcome>>>,
    /// How many callers use each tree, which must not be removed meanwhile.
    leases: Mutex<HashMap<Digest, usize>>,
    /// The packages that the last assignment needs. Others are removed when disk space is short.
    needed: Mutex<BTreeSet<Digest>>,
    /// Held while copying with little disk space left: two copies would both rely on the same free space.
    low_space_lock: Mutex<()>,
    /// Held while removing packages. A caller that waits for it finds the space that the removal has freed.
    eviction_lock: Mutex<()>,
    /// Held while adding to the record of the parts that a package uses.
    uses_lock: Mutex<()>,
    /// The parts that previews have needed since the heart started, by the names of their directories.
    preview_parts: Mutex<HashMap<Digest, PreviewPart>>,
    /// True once the disk has failed to write something.
    unflushed: AtomicBool,
}

/// A package, and whom its files are for.
#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub(crate) package: PackageReference,
    pub(crate) subject: Subject,
    /// The application's user; none if the heart cannot change owners.
    pub(crate) owner: Option<u32>,
}

/// An archive that the node needs.
#[derive(Clone, Debug)]
struct Fetch {
    package: PackageReference,
    /// How a part is stored; none for a whole package, which is unpacked.
    extraction: Option<Extraction>,
    /// The name of its directory.
    name: Digest,
}

/// Prevents the removal of a package's tree until it is dropped.
#[derive(Debug)]
pub(crate) struct Lease {
    packages: Arc<Packages>,
    digest: Digest,
}

impl Lease {
    /// The unpacked tree.
    pub(crate) fn tree(&self) -> PathBuf {
        self.packages.tree(&self.digest)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut leases = self.packages.leases.lock();
        if let Some(count) = leases.get_mut(&self.digest) {
            *count -= 1;
            if *count == 0 {
                leases.remove(&self.digest);
            }
        }
    }
}

impl Packages {
    pub(crate) fn new(
        directories: Directories,
        client: Client,
        crash: Crash,
        boot_id: String,
        shutdown: CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            directories,
            client,
            crash,
            boot_id,
            shutdown,
            tasks: TaskTracker::new(),
            permits: Semaphore::new(FETCHES_MAX),
            fetching: Mutex::default(),
            leases: Mutex::default(),
            needed: Mutex::default(),
            low_space_lock: Mutex::default(),
            eviction_lock: Mutex::default(),
            uses_lock: Mutex::default(),
            preview_parts: Mutex::default(),
            unflushed: AtomicBool::new(false),
        })
    }

    /// Makes sure that a package without parts is unpacked on this node, and keeps it there for the caller.
    ///
    /// # Errors
    /// [`FailureCode::Aborted`] if `cancelled` comes first; otherwise why the package is unavailable.
    pub(crate) async fn ensure(
        self: &Arc<Self>,
        package: &PackageReference,
        cancelled: &CancellationToken,
    ) -> Result<Lease, Failure> {
        let fetch = Fetch { package: package.clone(), extraction: None, name: package.digest.clone() };
        let lease = self.ensure_fetched(fetch, cancelled).await?;
        self.touch(&package.digest);
        Ok(lease)
    }

    async fn ensure_fetched(self: &Arc<Self>, fetch: Fetch, cancelled: &CancellationToken) -> Result<Lease, Failure> {
        let lease = self.lease(&fetch.name);
        if lease.tree().is_dir() {
            return Ok(lease);
        }

        let mut outcome = self.join_fetch(fetch);
        let aborted = || failure(FailureCode::Aborted, "the download was canceled");
        tokio::select! {
            () = cancelled.cancelled() => Err(aborted()),
            done = outcome.wait_for(Option::is_some) => match done.as_deref() {
                Ok(Some(Ok(()))) => Ok(lease),
                Ok(Some(Err(failure))) => Err(failure.clone()),
                Ok(None) | Err(_) => Err(aborted()),
            },
        }
    }

    /// The directory in which a package is unpacked.
    pub(crate) fn tree(&self, digest: &Digest) -> PathBuf {
        self.directories.package(digest).join(TREE)
    }

    /// Waits until all fetches have ended, which is soon after the heart shuts down.
    pub(crate) async fn finish(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn lease(self: &Arc<Self>, digest: &Digest) -> Lease {
        let mut leases = self.leases.lock();
        *leases.entry(digest.clone()).or_default() += 1;
        drop(leases);
        Lease { packages: Arc::clone(self), digest: digest.clone() }
    }

    /// Joins a running fetch of the package, or starts one.
    fn join_fetch(self: &Arc<Self>, fetch: Fetch) -> watch::Receiver<Outcome> {
        let mut fetching = self.fetching.lock();
        if let Some(in_flight) = fetching.get(&fetch.name)
            // Ignore a fetch that has just ended: it may have failed.
            && in_flight.borrow().is_none()
            && in_flight.has_changed().is_ok()
        {
            return in_flight.clone();
        }

        let (sender, receiver) = watch::channel(None);
        // `abandoned` ignores the receiver in this map, so a fetch without other receivers stops.
        fetching.insert(fetch.name.clone(), receiver.clone());

        let packages = Arc::clone(self);
        self.tasks.spawn(async move {
            let result = packages.fetch(&fetch, &sender).await;
            packages.fetching.lock().remove(&fetch.name);
            sender.send_replace(Some(result));
        });
        receiver
    }

    async fn fetch(self: &Arc<Self>, fetch: &Fetch, outcome: &watch::Sender<Outcome>) -> Result<(), Failure> {
        let _permit = self.permits.acquire().await.expect("the semaphore is never closed");
        // Another fetch may have ended just before this one began.
        if self.tree(&fetch.name).is_dir() || self.copy_from_other_preview(fetch).await {
            return Ok(());
        }
        self.free_space_for(fetch).await?;

        let path = self.download_path(&fetch.name);
        let file = tokio::select! {
            file = self.download(&fetch.package, &path) => match file {
                Err(failure) if failure.code == FailureCode::Disk => {
                    // The partial download may be what fills the disk. The disk failure is reported either way.
                    tokio::fs::remove_file(&path).await.ok();
                    return Err(failure);
                }
                file => file?,
            },
            () = wait_until_abandoned(outcome) => {
                return Err(failure(FailureCode::Aborted, "the package is not needed any more"));
            }
            () = self.shutdown.cancelled() => {
                return Err(failure(FailureCode::Aborted, "the agent is shutting down"));
            }
        };

        self.crash.at(CrashPoint::AfterVerify);
        self.unpack(fetch, file).await
    }

    /// Checks that there is room for at least the package and a tree of the same size, because both exist while it is
    /// unpacked.
    async fn free_space_for(self: &Arc<Self>, fetch: &Fetch) -> Result<(), Failure> {
        let packages = Arc::clone(self);
        let fetch = fetch.clone();
        blocking(move || {
            let space = packages.disk_space(&packages.directories.partial_packages())?;
            let downloaded = fs::metadata(packages.download_path(&fetch.name)).map_or(0, |file| file.len());
            let needed = fetch.package.size.saturating_mul(2).saturating_sub(downloaded);
            packages.free_space(&space, needed)
        })
        .await
    }

    /// Checks that this many bytes fit, after removing unused packages if necessary. Blocks.
    fn free_space(&self, space: &DiskSpace, needed: u64) -> Result<(), Failure> {
        self.drop_caches(space, needed);
        if space.check(needed).is_ok() {
            return Ok(());
        }

        crate::instances::keep::retained::prune(&self.directories, &[], needed.saturating_sub(space.available()));
        space.check(needed)
    }

    /// Removes what can be fetched again, unless this many bytes fit. Blocks.
    fn drop_caches(&self, space: &DiskSpace, needed: u64) {
        if space.check(needed).is_err() {
            self.evict_or_warn();
            self.remove_last_sources();
            layers::prune(&self.directories.all_layers(), needed.saturating_sub(space.available()));
        }
    }

    /// Checks that this many bytes fit in one of the heart's directories, after removing unused packages if necessary.
    /// Blocks.
    pub(crate) fn make_room(&self, directory: &Path, needed: u64) -> Result<(), Failure> {
        self.free_space(&self.disk_space(directory)?, needed)
    }

    /// A build takes its application's files out of this store, so none of them are in use.
    fn remove_last_sources(&self) {
        let stored = entries(&self.directories.last_sources()).flat_map(|(_, directory)| entries(&directory));
        for (_, path) in Vec::from_iter(stored) {
            // It is moved first, so that no build can take it while it is being removed.
            let removed = move_aside(&path).and_then(|trash| trash.as_deref().map_or(Ok(()), remove_if_present));
            if let Err(error) = removed {
                tracing::warn!(%error, "could not remove the directory of an earlier build");
            }
        }
    }

    fn evict_or_warn(&self) {
        if let Err(error) = self.evict_all() {
            tracing::warn!(%error, "could not remove unused packages");
        }
    }

    /// The free space for one of the heart's directories.
    fn disk_space(&self, directory: &Path) -> Result<DiskSpace, Failure> {
        DiskSpace::of(directory, self.directories.root()).map_err(|error| failure_of(FailureCode::Disk, &error))
    }

    /// Unpacks under a temporary name, then renames: a tree under its final name is complete.
    async fn unpack(self: &Arc<Self>, fetch: &Fetch, file: PathBuf) -> Result<(), Failure> {
        let packages = Arc::clone(self);
        let fetch = fetch.clone();
        blocking(move || {
            let directory = packages.directories.partial_packages();
            let partial = directory.join(format!("{}.tree", fetch.name));
            let space = packages.disk_space(&directory)?;
            let unpack = || {
                let limits =
                    Limits { total_bytes: Limits::default().total_bytes.min(space.available()), ..Limits::default() };
                packages.unpack_to(&partial, &fetch, &file, &limits).map_err(|error| (error, limits))
            };

            let mut unpacked = unpack();
            if let Err((error, limits)) = &unpacked
                && error.is_out_of_space(limits)
            {
                remove_if_present(&partial).map_err(|error| space.failure(&error))?;
                packages.evict_or_warn();
                unpacked = unpack();
            }
            let Err((error, limits)) = unpacked else {
                return Ok(());
            };

            // Remove the leftovers first, so that the message is right about the free space.
            for leftover in [&partial, &file] {
                remove_if_present(leftover).map_err(|error| space.failure(&error))?;
            }
            Err(match &error {
                UnusablePackage::Archive(UnpackError::LimitExceeded { limit, .. })
                    if error.is_out_of_space(&limits) =>
                {
                    let needed = limit.saturating_add(fetch.package.size);
                    space.shortage(&format!("needs more than {}", ByteSize(needed)))
                }
                UnusablePackage::Archive(UnpackError::StorageFull { .. }) => space.disk_full(),
                UnusablePackage::Archive(error) => unpack_failure(error),
                UnusablePackage::Disk(error) => space.failure(error),
            })
        })
        .await
    }

    fn unpack_to(&self, partial: &Path, fetch: &Fetch, file: &Path, limits: &Limits) -> Result<(), UnusablePackage> {
        remove_if_present(partial)?;
        fs::create_dir_all(partial)?;

        let archive = File::open(file)?;
        let summary = match &fetch.extraction {
            Some(extraction) => extraction.extract(&archive, partial, limits)?,
            None => package::unpack(archive, &partial.join(TREE), limits)?,
        };
        self.crash.at(CrashPoint::AfterUnpack);

        PackageMetadata::new(&summary, self.boot_id.clone()).write(partial)?;
        fs::rename(partial, self.directories.package(&fetch.name))?;
        self.crash.at(CrashPoint::AfterRename);
        fs::remove_file(file)?;
        Ok(())
    }
}

/// Why a downloaded package cannot be used.
#[derive(Debug, thiserror::Error)]
enum UnusablePackage {
    #[error(transparent)]
    Archive(#[from] UnpackError),
    #[error(transparent)]
    Disk(#[from] std::io::Error),
}

impl UnusablePackage {
    /// True if more disk space would help. The package was unpacked with `limits`.
    fn is_out_of_space(&self, limits: &Limits) -> bool {
        match self {
            Self::Archive(UnpackError::LimitExceeded { limit, .. }) => {
                *limit == limits.total_bytes && *limits != Limits::default()
            }
            Self::Archive(UnpackError::StorageFull { .. }) => true,
            Self::Archive(_) => false,
            Self::Disk(error) => is_full(error),
        }
    }
}

/// Runs blocking work on another thread.
async fn blocking(work: impl FnOnce() -> Result<(), Failure> + Send + 'static) -> Result<(), Failure> {
    host::spawn_blocking(work).await.map_err(|error| failure_of(FailureCode::Disk, &error))?
}

/// Resolves when only the map of fetches has a receiver left.
async fn wait_until_abandoned(outcome: &watch::Sender<Outcome>) {
    let mut ticker = tokio::time::interval(ABANDON_CHECK_INTERVAL);
    loop {
        ticker.tick().await;
        if outcome.receiver_count() <= 1 {
            return;
        }
    }
}

/// How often a download checks whether anything still waits for it.
const ABANDON_CHECK_INTERVAL: std::time::Duration = std::time::Duration::from_millis(500);

fn unpack_failure(error: &UnpackError) -> Failure {
    let code = match error {
        UnpackError::Refused { .. } | UnpackError::LimitExceeded { .. } => FailureCode::PackageRefused,
        UnpackError::Damaged { .. } => FailureCode::PackageDamaged,
        UnpackError::StorageFull { .. } | UnpackError::Write { .. } => FailureCode::Disk,
    };
    failure_of(code, error)
}
