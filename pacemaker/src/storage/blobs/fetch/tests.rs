//! Tests of fetching, with peers that misbehave.

use tokio::time::timeout;

use super::*;
use crate::storage::blobs::fake_http_peer::{
    FakePeer, PeerBehavior, group, put, silent_listener, store, unused_address,
};

const TIME_LIMIT: Duration = Duration::from_secs(15);

#[tokio::test]
async fn package_is_fetched_from_any_peer_with_an_intact_copy() {
    let (_directory, local_store) = store();
    let peers = [
        FakePeer::start(PeerBehavior::Lies).await,
        FakePeer::start(PeerBehavior::BreaksOff(1)).await,
        FakePeer::start(PeerBehavior::Well).await,
        FakePeer::start(PeerBehavior::Lies).await,
    ];
    let mut package = None;
    for peer in &peers {
        package = Some(put(&peer.store).await);
    }
    let package = package.unwrap();
    let empty_peer = FakePeer::start(PeerBehavior::Well).await;
    let mut addresses = vec![unused_address().await, empty_peer.address];
    addresses.extend(peers.iter().map(|peer| peer.address));
    let fetches = fetches(&local_store, &addresses);

    assert!(timeout(TIME_LIMIT, fetches.fetch_one(package.clone())).await.unwrap());

    assert!(local_store.contains(&package.digest));
    assert!(local_store.is_intact(&package.digest, Duration::ZERO).await);
}

#[tokio::test]
async fn missing_package_is_relayed_from_a_peer() {
    let (_directory, local_store) = store();
    let empty_peer = FakePeer::start(PeerBehavior::Well).await;
    let peer = FakePeer::start(PeerBehavior::Well).await;
    let package = put(&peer.store).await;
    let fetches = fetches(&local_store, &[unused_address().await, empty_peer.address, peer.address]);

    let head = fetches.stream(&package, 0);
    let tail = fetches.stream(&package, 3_999_999);
    let head: Vec<Bytes> = timeout(TIME_LIMIT, head.try_collect()).await.unwrap().unwrap();
    let tail: Vec<Bytes> = timeout(TIME_LIMIT, tail.try_collect()).await.unwrap().unwrap();

    assert_eq!(Digest::of(&head.concat()), package.digest);
    assert_eq!(tail.concat(), head.concat()[3_999_999..]);
}

#[tokio::test]
async fn package_that_no_peer_has_is_reported_as_missing() {
    let (_directory, local_store) = store();
    let empty_peer = FakePeer::start(PeerBehavior::Well).await;
    let (_listener, unresponsive) = silent_listener().await;
    let package = put(&store().1).await;

    let not_found = fetches(&local_store, &[empty_peer.address]).fetch(&package).await;
    assert!(matches!(not_found, Err(FetchError::Nowhere)));

    let unknown = fetches(&local_store, &[empty_peer.address, unresponsive]).fetch(&package).await;
    assert!(matches!(unknown, Err(FetchError::Unreachable)));

    let unreachable = fetches(&local_store, &[empty_peer.address, unused_address().await]);
    assert!(!unreachable.is_on_peer(&package.digest).await);
    let read: io::Result<Vec<Bytes>> = unreachable.stream(&package, 0).try_collect().await;
    assert!(read.is_err());
}

fn fetches(store: &Store, addresses: &[std::net::SocketAddr]) -> Fetches {
    Fetches::new(store.clone(), group(addresses), Gauge::default())
}
