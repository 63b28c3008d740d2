//! Copies an uploaded file to a majority of the voters, before the state names it.
//!
//! The file is sent to all peers at once, starting where each copy ends. Once a majority has it, the others fetch
//! what they lack themselves, so a slow or dead peer delays nothing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::api::{UPLOAD_LENGTH, UPLOAD_OFFSET};
use common::assignment::PackageReference;
use futures_util::StreamExt as _;
use host::Backoff;
use http::{Method, StatusCode};
use reqwest::{Body, RequestBuilder};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::immutable::Store;
use super::majority::majority;
use crate::consensus::peer_requests::{ANSWER_TIMEOUT, Pacemakers, Peer};

/// Files that are sent at once, each to every peer. Others wait.
const PUSHES_AT_ONCE: usize = 16;
/// How often a peer is tried in a row without progress.
const ATTEMPTS_MAX: u32 = 5;
/// The delays between these attempts. Together, they last about as long as an election.
const PUSH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));
/// The timeout for a stalled peer, per gibibyte. A peer is silent while it verifies and flushes the complete file.
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// How often progress is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The statuses of a peer if another transfer was faster, if only a part arrived, or if it cannot answer now.
const RETRY_STATUSES: [StatusCode; 5] = [
    StatusCode::ACCEPTED,
    StatusCode::BAD_REQUEST,
    StatusCode::CONFLICT,
    StatusCode::UNPROCESSABLE_ENTITY,
    StatusCode::SERVICE_UNAVAILABLE,
];

/// Sends the files of one kind to peers; clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Pushes {
    store: Store,
    peers: Pacemakers,
    slots: Arc<Semaphore>,
}

/// Why a file is not on a majority.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PushError {
    /// Too few voters could be reached, or had room.
    #[error("{stored} of {voters} pacemakers have stored it, which is not a majority")]
    NoMajority {
        /// The voters that have the file.
        stored: usize,
        /// All voters.
        voters: usize,
    },
    /// The content of this pacemaker's copy is wrong.
    #[error("it is damaged here; upload it again")]
    Damaged,
}

/// Why a peer does not have the file.
#[derive(Debug, thiserror::Error)]
enum PeerError {
    /// There was no connection, or it was interrupted.
    #[error("could not reach the peer")]
    Unreachable(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The peer has stopped accepting data.
    #[error("the peer stopped accepting data")]
    Stalled,
    /// The peer does not have the whole file after the transfer.
    #[error("the peer answered {0}")]
    Answer(StatusCode),
    /// The file cannot be read here.
    #[error("could not read the file")]
    Unreadable,
}

impl PeerError {
    /// True if trying again is useless.
    fn is_final(&self) -> bool {
        match self {
            Self::Unreachable(_) | Self::Stalled => false,
            Self::Answer(status) => !RETRY_STATUSES.contains(status),
            Self::Unreadable => true,
        }
    }

    /// True if the file may be damaged here.
    fn suggests_damage(&self) -> bool {
        matches!(self, Self::Answer(StatusCode::UNPROCESSABLE_ENTITY) | Self::Unreadable)
    }
}

impl Pushes {
    /// Sends files from `store`.
    pub(super) fn new(store: Store, peers: Pacemakers) -> Self {
        Self { store, peers, slots: Arc::new(Semaphore::new(PUSHES_AT_ONCE)) }
    }

    /// Sends a complete and durable file to the peers, and returns when a majority of the voters has stored it.
    pub(crate) async fn to_majority(&self, file: &PackageReference) -> Result<(), PushError> {
        let _slot = self.slots.acquire().await;
        let others = self.peers.group().others();
        let pushes = others.iter().map(|peer| async move { (peer.member, self.push(peer, file).await) });
        let (stored, failures) = majority(&self.peers, pushes).await;

        let group = self.peers.group();
        if group.has_majority(&stored) {
            return Ok(());
        }
        let may_be_damaged = failures.iter().any(PeerError::suggests_damage);
        if may_be_damaged && !self.store.is_intact(&file.digest, Duration::ZERO).await {
            return Err(PushError::Damaged);
        }

        let voters: BTreeSet<u64> = group.voters.into_iter().flatten().collect();
        Err(PushError::NoMajority { stored: stored.intersection(&voters).count(), voters: voters.len() })
    }

