//! Packages that do not fit on the disk, and the files that must leave it.

use std::fs;

use common::api::disks::DiskPart;
use common::assignment::AssignedInstance;
use common::id::{ApplicationId, InstanceId};
use common::instance::{FailureCode, InstanceGoal, InstanceState};
use testing::{SmallDisk, need, require};

use crate::faults::random_text;
use crate::node::{Node, eventually};

/// The size of the disk: about 11 MB more than the space that is kept free plus the heart's reserve.
const KIBIBYTES: usize = 45_048;
const MEGABYTE: usize = 1_000_000;

/// A heart with a disk of its own; the fields are dropped in order, so the node goes before its disk.
struct SmallDiskNode {
    node: Node,
    _disk: SmallDisk,
}

impl SmallDiskNode {
    async fn start() -> Self {
        require(&[need::ROOT]);
        let disk = SmallDisk::new(KIBIBYTES << 10);
        let node = Node::started_on(&disk).await;

        // The tests compare the free space with what it was at first.
        let reserve = node.data().join("reserve");
        let is_reserved = || fs::metadata(&reserve).ok().filter(|file| file.len() > 0);
        eventually("the heart has its reserve", is_reserved, String::new).await;
        Self { node, _disk: disk }
    }
}

fn free_bytes(node: &Node) -> u64 {
    let disk = rustix::fs::statvfs(node.data()).unwrap();
    disk.f_bavail * disk.f_frsize
}

/// An instance whose package has a file of this content.
fn with_file(node: &Node, id: u64, content: &str) -> AssignedInstance {
    let mut server = node.server(id);
    server.package = node.package(&[("content.txt", content)]);
    server
}

