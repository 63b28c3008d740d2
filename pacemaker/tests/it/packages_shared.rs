//! Packages of several pacemakers: a majority has a package before it is committed, and all have it soon after.

use std::path::{Path, PathBuf};
use std::time::Duration;

use common::api::MemberPart;
use common::assignment::PackageReference;
use common::digest::Digest;
use futures_util::TryStreamExt as _;
use pacemaker_client::{Client, Stored};
use testing::{SmallDisk, need, require};
use tokio::time::Instant;

use crate::group::Group;
use crate::harness::{eventually, problem};
use crate::packages::{download, noise, package, put};

/// Enough for several pieces, little enough for a quick test.
const SIZE: usize = 3_000_000;

#[tokio::test]
async fn acknowledged_package_is_on_a_majority_and_soon_on_all_pacemakers() {
    let group = Group::with_voters(3).await;
    for member in 1..=3 {
        let (file, package) = package(&noise(SIZE + usize::try_from(member).unwrap()));
        let client = group.running[&member].node();

        client.upload_package(&package, file.path(), &|_| ()).await.unwrap();

        let holders = (1..=3).filter(|holder| has_package(&group, *holder, &package.digest));
        assert!(holders.count() >= 2, "the upload is answered");
        for holder in 1..=3 {
            wait_stored(&group, holder, &package.digest).await;
        }
    }
}

#[tokio::test]
async fn dead_pacemaker_delays_no_upload_and_has_it_when_it_is_back() {
    let mut group = Group::with_voters(3).await;
    let dead = other_than(group.leader().await);
    group.crash(dead);
    let (file, package) = package(&noise(SIZE));
    let client = node(&group);

    let started = Instant::now();
    client.upload_package(&package, file.path(), &|_| ()).await.unwrap();
    assert!(started.elapsed() < Duration::from_secs(5), "{:?}", started.elapsed());

    group.start(dead).await;
    wait_stored(&group, dead, &package.digest).await;
    assert_eq!(read(&group, dead, &package).await, noise(SIZE));
}

#[tokio::test]
async fn upload_without_a_majority_is_refused_and_nothing_is_sent_twice_later() {
    let mut group = Group::with_voters(3).await;
    group.leader().await;
    group.crash(2);
    group.crash(3);
    let content = noise(SIZE);
    let (file, package) = package(&content);

    let answer = put(&group.running[&1], &package, 0, content).await;

    let arrived = answer.headers()["upload-offset"].clone();
    assert_eq!(arrived, package.size.to_string());
    let refusal = problem(answer).await;
    assert_eq!(refusal, (503, "package_not_replicated".to_owned()));
    let client = group.running[&1].node();
    let stored = client.stored_package(&package.digest).await.unwrap();
    assert_eq!(stored, Stored::Part(package.size), "whole, and not committed");

    group.start(2).await;
    group.start(3).await;
    group.running[&2].ready().await;
    group.running[&3].ready().await;
    let sent_from = std::sync::Mutex::new(Vec::new());
    let progress = |bytes| sent_from.lock().unwrap().push(bytes);
    client.upload_package(&package, file.path(), &progress).await.unwrap();
    assert_eq!(sent_from.lock().unwrap()[0], package.size);
    for member in 1..=3 {
        wait_stored(&group, member, &package.digest).await;
    }
}

#[tokio::test]
async fn wiped_pacemaker_relays_missing_packages_and_catches_up() {
    let mut group = Group::with_voters(3).await;
    let emptied = other_than(group.leader().await);
    let mut packages = Vec::new();
    for number in 0..5 {
        let content = noise(SIZE + number);
        let (file, package) = package(&content);
        let client = node(&group);
        client.upload_package(&package, file.path(), &|_| ()).await.unwrap();
        packages.push((package, content));
    }

    group.crash(emptied);
    // A write that was under way during the crash may still create a file.
    while let Err(error) = std::fs::remove_dir_all(store(&group, emptied)) {
        assert_eq!(error.kind(), std::io::ErrorKind::DirectoryNotEmpty);
    }

    group.start(emptied).await;
    group.running[&emptied].ready().await;
    let client = group.running[&emptied].node();
    let mut readers = tokio::task::JoinSet::new();
    for (package, content) in packages.clone() {
        let client = client.clone();
        readers.spawn(async move {
            assert_eq!(download(&client, &package.digest, 0).await, content);
            assert_eq!(download(&client, &package.digest, 100).await, content[100..]);
            client.stored_package(&package.digest).await.unwrap()
        });
    }

    for stored in readers.join_all().await {
        assert_eq!(stored, Stored::Whole);
    }
    for (package, _) in &packages {
        wait_stored(&group, emptied, &package.digest).await;
    }
}