    async fn push(&self, peer: &Peer, file: &PackageReference) -> Result<(), PeerError> {
        let mut received = 0;
        let mut attempts = 0;

        loop {
            let result = match self.received_bytes(peer, file).await {
                Ok(None) => return Ok(()),
                Ok(Some(offset)) => {
                    if offset > received {
                        received = offset;
                        attempts = 0;
                    }
                    self.send(peer, file, offset).await
                }
                Err(error) => Err(error),
            };
            let Err(error) = result else {
                return Ok(());
            };

            attempts += 1;
            if error.is_final() || attempts >= ATTEMPTS_MAX {
                tracing::warn!(
                    digest = %file.digest,
                    peer = peer.member,
                    error = &error as &dyn std::error::Error,
                    "could not copy a {} to a peer",
                    self.store.kind().name
                );
                return Err(error);
            }
            host::delay(PUSH_BACKOFF.wait_after(attempts)).await;
        }
    }

    /// How much of the file a peer has; none if the peer has the whole file.
    async fn received_bytes(&self, peer: &Peer, file: &PackageReference) -> Result<Option<u64>, PeerError> {
        let response =
            self.request(peer, Method::HEAD, file)?.timeout(ANSWER_TIMEOUT).send().await.map_err(unreachable)?;
        match response.status() {
            StatusCode::OK => Ok(None),
            StatusCode::NOT_FOUND => {
                let offset =
                    response.headers().get(UPLOAD_OFFSET).and_then(|offset| offset.to_str().ok()?.parse().ok());
                Ok(Some(offset.unwrap_or(0)))
            }
            status => Err(PeerError::Answer(status)),
        }
    }

    /// Sends a peer what it lacks.
    async fn send(&self, peer: &Peer, file: &PackageReference, offset: u64) -> Result<(), PeerError> {
        let bytes =
            self.store.read(&file.digest, file.size, offset).await.ok().flatten().ok_or(PeerError::Unreadable)?;
        let pieces_sent = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&pieces_sent);
        let bytes = bytes.inspect(move |_| {
            counter.fetch_add(1, Ordering::Relaxed);
        });

        let sending = self
            .request(peer, Method::PUT, file)?
            .header(UPLOAD_OFFSET, offset)
            .header(UPLOAD_LENGTH, file.size)
            .body(Body::wrap_stream(bytes))
            .send();
        let response = tokio::select! {
            response = sending => response.map_err(unreachable)?,
            () = wait_until_stalled(&pieces_sent, file.size) => return Err(PeerError::Stalled),
        };

        match response.status() {
            StatusCode::OK | StatusCode::CREATED => Ok(()),
            status => Err(PeerError::Answer(status)),
        }
    }

    fn request(&self, peer: &Peer, method: Method, file: &PackageReference) -> Result<RequestBuilder, PeerError> {
        let path = self.store.replica_path(&file.digest);
        self.peers.request(peer, method, &path).map_err(|error| PeerError::Unreachable(error.into()))
    }
}

/// Resolves when the peer has accepted no data for too long, for a file of `size` bytes.
async fn wait_until_stalled(pieces_sent: &AtomicU64, size: u64) {
    let gibibytes = u32::try_from(size.div_ceil(1 << 30)).unwrap_or(u32::MAX);
    let timeout = PEER_TIMEOUT * gibibytes.max(1);
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    let mut last_count = u64::MAX;
    let mut last_progress = Instant::now();

    loop {
        let now = ticks.tick().await;
        let count = pieces_sent.load(Ordering::Relaxed);
        if count != last_count {
            last_count = count;
            last_progress = now;
        } else if now.duration_since(last_progress) >= timeout {
            return;
        }
    }
}

fn unreachable(error: reqwest::Error) -> PeerError {
    PeerError::Unreachable(error.without_url().into())
}

#[cfg(test)]
mod tests;
