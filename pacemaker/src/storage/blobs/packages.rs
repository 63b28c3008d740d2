//! Packages: complete files that every pacemaker has.
//!
//! ```text
//! upload ──► receive ──► push to a majority ──► CommitPackage ──► peers that lack it fetch it
//!
//! needless for a while ──leader──► ForgetPackages ──the log──► unnamed for a while ──each──► removed
//! ```
//! The leader proposes to delete packages that it has itself seen unused: for [`PACKAGE_GRACE`] if they were never
//! used, and otherwise for [`USED_GRACE`]. The log checks again, so a deployment that came first wins. An upload in
//! progress keeps its file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use pacemaker_core::State;
use pacemaker_core::command::{Command, ForgetPackages};
use pacemaker_core::limits::PACKAGE_GRACE;
use pacemaker_core::packages::stored::unused_packages;
use pacemaker_raft::{Proposer, Replica};
use tokio::time::Instant;

use super::disk::blocking;
use super::fetch::Fetches;
use super::files_in_use::FilesInUse;
use super::immutable::{ReferencedFile, Store, StoredFiles, final_path_in};
use super::push::Pushes;
use crate::consensus::peer_requests::{Pacemakers, REPLICA_PACKAGES};
use crate::monitoring::metrics::Metrics;

/// The time between two searches for unused packages. Deleting a package takes three searches.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// A package that was used stays this long after its last user has gone. A deployment that has just looked it up
/// arrives within this time.
const USED_GRACE: Duration = Duration::from_secs(9);
/// The maximum number of packages that one log entry removes.
const FORGET_AT_ONCE: usize = 1_000;

pub(super) static KIND: StoredFiles =
    StoredFiles { name: "package", directory: "packages", replicas: REPLICA_PACKAGES, referenced };

fn referenced(state: &State) -> Box<dyn Iterator<Item = ReferencedFile<'_>> + '_> {
    Box::new(state.archives().map(|(digest, record)| ReferencedFile {
        digest,
        size: record.size,
        since: record.committed,
    }))
}

/// The path of a package in a pacemaker's directory.
pub(crate) fn package_path(directory: &Path, digest: &Digest) -> PathBuf {
    final_path_in(&directory.join(KIND.directory), digest)
}

/// The packages on this disk, and their transfers from and to the peers; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Packages {
    /// On this disk.
    pub(crate) store: Store,
    /// From the peers.
    pub(crate) fetches: Fetches,
    /// To the peers.
    pub(crate) pushes: Pushes,
    /// The files of archives that are being read, here or in a bucket.
    pub(crate) in_use: FilesInUse,
}

impl Packages {
    /// Opens the packages in the pacemaker's directory. Blocks.
    pub(super) fn open(directory: &Path, peers: &Pacemakers, metrics: &Metrics) -> io::Result<Self> {
        let store = Store::open(&KIND, directory)?;
        let missing = metrics.packages_missing.clone();
        Ok(Self {
            fetches: Fetches::new(store.clone(), peers.clone(), missing),
            pushes: Pushes::new(store.clone(), peers.clone()),
            in_use: FilesInUse::default(),
            store,
        })
    }

    /// The bytes of a package, from this disk or from a peer.
    pub(crate) async fn bytes(&self, package: &PackageReference) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        self.bytes_from(package, 0).await
    }

    /// Fails unless this disk or a peer has a package. Reads only its beginning.
    pub(crate) async fn check_present(&self, package: &PackageReference) -> io::Result<()> {
        let mut bytes = self.bytes(package).await?;
        bytes.next().await.transpose().map(drop)
    }

    /// Like `bytes`, from an offset on. Unless that is 0, the caller must check the bytes.
    pub(crate) async fn bytes_from(
        &self,
        package: &PackageReference,
        offset: u64,
    ) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        let local = self.store.read(&package.digest, package.size, offset).await?;
        Ok(match local {
            Some(bytes) => bytes.boxed(),
            None => self.fetches.stream(package, offset).boxed(),
        })
    }
}

/// The packages that no version needs, and since when this process has known that.
#[derive(Debug, Default)]
pub(super) struct UnusedPackages(BTreeMap<Digest, Instant>);

