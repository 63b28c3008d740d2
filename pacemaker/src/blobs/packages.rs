//! Packages: complete files that every pacemaker has.
//!
//! ```text
//! upload ──► receive ──► push to a majority ──► CommitPackage ──► peers that lack it fetch it
//!
//! needless for a while ──leader──► ForgetPackages ──the log──► unnamed for a while ──each──► removed
//! ```
//! The leader proposes to delete packages that it has itself seen unused for [`PACKAGE_GRACE`]. The log checks again,
//! so a deployment that came first wins. An upload in progress keeps its file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use bytes::Bytes;
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use pacemaker_core::State;
use pacemaker_core::command::{Command, ForgetPackages};
use pacemaker_core::limits::PACKAGE_GRACE;
use tokio::time::Instant;

use super::fetch::Fetches;
use super::push::Pushes;
use super::whole::{ReferencedFile, Store, StoredFiles};
use crate::metrics::Metrics;
use crate::peers::{Pacemakers, REPLICA_PACKAGES};
use crate::raft::Proposer;
use crate::replica::Replica;

/// Packages that one log entry removes.
const FORGET_AT_ONCE: usize = 1_000;

pub(super) static KIND: StoredFiles = StoredFiles {
    name: "package",
    directory: "packages",
    replicas: REPLICA_PACKAGES,
    named,
};

fn named(state: &State) -> Box<dyn Iterator<Item = ReferencedFile<'_>> + '_> {
    let packages = state.packages().iter();
    Box::new(packages.map(|(digest, record)| ReferencedFile {
        digest,
        size: record.size,
        since: record.committed,
    }))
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
}

impl Packages {
    /// Opens the packages in the pacemaker's directory. Blocks.
    pub(super) fn open(
        directory: &Path,
        peers: &Pacemakers,
        metrics: &Metrics,
    ) -> io::Result<Self> {
        let store = Store::open(&KIND, directory)?;
        let lacking = metrics.packages_lacking.clone();
        Ok(Self {
            fetches: Fetches::new(store.clone(), peers.clone(), lacking),
            pushes: Pushes::new(store.clone(), peers.clone()),
            store,
        })
    }

    /// The bytes of a package, from this disk or from a peer.
    pub(crate) async fn bytes(
        &self,
        package: &PackageReference,
    ) -> io::Result<BoxStream<'static, io::Result<Bytes>>> {
        let here = self.store.read(&package.digest, package.size, 0).await?;
        Ok(match here {
            Some(bytes) => bytes.boxed(),
            None => self.fetches.stream(package, 0).boxed(),
        })
    }
}

/// The packages that no version needs, and since when this process has known that.
#[derive(Debug, Default)]
pub(super) struct UnusedPackages(BTreeMap<Digest, Instant>);

impl UnusedPackages {
    /// On the leader: proposes to remove packages that have been unused for long enough.
    pub(super) async fn forget(&mut self, replica: &Replica, proposer: &Proposer) {
        if !proposer.status().is_leader {
            self.0.clear();
            return;
        }
        let time = replica.now();
        let needless = replica.read(|state| state.needless_packages(time));
        let digests = self.ripe(needless, Instant::now());
        if digests.is_empty() {
            return;
        }
        let count = digests.len();
        match proposer
            .propose(Command::ForgetPackages(ForgetPackages { digests }))
            .await
        {
            Ok(Ok(_)) => tracing::info!(count, "removed packages that no version needs"),
            Ok(Err(rejection)) => tracing::warn!(%rejection, "could not remove unused packages"),
            Err(error) => tracing::warn!(%error, "could not remove unused packages"),
        }
    }

    /// Records the packages that are unused now, and returns some that have been unused for long enough.
    fn ripe(&mut self, needless: BTreeSet<Digest>, now: Instant) -> BTreeSet<Digest> {
        self.0.retain(|digest, _| needless.contains(digest));
        for digest in needless {
            self.0.entry(digest).or_insert(now);
        }
        self.0
            .iter()
            .filter(|(_, since)| now.duration_since(**since) >= PACKAGE_GRACE.duration())
            .map(|(digest, _)| digest.clone())
            .take(FORGET_AT_ONCE)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_needless_again_is_so_from_then_on() {
        let mut seen = UnusedPackages::default();
        let [one, other] = ["one", "other"].map(|name| Digest::of(name.as_bytes()));
        let only = BTreeSet::from([one.clone()]);
        let both = BTreeSet::from([one, other]);
        let begin = Instant::now();
        let at = |half_graces: u32| begin + PACKAGE_GRACE.duration() / 2 * half_graces;

        assert!(seen.ripe(both.clone(), at(0)).is_empty());
        assert!(seen.ripe(only.clone(), at(1)).is_empty());
        assert_eq!(seen.ripe(both.clone(), at(2)), only);
        assert_eq!(seen.ripe(both.clone(), at(4)), both);
    }
}