#[tokio::test]
async fn new_pacemakers_get_every_package() {
    let mut group = Group::bootstrap().await;
    let mut digests = Vec::new();
    for number in 0..20 {
        let (file, package) = package(&noise(100_000 + number));
        let client = node(&group);
        client.upload_package(&package, file.path(), &|_| ()).await.unwrap();
        digests.push(package.digest);
    }

    group.join(2).await;
    group.join(3).await;

    for member in [2, 3] {
        for digest in &digests {
            wait_stored(&group, member, digest).await;
        }
    }
}

#[tokio::test]
async fn learner_that_lacks_packages_has_no_vote() {
    require(&[need::ROOT]);
    let mut group = Group::bootstrap().await;
    let (file, package) = package(&noise(SIZE));
    node(&group).upload_package(&package, file.path(), &|_| ()).await.unwrap();
    std::fs::create_dir_all(store(&group, 2)).unwrap();
    let disk = SmallDisk::mount(&store(&group, 2), SIZE / 2);

    group.join(2).await;
    group.join(3).await;
    wait_stored(&group, 3, &package.digest).await;
    let client = group.client();
    eventually("both have caught up with the log", async || {
        let status = client.cluster_status().await.ok()?;
        let caught_up =
            status.members.iter().filter(|member| !member.is_leader).filter(|member| member.lag == Some(0)).count();
        (caught_up == 2).then_some(())
    })
    .await;

    let status = client.cluster_status().await.unwrap();
    let voters = status.members.iter().filter(|member| member.part == MemberPart::Voter);
    assert_eq!(voters.count(), 1, "an even number of voters is not wanted");

    disk.resize(SIZE * 2);
    group.wait_for_voters(3).await;
    assert!(has_package(&group, 2, &package.digest));
}

#[tokio::test]
async fn damaged_package_is_never_sent_in_full_and_is_fetched_again() {
    let mut group = Group::with_voters(3).await;
    let content = noise(SIZE);
    let (file, package) = package(&content);
    node(&group).upload_package(&package, file.path(), &|_| ()).await.unwrap();
    wait_stored(&group, 2, &package.digest).await;
    wait_stored(&group, 3, &package.digest).await;

    // This damage is found when the package is read.
    flip_a_bit(&path(&group, 2, &package.digest));
    let client = group.running[&2].node();
    let chunks = client.download_package(&package.digest, 0).await.unwrap();
    let read: Result<Vec<bytes::Bytes>, _> = chunks.try_collect().await;
    assert!(read.is_err(), "the damage is in the last piece");
    assert_eq!(download_ok(&client, &package.digest).await, content);
    wait_intact(&group, 2, &package.digest).await;

    // This damage is found by the scrub, without a read of the package.
    group.crash(3);
    flip_a_bit(&path(&group, 3, &package.digest));
    group.start(3).await;
    wait_intact(&group, 3, &package.digest).await;
}

fn node(group: &Group) -> Client {
    let (_, first) = group.running.first_key_value().unwrap();
    first.node()
}

fn other_than(leader: u64) -> u64 {
    leader % 3 + 1
}

fn store(group: &Group, member: u64) -> PathBuf {
    group.data(member).join("packages")
}

fn path(group: &Group, member: u64, digest: &Digest) -> PathBuf {
    let (shard, _) = digest.as_str().split_at(2);
    store(group, member).join(shard).join(digest.as_str())
}

fn has_package(group: &Group, member: u64, digest: &Digest) -> bool {
    path(group, member, digest).exists()
}

async fn wait_stored(group: &Group, member: u64, digest: &Digest) {
    eventually("the pacemaker has the package", async || has_package(group, member, digest).then_some(())).await;
}

async fn wait_intact(group: &Group, member: u64, digest: &Digest) {
    let path = path(group, member, digest);
    eventually("the package on the disk is sound", async || {
        let bytes = std::fs::read(&path).ok()?;
        (Digest::of(&bytes) == *digest).then_some(())
    })
    .await;
}

async fn read(group: &Group, member: u64, package: &PackageReference) -> Vec<u8> {
    group.running[&member].ready().await;
    download_ok(&group.running[&member].node(), &package.digest).await
}

async fn download_ok(client: &Client, digest: &Digest) -> Vec<u8> {
    eventually("the package can be read", async || {
        let chunks = client.download_package(digest, 0).await.ok()?;
        let chunks: Vec<bytes::Bytes> = chunks.try_collect().await.ok()?;
        Some(chunks.concat())
    })
    .await
}

/// Flips a bit in the last byte, which is only read once everything before it has been sent.
fn flip_a_bit(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(path, bytes).unwrap();
}
