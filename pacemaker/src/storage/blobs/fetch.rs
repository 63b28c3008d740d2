//! Fetches files from peers that the state names but this disk lacks.
//!
//! In the background, everything is fetched, the newest first, so that a new or emptied pacemaker becomes complete. A
//! file that is requested in the meantime is streamed from a peer through this pacemaker, without being stored here.
//! Fetched files are verified like uploads.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use host::Backoff;
use http::header::RANGE;
use http::{Method, StatusCode};
use pacemaker_raft::Replica;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use reqwest::Response;
use tokio::time::Instant;

use super::disk::blocking;
use super::immutable::{ReceiveError, Store, UploadProgress};
use crate::consensus::peer_requests::{ANSWER_TIMEOUT, Pacemakers, Peer};

/// Files that are fetched at once: enough to use up a link or a disk.
const FETCHES_AT_ONCE: usize = 4;
/// Files in one pass. Files that are named in the meantime are newer, and come first in the next pass.
const FILES_PER_PASS: usize = 64;
/// The time between two comparisons of the state with the disk, each of which takes milliseconds if there are very
/// many files.
const COMPARE_INTERVAL: Duration = Duration::from_secs(1);
/// The delays after passes in which files could not be fetched.
const FETCH_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(10));
/// The time between two searches of the disk itself.
const SCAN_INTERVAL: Duration = Duration::from_secs(60);
/// How long a peer may take to say what it lacks; the caller soon asks again.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a peer is asked in a row if another transfer gets in the way.
const CONFLICTS_MAX: u32 = 5;

/// Why a file could not be fetched.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FetchError {
    /// All peers were asked.
    #[error("no other pacemaker has it")]
    Nowhere,
    /// Some peers did not answer.
    #[error("the other pacemakers that may have it do not answer")]
    Unreachable,
    /// The file could not be stored here.
    #[error(transparent)]
    NotStored(#[from] ReceiveError),
}

/// Fetches the files of one kind; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Fetches {
    store: Store,
    peers: Pacemakers,
    /// How many files are missing.
    count: Gauge,
    /// How often each file could not be fetched since the disk was last complete.
    failures: Arc<Mutex<BTreeMap<Digest, u32>>>,
}

impl Fetches {
    /// Fetches into `store`, and reports the number of missing files in `count`.
    pub(super) fn new(store: Store, peers: Pacemakers, count: Gauge) -> Self {
        Self { store, peers, count, failures: Arc::default() }
    }

    /// Streams a file from a peer, from `offset` on.
    pub(crate) fn stream(
        &self,
        file: &PackageReference,
        offset: u64,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let fetches = self.clone();
        let digest = file.digest.clone();
        let opening = async move {
            let mut failure = FetchError::Nowhere;
            for peer in fetches.peers_for(&digest) {
                match fetches.open(&peer, &digest, offset).await {
                    Ok(response) => return Ok(response.bytes_stream().map_err(io::Error::other)),
                    Err(FetchError::Nowhere) => {}
                    Err(error) => failure = error,
                }
            }
            Err(io::Error::other(failure))
        };
        Box::pin(opening.try_flatten_stream())
    }

    /// True if a peer has the complete file.
    pub(crate) async fn is_on_peer(&self, digest: &Digest) -> bool {
        let queries = self.peers.group().others().into_iter().map(|peer| async move {
            let path = self.store.replica_path(digest);
            let request = self.peers.request(&peer, Method::HEAD, &path).ok()?;
            let response = request.timeout(ANSWER_TIMEOUT).send().await.ok()?;
            (response.status() == StatusCode::OK).then_some(())
        });
        let holders = queries.collect::<FuturesUnordered<_>>().filter_map(std::future::ready);
        std::pin::pin!(holders).next().await.is_some()
    }

    /// True if a peer lacks none of the files here. Then files that were stored on a majority before that peer could
    /// vote are also on a majority that includes the peer.
    pub(crate) async fn has_all(&self, member: u64) -> bool {
        let query = async {
            let peer = self.peers.group().other(member)?;
            let path = self.store.kind().replicas;
            let request = self.peers.request(&peer, Method::GET, path).ok()?;
            let response = request.send().await.ok()?.error_for_status().ok()?;
            response.json::<Vec<Digest>>().await.ok()
        };
        match tokio::time::timeout(QUERY_TIMEOUT, query).await {
            Ok(Some(missing)) => !missing.iter().any(|digest| self.store.contains(digest)),
            Ok(None) | Err(_) => false,
        }
    }

