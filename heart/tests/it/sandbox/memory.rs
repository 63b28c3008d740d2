//! When memory runs out, only the culprit ends.

use std::fs;

use common::id::InstanceId;
use common::instance::InstanceState;

use super::machine::{SmallMachine, group, node_with_groups};
use super::{output, sandboxed_worker, wait_for_output};

/// Starts workers of 8 MB, each smaller than its neighbor's one process. `dd` holds its block while the pipe is full.
///
/// A real machine does not shrink, so the agent may look at the test's limit only after two seconds. The workers
/// come slowly, because other tests starve this agent; `isolation::memory` runs alone, and starts them at full speed.
const MANY_WORKERS: &str = "sleep 2; while :; do dd if=/dev/zero bs=8M | sleep 1000 & sleep 0.2; done";
const ONE_PROCESS: &str = "dd if=/dev/zero bs=24M | (head -c 1 > /dev/null; echo ready; sleep 1000)";

#[tokio::test(flavor = "multi_thread")]
async fn application_with_many_small_processes_is_ended_instead_of_a_larger_process() {
    let (node, version) = node_with_groups().await;
    let _small = SmallMachine::make(&group(&node, "memory"), version, "176M");
    let neighbor = sandboxed_worker(&node, 6, 2, ONE_PROCESS);
    node.pacemaker.assign_instances(vec![neighbor.clone()]);
    wait_for_output(&node, 2, "ready").await;
    let before = node.wait_for_state(2, InstanceState::Running).await;
    let mut greedy = sandboxed_worker(&node, 7, 3, MANY_WORKERS);
    greedy.subject.application = "greedy".parse().unwrap();

    node.pacemaker.assign_instances(vec![neighbor, greedy]);

    wait_for_output(&node, 3, "`greedy` used the most").await;
    let log = output(&node, 3);
    assert!(log.contains("`pm set greedy ") && log.contains(" limits.memory="), "{log}");
    assert_eq!(node.pacemaker.instance(InstanceId(2)).unwrap().pid, before.pid);
    // The shell would report that `dd` was killed.
    assert_eq!(output(&node, 2), "ready\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn kernel_prefers_applications_to_managed_servers() {
    let (node, _) = node_with_groups().await;
    let mut server = sandboxed_worker(&node, 7, 3, "exec sleep 1000");
    server.is_server = true;

    node.pacemaker.assign_instances(vec![sandboxed_worker(&node, 6, 2, "exec sleep 1000"), server]);

    let mut scores = Vec::new();
    for instance in [2, 3] {
        let pid = node.wait_for_state(instance, InstanceState::Running).await.pid.unwrap();
        let score = fs::read_to_string(format!("/proc/{pid}/oom_score_adj")).unwrap();
        scores.push(score.trim().parse::<i32>().unwrap());
    }
    assert!(scores[0] >= scores[1] + 500, "{scores:?}");
}
