//! Sandboxes share their machine: its processor, its memory, its quotas, and controllers that it lacks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use common::id::InstanceId;
use common::instance::{FailureCode, InstanceGoal, InstanceState};
use testing::need;

use super::{isolation, node_with, sandboxed_worker, wait_for_output};
use crate::node::{Node, eventually};

const IDLE: &str = "exec sleep 1000";

/// A node with an idle instance 1, and the version of its control groups.
pub(super) async fn node_with_groups() -> (Node, u32) {
    let (node, isolation) = node_with(need::CONTROL_GROUPS, |isolation| isolation.control_groups.is_some()).await;
    let version = isolation.control_groups.unwrap();
    node.pacemaker.assign_instances(vec![sandboxed_worker(&node, 6, 1, IDLE)]);
    node.wait_for_state(1, InstanceState::Running).await;
    (node, version)
}

/// The control group of instance 1 for a controller.
pub(super) fn group(node: &Node, controller: &str) -> PathBuf {
    let text = fs::read(node.instance_directory(1).join("run/specification.json")).unwrap();
    let stored: serde_json::Value = serde_json::from_slice(&text).unwrap();
    let paths = &stored["specification"]["house"]["group"]["places"];
    let path = paths[controller].as_str().or_else(|| paths[""].as_str());
    path.unwrap().into()
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_get_four_times_the_cpu_weight_of_builds() {
    let (node, version) = node_with_groups().await;

    let group = group(&node, "cpu");
    let top = group.ancestors().nth(3).unwrap();
    let (file, unit) = if version == 2 { ("cpu.weight", 20) } else { ("cpu.shares", 1024) };
    let weights = ["paasmaker", "paasmaker-background"].map(|name| {
        let text = fs::read_to_string(top.join(name).join(file)).unwrap();
        text.trim().parse::<u32>().unwrap()
    });

    assert!(group.starts_with(top.join("paasmaker")));
    assert_eq!(weights, [4 * unit, unit]);
}

/// A memory limit on a heart's group, which is a small machine to its instances.
///
/// The limit is lifted on drop, because a later heart may get the same group.
/// The list has each file that was changed, with the value that means "no limit" there.
pub(super) struct SmallMachine(Vec<(PathBuf, &'static str)>);

impl SmallMachine {
    pub(super) fn make(instance: &Path, version: u32, size: &'static str) -> Self {
        let limits = match version {
            2 => [("memory.max", size, "max"), ("memory.swap.max", "0", "max")],
            _ => [("memory.limit_in_bytes", size, "-1"), ("memory.memsw.limit_in_bytes", size, "-1")],
        };
        let mut machine = Self(Vec::new());
        for (name, limit, unlimited) in limits {
            let file = instance.with_file_name(name);
            if file.exists() {
                fs::write(&file, limit).unwrap();
                machine.0.push((file, unlimited));
            }
        }
        machine
    }
}

impl Drop for SmallMachine {
    fn drop(&mut self) {
        for (file, unlimited) in self.0.iter().rev() {
            fs::write(file, unlimited).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limit_is_not_blamed_when_the_machine_runs_out_of_memory() {
    let (node, version) = node_with_groups().await;
    let _small = SmallMachine::make(&group(&node, "memory"), version, "16M");

    let mut greedy = sandboxed_worker(&node, 7, 2, "x=xxxxxxxx; while :; do x=$x$x; done");
    greedy.limits.memory = Some(4 << 30);
    node.pacemaker.assign_instances(vec![greedy]);

    let failed = node.wait_failed(2, FailureCode::Exited).await;
    let message = failed.failure.unwrap().message;
    assert!(message.ends_with(": the machine ran out of memory"), "{message}");
}

/// `version_2` also runs this on a kernel without the memory controller.
#[tokio::test(flavor = "multi_thread")]
async fn missing_controller_leaves_the_other_limits_in_force() {
    let (node, _) = node_with_groups().await;
    let mut forks = sandboxed_worker(&node, 7, 2, "f() { f | f; }; f");
    forks.limits.pids = Some(20);

    node.pacemaker.assign_instances(vec![forks]);

    wait_for_output(&node, 2, "more than its 20 processes").await;
    let missing = isolation(&node).await.lacks.join("; ");
    let options = fs::read_to_string("/proc/cmdline").unwrap();
    assert_eq!(
        missing.contains("`limits.memory` is not enforced"),
        options.contains("cgroup_disable=memory"),
        "{missing}"
    );
}

/// The directories that share the quota of an instance.
fn with_quota(node: &Node, id: u64) -> [PathBuf; 3] {
    ["layer/work", "layer/files", "tmp"].map(|name| node.instance_directory(id).join(name))
}

fn projects(node: &Node, id: u64) -> [u32; 3] {
    with_quota(node, id).map(|path| {
        let listed = Command::new("lsattr").arg("-pd").arg(path).output().unwrap();
        let listed = String::from_utf8(listed.stdout).unwrap();
        listed.split_whitespace().next().unwrap().parse().unwrap()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn quota_projects_are_numbered_in_order_and_existing_ones_are_kept() {
    let (node, _) = node_with(need::QUOTAS, |isolation| isolation.has_quotas).await;
    let mut old = sandboxed_worker(&node, 6, 1, IDLE);
    node.pacemaker.assign_instances(vec![old.clone()]);
    node.wait_for_state(1, InstanceState::Running).await;
    old.goal = InstanceGoal::Registered;
    node.pacemaker.assign_instances(vec![old.clone()]);
    let stopped = || {
        let state = node.pacemaker.instance(InstanceId(1))?.state;
        matches!(state, InstanceState::Registered | InstanceState::Stopped).then_some(())
    };
    eventually("it has stopped", stopped, String::new).await;

    // Pretend that an earlier version gave the instance the project ID that the counter reaches next.
    let used_id = projects(&node, 1)[0] + 1;
    let mut chattr = Command::new("chattr");
    chattr.args(["-p", &used_id.to_string()]).args(with_quota(&node, 1));
    assert!(chattr.status().unwrap().success());

    old.goal = InstanceGoal::Running;
    node.pacemaker.assign_instances(vec![old, sandboxed_worker(&node, 7, 2, IDLE)]);
    for id in [1, 2] {
        node.wait_for_state(id, InstanceState::Running).await;
    }

    assert_eq!(projects(&node, 1), [used_id; 3]);
    assert_eq!(projects(&node, 2), [used_id + 1; 3]);
}
