//! Releases that share the files of their parts.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use common::assignment::{AssignedInstance, Files, HeartReport};
use common::digest::Digest;
use common::id::{ApplicationId, VersionId};
use common::instance::InstanceState;
use common::time::Timestamp;
use heart::CrashPoint;
use testing::need;

use super::{node_with, sandboxed_worker, wait_for_output};
use crate::node::{Node, eventually, pack};

/// Prints the shared file and its own, and then overwrites both.
const VANDAL: &str = "echo $(cat library) $(cat code); chmod 666 library; echo harm >library; echo harm >code; \
     echo done; exec sleep 1000";

async fn layered_node() -> Node {
    node_with(need::SANDBOXES, |isolation| isolation.files == Files::Layered).await.0
}

fn library() -> Vec<u8> {
    pack(&[("library", "shared")])
}

/// An instance of the release with this number, which has the library and its own code.
fn release(node: &Node, application: u64, number: u64) -> AssignedInstance {
    let mut worker = sandboxed_worker(node, application, number, VANDAL);
    let code = pack(&[("code", &number.to_string()), ("worker.sh", VANDAL)]);
    worker.package = node.pacemaker.store_parts(vec![code, library()]);
    worker.subject.version_id = VersionId(number);
    worker.subject.part_times = vec![Timestamp(1_700_000_000_000 + number * 1000), Timestamp(1_600_000_000_000)];
    worker
}

fn library_of(node: &Node, instance: u64) -> fs::Metadata {
    node.instance_directory(instance).join("tree/library").metadata().unwrap()
}

fn stored_parts(node: &Node) -> usize {
    let directories = fs::read_dir(node.data().join("packages")).unwrap();
    directories.filter(|directory| directory.as_ref().unwrap().path().join("part").exists()).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_of_one_application_share_a_part_that_no_instance_can_change() {
    let node = layered_node().await;

    let mut instances = Vec::new();
    for (application, number) in [(6, 1), (6, 2), (7, 3)] {
        instances.push(release(&node, application, number));
        node.pacemaker.assign_instances(instances.clone());
        wait_for_output(&node, number, &format!("shared {number}\ndone")).await;
    }

    let [first, second, foreign] = [1, 2, 3].map(|instance| library_of(&node, instance));
    assert_eq!(first.ino(), second.ino());
    assert_ne!(first.ino(), foreign.ino());
    assert_eq!((second.mode() & 0o777, second.mtime()), (0o644, 1_600_000_000));
    assert_eq!(node.pacemaker.memory().downloads[&Digest::of(&library())], 2, "once for each application");

    node.pacemaker.assign(|assignment| {
        assignment.instances.drain(..2);
        assignment.deleted_applications = vec![ApplicationId(6)];
    });
    eventually("only the other application has parts", || (stored_parts(&node) == 2).then_some(()), String::new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn previews_of_one_original_copy_a_part_that_none_of_them_can_change() {
    let node = layered_node().await;

    let mut instances = Vec::new();
    for (original, application, number) in [(2, 6, 1), (2, 7, 2), (3, 8, 3)] {
        let mut preview = release(&node, application, number);
        preview.subject.part_times.clear();
        preview.subject.preview_of = Some(ApplicationId(original));
        instances.push(preview);
        node.pacemaker.assign_instances(instances.clone());
        wait_for_output(&node, number, &format!("shared {number}\ndone")).await;
    }

    let [first, second] = [1, 2].map(|instance| library_of(&node, instance));
    let own_code = node.instance_directory(2).join("tree/code").metadata().unwrap();
    assert_ne!(first.ino(), second.ino());
    assert_eq!((second.mode() & 0o777, second.uid()), (0o644, own_code.uid()));
    assert_eq!(node.pacemaker.memory().downloads[&Digest::of(&library())], 2, "once for each original");
}

mod full {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn heart_that_dies_at_any_step_of_a_part_makes_a_complete_tree_afterwards() {
        drop(layered_node().await);
        let points = [CrashPoint::DuringFetch, CrashPoint::AfterUnpack, CrashPoint::AfterRename, CrashPoint::AfterCopy];

        for point in points {
            let mut node = Node::new().await;
            node.pacemaker.assign_instances(vec![release(&node, 6, 1)]);
            node.start_process(Some(point));
            while !node.has_exited() {
                tokio::task::yield_now().await;
            }

            node.pacemaker.memory().report = HeartReport::default();
            node.start_process(None);

            node.wait_for_state(1, InstanceState::Running).await;
            wait_for_output(&node, 1, "shared 1\ndone").await;
            assert_eq!(fs::read_dir(node.data().join("packages/partial")).unwrap().count(), 0, "{point:?}");
            node.pacemaker.assign_instances(Vec::new());
            node.wait_removed(1).await;
            node.kill();
        }
    }
}
