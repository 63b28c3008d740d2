//! Tests of pushing, with peers that misbehave.

use tokio::time::timeout;

use super::*;
use crate::storage::blobs::fake_http_peer::{
    FakePeer, PeerBehavior, group, put, silent_listener, store, unused_address,
};

/// Shorter than the time for which a silent peer is waited for.
const TIME_LIMIT: Duration = Duration::from_secs(15);

#[tokio::test]
async fn majority_is_enough_whatever_the_others_do() {
    let (_directory, store) = store();
    let package = put(&store).await;
    let healthy = FakePeer::start(PeerBehavior::Well).await;
    let flaky = FakePeer::start(PeerBehavior::BreaksOff(1)).await;
    let (_listener, unresponsive) = silent_listener().await;
    let voters = [unresponsive, healthy.address, unused_address().await, flaky.address];
    let pushes = Pushes::new(store, group(&voters));

    let pushed = timeout(TIME_LIMIT, pushes.to_majority(&package)).await;

    pushed.expect("the deaf one is not waited for").unwrap();
    for peer in [healthy, flaky] {
        assert_eq!(peer.store.size(&package.digest).await.unwrap(), Some(package.size));
    }
}

#[tokio::test]
async fn interrupted_push_to_a_peer_is_resumed() {
    let (_directory, store) = store();
    let package = put(&store).await;
    // Half of the rest arrives each time, so the peer always makes progress.
    let peer = FakePeer::start(PeerBehavior::BreaksOff(3 + ATTEMPTS_MAX)).await;
    let pushes = Pushes::new(store, group(&[peer.address]));

    timeout(TIME_LIMIT, pushes.to_majority(&package)).await.unwrap().unwrap();

    assert!(peer.store.contains(&package.digest));
}

#[tokio::test]
async fn push_without_a_majority_reports_the_number_of_copies() {
    let (_directory, store) = store();
    let package = put(&store).await;
    let healthy = FakePeer::start(PeerBehavior::Well).await;
    let full = FakePeer::start(PeerBehavior::Full).await;
    let voters = [healthy.address, full.address, unused_address().await, unused_address().await];
    let pushes = Pushes::new(store.clone(), group(&voters));

    let pushed = timeout(TIME_LIMIT, pushes.to_majority(&package)).await.unwrap();

    let error = pushed.unwrap_err();
    assert!(matches!(error, PushError::NoMajority { stored: 2, voters: 5 }), "{error}");
    assert!(store.contains(&package.digest), "it can be tried again");
}

#[tokio::test]
async fn corrupt_package_is_deleted_instead_of_pushed() {
    let (directory, store) = store();
    let package = put(&store).await;
    let (shard, _) = package.digest.as_str().split_at(2);
    let path = directory.path().join("packages").join(shard).join(package.digest.as_str());
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[100] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    let peer = FakePeer::start(PeerBehavior::Well).await;
    let pushes = Pushes::new(store.clone(), group(&[peer.address]));

    let error = timeout(TIME_LIMIT, pushes.to_majority(&package)).await.unwrap().unwrap_err();

    assert!(matches!(error, PushError::Damaged), "{error}");
    assert!(!store.contains(&package.digest));
    assert!(!peer.store.contains(&package.digest));
}