/// Removes a failed instance, and waits until its disk space is free again.
async fn wait_cleaned_up(node: &Node, id: u64, before: u64) {
    node.pacemaker.assign_instances(Vec::new());
    node.wait_removed(id).await;
    let partial = node.data().join("packages/partial");
    assert_eq!(fs::read_dir(partial).unwrap().count(), 0);
    let is_free = || (free_bytes(node) + MEGABYTE as u64 > before).then_some(());
    eventually("the room is free again", is_free, || free_bytes(node).to_string()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_package_that_does_not_fit_is_refused_before_it_is_fetched() {
    let fixture = SmallDiskNode::start().await;
    let node = &fixture.node;
    let before = free_bytes(node);
    let server = with_file(node, 1, &random_text(10 * MEGABYTE));
    let digest = server.package.digest.clone();
    node.pacemaker.assign_instances(vec![server]);

    let failed = node.wait_failed(1, FailureCode::Disk).await;

    let message = failed.failure.unwrap().message;
    for part in ["too full", "B are free", "make room"] {
        assert!(message.contains(part), "{message}");
    }
    assert!(!node.pacemaker.memory().downloads.contains_key(&digest));

    wait_cleaned_up(node, 1, before).await;
    node.pacemaker.assign_instances(vec![node.server(2)]);
    node.wait_for_state(2, InstanceState::Running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_package_that_grows_too_large_leaves_nothing() {
    let fixture = SmallDiskNode::start().await;
    let node = &fixture.node;
    let before = free_bytes(node);
    let server = with_file(node, 1, &"0".repeat(20 * MEGABYTE));
    node.pacemaker.assign_instances(vec![server]);

    let failed = node.wait_failed(1, FailureCode::Disk).await;

    let message = failed.failure.unwrap().message;
    assert!(message.contains("needs more than 1"), "{message}");
    wait_cleaned_up(node, 1, before).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unused_packages_are_evicted_for_a_new_one() {
    let fixture = SmallDiskNode::start().await;
    let node = &fixture.node;
    for id in 1..=4 {
        let content = id.to_string().repeat(5 * MEGABYTE);
        node.pacemaker.assign_instances(vec![with_file(node, id, &content)]);

        // The unpacked package and the instance's copy take 10 of the 11 MB.
        node.wait_for_state(id, InstanceState::Running).await;
        node.pacemaker.assign_instances(Vec::new());
        node.wait_removed(id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn small_unused_packages_are_evicted_for_a_large_one() {
    let fixture = SmallDiskNode::start().await;
    let node = &fixture.node;
    for id in 1..=8 {
        let content = id.to_string().repeat(MEGABYTE);
        node.pacemaker.assign_instances(vec![with_file(node, id, &content)]);
        node.wait_for_state(id, InstanceState::Running).await;
        node.pacemaker.assign_instances(Vec::new());
        node.wait_removed(id).await;
    }

    // The size of this package becomes known only while it is unpacked.
    let large = with_file(node, 9, &"9".repeat(4 * MEGABYTE));
    node.pacemaker.assign_instances(vec![large]);

    node.wait_for_state(9, InstanceState::Running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn packages_of_a_deleted_application_are_removed_after_a_restart() {
    require(&[need::ROOT]);
    // The heart keeps no unused package on a nearly full disk, so the test cannot use the disk of this machine.
    let disk = SmallDisk::new(1 << 30);
    let mut node = Node::started_on(&disk).await;
    let mut trees = Vec::new();
    for id in [1, 2] {
        let mut server = with_file(&node, id, &id.to_string());
        server.subject.application_id = ApplicationId(id);
        trees.push(node.data().join(format!("packages/{}", server.package.digest)));
        node.pacemaker.assign_instances(vec![server]);
        node.wait_for_state(id, InstanceState::Running).await;
        node.pacemaker.assign_instances(Vec::new());
        node.wait_removed(id).await;
    }
    node.stop().await;
    node.start().await;
    assert!(trees[0].exists());

    node.pacemaker.assign(|assignment| {
        assignment.deleted_applications = vec![ApplicationId(1)];
    });

    let is_removed = || (!trees[0].exists()).then_some(());
    eventually("the package is removed", is_removed, String::new).await;
    assert!(trees[1].exists(), "the other one is kept for a rollback");
}

/// Writes a file below the heart's directory.
fn write_megabytes(node: &Node, path: &str, count: usize) -> std::path::PathBuf {
    let file = node.data().join(path);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, vec![1; count * MEGABYTE]).unwrap();
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn instance_that_fills_tmp_is_restarted_with_its_other_files_and_a_database_is_not() {
    let fixture = SmallDiskNode::start().await;
    let node = &fixture.node;
    let mut database = node.worker(1, "exec sleep 1000");
    database.is_server = true;
    let greedy = node.worker(2, "trap '' TERM; exec sleep 1000");
    node.pacemaker.assign_instances(vec![database, greedy]);
    let database = node.wait_for_state(1, InstanceState::Running).await;
    let greedy = node.wait_for_state(2, InstanceState::Running).await;

    let upload = write_megabytes(node, "instances/2/code/photo.jpg", 1);
    let sorted = write_megabytes(node, "instances/1/tmp/sorted", 20);

    let free = usize::try_from(free_bytes(node)).unwrap() / MEGABYTE;
    let filler = write_megabytes(node, "instances/2/tmp/filler", free - 4);

    let restarted = || {
        let report = node.pacemaker.instance(InstanceId(2))?;
        (report.state == InstanceState::Running && report.pid != greedy.pid).then_some(report)
    };
    let report = eventually("the instance runs again", restarted, String::new).await;
    assert!(report.failure.unwrap().message.contains("of files in /tmp"));
    assert!(!filler.exists() && upload.exists() && sorted.exists());
    assert_eq!(node.pacemaker.instance(InstanceId(1)).unwrap().pid, database.pid);
}

#[tokio::test(flavor = "multi_thread")]
async fn caches_and_the_tmp_of_replaced_instances_are_deleted_without_a_restart() {
    let fixture = SmallDiskNode::start().await;
    let node = &fixture.node;
    let mut replaced = node.worker(1, "exec sleep 1000");
    replaced.goal = InstanceGoal::Registered;
    node.pacemaker.assign_instances(vec![replaced, node.worker(2, "exec sleep 1000")]);
    node.wait_for_state(1, InstanceState::Registered).await;
    let before = node.wait_for_state(2, InstanceState::Running).await;

    let old = write_megabytes(node, "instances/1/tmp/old", 5);
    let used = write_megabytes(node, "instances/2/tmp/used", 8);
    let cached = write_megabytes(node, "cache/7/npm/module", 5);
    let pushed = write_megabytes(node, "cache/7/push/object", 1);

    let parts = heart::disk_parts(&node.data(), &mut host::SizeCounter::default());
    let temporary = DiskPart::Temporary(InstanceId(2));
    assert!(parts.iter().any(|(part, bytes)| *part == temporary && *bytes >= 8_000_000));

    let free = usize::try_from(free_bytes(node)).unwrap() / MEGABYTE;
    let data = write_megabytes(node, "data/7/files/video", free - 6);

    let is_freed = || (!old.exists() && !cached.exists()).then_some(());
    eventually("the space is freed", is_freed, String::new).await;
    assert!(used.exists() && pushed.exists() && data.exists());
    assert_eq!(node.pacemaker.instance(InstanceId(2)).unwrap().pid, before.pid);
}