    /// Keeps this disk complete.
    pub(super) async fn run(&self, replica: &Replica) {
        let mut last_scan = Instant::now();
        let mut backoff = FETCH_BACKOFF;
        // The time at which failed files are tried again. New files do not wait for it.
        let mut retry_at = Instant::now();

        loop {
            if last_scan.elapsed() >= SCAN_INTERVAL {
                let store = self.store.clone();
                if let Err(error) = blocking(move || store.rescan()).await {
                    tracing::warn!(%error, "could not list the files on the disk");
                }
                last_scan = Instant::now();
            }

            let mut missing = self.missing(replica);
            if missing.is_empty() {
                backoff.reset();
            }
            if Instant::now() < retry_at {
                let failures = self.failures.lock();
                missing.retain(|file| !failures.contains_key(&file.digest));
            }

            let is_idle = missing.is_empty();
            let all_fetched = stream::iter(missing.into_iter().take(FILES_PER_PASS))
                .map(|file| self.fetch_one(file))
                .buffer_unordered(FETCHES_AT_ONCE)
                .fold(true, async |all_fetched, is_fetched| all_fetched && is_fetched)
                .await;

            if !all_fetched {
                retry_at = Instant::now() + backoff.next_wait();
            }
            if is_idle || !all_fetched {
                host::delay(COMPARE_INTERVAL).await;
            }
        }
    }

    /// The files that this disk lacks: the newest first, but files that could not be fetched before come last.
    pub(crate) fn missing(&self, replica: &Replica) -> Vec<PackageReference> {
        let mut failures = self.failures.lock();
        let mut missing: Vec<_> = replica.read(|state| {
            (self.store.kind().referenced)(state)
                .filter(|file| !self.store.contains(file.digest))
                .map(|file| {
                    let failure_count = failures.get(file.digest).copied().unwrap_or(0);
                    let since = Reverse(file.since);
                    (failure_count, since, file.digest.clone(), file.size)
                })
                .collect()
        });
        missing.sort_unstable();

        self.count.set(i64::try_from(missing.len()).unwrap_or(i64::MAX));
        if missing.is_empty() {
            failures.clear();
        }
        missing.into_iter().map(|(_, _, digest, size)| PackageReference { digest, size }).collect()
    }

    /// Returns true if the file was fetched.
    async fn fetch_one(&self, file: PackageReference) -> bool {
        let Err(error) = self.fetch(&file).await else {
            return true;
        };

        let mut failures = self.failures.lock();
        let count = failures.entry(file.digest.clone()).or_insert(0);
        *count += 1;
        if *count == 1 {
            let name = self.store.kind().name;
            tracing::warn!(digest = %file.digest, %error, "could not fetch a {name}: trying again");
        }
        false
    }

    async fn fetch(&self, file: &PackageReference) -> Result<(), FetchError> {
        let mut failure = FetchError::Nowhere;
        for peer in self.peers_for(&file.digest) {
            match self.fetch_from(&peer, file).await {
                Ok(()) => {
                    let name = self.store.kind().name;
                    tracing::info!(digest = %file.digest, from = peer.member, "fetched a {name}");
                    return Ok(());
                }
                Err(FetchError::Nowhere) => {}
                Err(FetchError::Unreachable) => failure = FetchError::Unreachable,
                Err(error @ FetchError::NotStored(_)) => return Err(error),
            }
        }
        Err(failure)
    }

    async fn fetch_from(&self, peer: &Peer, file: &PackageReference) -> Result<(), FetchError> {
        let digest = &file.digest;
        for _ in 0..CONFLICTS_MAX {
            let offset = self.store.partial_size(digest).await.map_err(ReceiveError::from)?;
            let bytes = self.open(peer, digest, offset).await?.bytes_stream();
            match self.store.receive(digest, offset, file.size, bytes).await {
                Ok(UploadProgress::Whole | UploadProgress::AlreadyStored) => return Ok(()),
                // Another transfer was faster.
                Err(ReceiveError::Offset(_)) => {}
                Ok(UploadProgress::Part(_)) | Err(ReceiveError::BrokenOff { .. }) => {
                    return Err(FetchError::Unreachable);
                }
                Err(error @ (ReceiveError::Mismatch { .. } | ReceiveError::TooLong(_))) => {
                    tracing::warn!(%digest, from = peer.member, %error, "a peer sent a damaged copy");
                    return Err(FetchError::Nowhere);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(FetchError::Unreachable)
    }

    /// The other pacemakers, starting with a different pacemaker for each file.
    fn peers_for(&self, digest: &Digest) -> Vec<Peer> {
        let mut peers = self.peers.group().others();
        if !peers.is_empty() {
            let first = usize::from(digest.as_str().as_bytes()[0]) % peers.len();
            peers.rotate_left(first);
        }
        peers
    }

    /// Requests a file from a peer, from `offset` on.
    async fn open(&self, peer: &Peer, digest: &Digest, offset: u64) -> Result<Response, FetchError> {
        let request = self
            .peers
            .request(peer, Method::GET, &self.store.replica_path(digest))
            .map_err(|_| FetchError::Unreachable)?
            .header(RANGE, format!("bytes={offset}-"));
        match tokio::time::timeout(ANSWER_TIMEOUT, request.send()).await {
            Ok(Ok(response)) if response.status().is_success() => Ok(response),
            Ok(Ok(response)) if response.status() == StatusCode::NOT_FOUND => Err(FetchError::Nowhere),
            Ok(_) | Err(_) => Err(FetchError::Unreachable),
        }
    }
}

#[cfg(test)]
mod tests;
