//! A peer for tests: it has its own store behind the paths of replicas, and may misbehave.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use bytes::Bytes;
use common::api::{UPLOAD_LENGTH, UPLOAD_OFFSET};
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::{StreamExt as _, stream};
use http::StatusCode;
use http::header::{HeaderMap, RANGE};
use pacemaker_client::Connections;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::immutable::Store;
use super::packages::KIND;
use super::{ReceiveError, UploadProgress};
use crate::consensus::peer_requests::{Group, Pacemakers, REPLICA_PACKAGE};

/// How a peer answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerBehavior {
    /// Correctly.
    Well,
    /// Breaks off in the middle of a body, in either direction, this many times.
    BreaksOff(u32),
    /// Sends wrong bytes.
    Lies,
    /// Reports a full disk.
    Full,
}

/// A running peer.
#[derive(Debug)]
pub(super) struct FakePeer {
    pub(super) address: SocketAddr,
    pub(super) store: Store,
    _directory: TempDir,
}

struct FakePeerState {
    store: Store,
    behavior: PeerBehavior,
    breaks: AtomicU32,
}

impl FakePeer {
    pub(super) async fn start(behavior: PeerBehavior) -> Self {
        let (directory, store) = store();
        let state = Arc::new(FakePeerState { store: store.clone(), behavior, breaks: AtomicU32::new(0) });
        let routes = Router::new().route(REPLICA_PACKAGE, get(send).head(look_up).put(receive)).with_state(state);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, routes).into_future());
        Self { address, store, _directory: directory }
    }
}

impl FakePeerState {
    fn should_abort(&self) -> bool {
        match self.behavior {
            PeerBehavior::BreaksOff(times) => self.breaks.fetch_add(1, Ordering::Relaxed) < times,
            PeerBehavior::Well | PeerBehavior::Lies | PeerBehavior::Full => false,
        }
    }
}

async fn look_up(State(state): State<Arc<FakePeerState>>, Path(digest): Path<Digest>) -> Response {
    if state.store.size(&digest).await.unwrap().is_some() {
        return StatusCode::OK.into_response();
    }
    let offset = state.store.partial_size(&digest).await.unwrap();
    (StatusCode::NOT_FOUND, [(UPLOAD_OFFSET, offset.to_string())]).into_response()
}

async fn receive(State(state): State<Arc<FakePeerState>>, Path(digest): Path<Digest>, request: Request) -> Response {
    if state.behavior == PeerBehavior::Full {
        return StatusCode::INSUFFICIENT_STORAGE.into_response();
    }

    let (parts, body) = request.into_parts();
    let number = |name| parts.headers[name].to_str().unwrap().parse().unwrap();
    let offset: u64 = number(UPLOAD_OFFSET);
    let total: u64 = number(UPLOAD_LENGTH);
    let mut body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    if state.should_abort() {
        body.truncate(body.len() / 2);
    }

    let chunks = stream::iter([Ok::<_, !>(body)]);
    match state.store.receive(&digest, offset, total, chunks).await {
        Ok(UploadProgress::Whole) => StatusCode::CREATED.into_response(),
        Ok(UploadProgress::AlreadyStored) => StatusCode::OK.into_response(),
        Ok(UploadProgress::Part(_)) => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        Err(ReceiveError::Mismatch { .. }) => StatusCode::UNPROCESSABLE_ENTITY.into_response(),
        Err(error) => panic!("{error}"),
    }
}

async fn send(State(state): State<Arc<FakePeerState>>, Path(digest): Path<Digest>, headers: HeaderMap) -> Response {
    let Some(size) = state.store.size(&digest).await.unwrap() else {
        return StatusCode::NOT_FOUND.into_response();
    };

    let range = headers[RANGE].to_str().unwrap();
    let offset: u64 = range.trim_start_matches("bytes=").trim_end_matches('-').parse().unwrap();
    let mut bytes: Vec<io::Result<Bytes>> =
        state.store.read(&digest, size, offset).await.unwrap().unwrap().collect().await;

    if state.behavior == PeerBehavior::Lies {
        let corrupt = vec![0; usize::try_from(size - offset).unwrap()];
        bytes = vec![Ok(Bytes::from(corrupt))];
    }
    if state.should_abort() {
        bytes.truncate(bytes.len() / 2);
        bytes.push(Err(io::Error::other("broken off")));
    }

    Body::from_stream(stream::iter(bytes)).into_response()
}

/// A group of voters: this pacemaker, number 1, and peers at these addresses.
pub(super) fn group(addresses: &[SocketAddr]) -> Pacemakers {
    let members: BTreeMap<u64, String> = (2..)
        .zip(addresses)
        .map(|(member, address)| (member, address.to_string()))
        .chain([(1, "127.0.0.1:1".to_owned())])
        .collect();
    let voters: BTreeSet<u64> = members.keys().copied().collect();
    let group = Group { local_id: 1, term: 1, leader: Some(1), voters: vec![voters], members };
    Pacemakers::new(move || group.clone(), Connections::new(None), "token")
}

/// A listener that accepts connections but never answers.
pub(super) async fn silent_listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// An address at which nothing listens.
pub(super) async fn unused_address() -> SocketAddr {
    let (listener, address) = silent_listener().await;
    drop(listener);
    address
}

/// An empty store of packages.
pub(super) fn store() -> (TempDir, Store) {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(&KIND, directory.path()).unwrap();
    (directory, store)
}

/// Stores a package of several pieces.
pub(super) async fn put(store: &Store) -> PackageReference {
    let content: Vec<u8> = (0..1_000_000_u32).flat_map(u32::to_le_bytes).collect();
    let package = PackageReference { digest: Digest::of(&content), size: content.len() as u64 };
    let body = stream::iter([Ok::<_, !>(Bytes::from(content))]);
    store.receive(&package.digest, 0, package.size, body).await.unwrap();
    package
}