impl UnusedPackages {
    /// On the leader: proposes to remove packages that have been unused for long enough.
    pub(super) async fn forget(&mut self, replica: &Replica, proposer: &Proposer, in_use: &FilesInUse) {
        if !proposer.status().is_leader {
            self.0.clear();
            return;
        }

        let now = replica.now();
        let unused = replica.read(|state| {
            let was_used = |digest: &Digest| state.packages().get(digest).is_some_and(|record| record.was_used);
            let grace = |digest: &Digest| {
                if was_used(digest) { USED_GRACE } else { PACKAGE_GRACE.duration() }
            };
            unused_packages(state, now)
                .into_iter()
                .filter(|digest| !in_use.has_package(digest))
                .map(|digest| (digest.clone(), grace(&digest)))
                .collect()
        });
        let digests = self.expired(&unused, Instant::now());
        if digests.is_empty() {
            return;
        }

        let count = digests.len();
        match proposer.propose(Command::ForgetPackages(ForgetPackages { digests })).await {
            Ok(Ok(_)) => tracing::info!(count, "removed packages that no release needs"),
            Ok(Err(rejection)) => tracing::warn!(%rejection, "could not remove unused packages"),
            Err(error) => tracing::warn!(%error, "could not remove unused packages"),
        }
    }

    /// Records the packages that are unused now, each with its grace, and returns some whose grace has passed.
    fn expired(&mut self, unused: &BTreeMap<Digest, Duration>, now: Instant) -> BTreeSet<Digest> {
        self.0.retain(|digest, _| unused.contains_key(digest));

        // Every package is recorded, even if there are more than one log entry removes.
        let mut expired = BTreeSet::new();
        for (digest, grace) in unused {
            let since = *self.0.entry(digest.clone()).or_insert(now);
            if now.duration_since(since) >= *grace && expired.len() < FORGET_AT_ONCE {
                expired.insert(digest.clone());
            }
        }
        expired
    }
}

/// The packages that this process has seen in the state at its last search.
///
/// Only the log removes a package from the state, so its file can go at once. Other files that the state does not name
/// wait for an hour: they may belong to an upload, or the state may be a wrong backup.
#[derive(Debug, Default)]
pub(super) struct SeenPackages(BTreeSet<Digest>);

impl SeenPackages {
    /// Deletes the files of packages that the state has forgotten.
    pub(super) async fn delete_forgotten(&mut self, store: &Store, replica: &Arc<Replica>) {
        let forgotten: BTreeSet<Digest> = replica.read(|state| {
            let packages = state.packages();
            let new: Vec<Digest> = packages.keys().filter(|digest| !self.0.contains(*digest)).cloned().collect();
            self.0.extend(new);
            self.0.iter().filter(|digest| !packages.contains_key(*digest)).cloned().collect()
        });

        for digest in forgotten {
            self.0.remove(&digest);
            let store = store.clone();
            let replica = Arc::clone(replica);
            let file = digest.clone();
            let is_named = move |digest: &Digest| replica.read(|state| state.has_package(digest));
            // A file that was requested since the last search may belong to a new upload, so it waits for the hour.
            if let Err(error) = blocking(move || store.remove_if_unused(&file, is_named, SWEEP_INTERVAL)).await {
                tracing::warn!(%digest, %error, "could not delete a package that is not needed");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::gauge::Gauge;

    use super::*;
    use crate::storage::blobs::fake_http_peer::{FakePeer, PeerBehavior, group, put, store};

    #[tokio::test]
    async fn package_is_present_only_if_a_pacemaker_has_it() {
        let (_directory, local_store) = store();
        let peer = FakePeer::start(PeerBehavior::Well).await;
        let packages = Packages {
            fetches: Fetches::new(local_store.clone(), group(&[peer.address]), Gauge::default()),
            pushes: Pushes::new(local_store.clone(), group(&[peer.address])),
            in_use: FilesInUse::default(),
            store: local_store,
        };
        let on_peer = put(&peer.store).await;
        let lost = PackageReference { digest: Digest::of(b"lost"), size: 4 };

        let on_peer_check = packages.check_present(&on_peer).await;
        let lost_check = packages.check_present(&lost).await;

        assert!(on_peer_check.is_ok(), "{on_peer_check:?}");
        assert_eq!(lost_check.unwrap_err().to_string(), "no other pacemaker has it");
    }

    #[test]
    fn grace_period_restarts_when_a_package_becomes_unused_again() {
        let mut packages = UnusedPackages::default();
        let [first, second] = ["one", "other"].map(|name| Digest::of(name.as_bytes()));
        let only_first = BTreeSet::from([first.clone()]);
        let both = BTreeSet::from([first, second]);
        let start = Instant::now();
        let at = |half_graces: u32| start + PACKAGE_GRACE.duration() / 2 * half_graces;

        let mut expired = |unused: &BTreeSet<Digest>, now| {
            let graces = unused.iter().map(|digest| (digest.clone(), PACKAGE_GRACE.duration()));
            packages.expired(&graces.collect(), now)
        };

        assert!(expired(&both, at(0)).is_empty());
        assert!(expired(&only_first, at(1)).is_empty());
        assert_eq!(expired(&both, at(2)), only_first);
        assert_eq!(expired(&both, at(4)), both);
    }
}
