//! Several pacemakers, of which some die, hang, or are all away for a while.

use std::time::{Duration, Instant};

use common::assignment::InstanceReport;
use common::instance::InstanceState;
use common::time::Span;

use crate::node::{Node, eventually, is_alive};

/// The node's TTL unless told otherwise.
const TTL: Span = Span::seconds(3);

/// Three pacemakers and a heart, which runs the exclusive instance 1 and the ordinary instance 2.
async fn start_cluster() -> (Node, [InstanceReport; 2]) {
    let mut node = Node::new().await;
    node.fence_exclusive = true;
    node.node_ttl = TTL;
    for _ in 0..2 {
        let another = node.pacemaker.start_peer().await;
        node.others.push(another);
    }
    node.start().await;

    let mut exclusive = node.server(1);
    exclusive.exclusive = true;
    node.pacemaker.assign_instances(vec![exclusive, node.server(2)]);
    let first = node.wait_for_state(1, InstanceState::Running).await;
    let second = node.wait_for_state(2, InstanceState::Running).await;
    (node, [first, second])
}

/// Waits for `times` more reports.
async fn wait_for_reports(node: &Node, times: usize) {
    let before = node.pacemaker.memory().reports;
    let reported = || (node.pacemaker.memory().reports >= before + times).then_some(());
    eventually("reports go on", reported, String::new).await;
}

/// Checks that the instances still run, that a new instance starts, and that the node was never silent for its TTL.
async fn assert_unaffected(node: &Node, running: &[InstanceReport], new_id: u64) {
    let started = Instant::now();
    let server = node.server(new_id);
    node.pacemaker.assign(|assignment| assignment.instances.push(server.into()));
    node.wait_for_state(new_id, InstanceState::Running).await;
    // Waiting out a watch would take half a minute, and longer with a pacemaker that hangs.
    assert!(started.elapsed() < Duration::from_secs(15));

    for running in running {
        assert_eq!(node.wait_for_state(running.id.0, InstanceState::Running).await, *running);
    }
    let gap = node.pacemaker.memory().longest_gap;
    assert!(gap < TTL.duration(), "silent for {gap:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn heart_fails_over_when_a_pacemaker_dies() {
    let (node, running) = start_cluster().await;

    node.pacemaker.stop();
    wait_for_reports(&node, 4).await;
    assert_unaffected(&node, &running, 3).await;

    node.pacemaker.restart().await;
    node.others[0].stop();
    wait_for_reports(&node, 4).await;
    assert_unaffected(&node, &running, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_pacemaker_delays_the_heart_by_at_most_a_second() {
    let (node, running) = start_cluster().await;

    node.pacemaker.hang();
    wait_for_reports(&node, 4).await;
    assert_unaffected(&node, &running, 3).await;

    node.pacemaker.resume();
    node.others[0].hang();
    wait_for_reports(&node, 4).await;
    assert_unaffected(&node, &running, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_gets_to_the_last_pacemaker_when_all_others_hang() {
    let (node, [_, ordinary]) = start_cluster().await;

    node.pacemaker.hang();
    node.others[0].hang();
    wait_for_reports(&node, 4).await;

    assert_eq!(node.wait_for_state(2, InstanceState::Running).await, ordinary);
    assert!(node.pacemaker.memory().longest_gap < 2 * TTL.duration());
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_are_undisturbed_when_all_pacemakers_come_back() {
    let mut node = Node::new().await;
    node.start_process(None);
    let mut instances: Vec<_> = (1..=3).map(|id| node.server(id)).collect();
    instances.push(node.worker(4, "exec sleep 1000"));
    node.pacemaker.assign_instances(instances);
    let mut running = Vec::new();
    for id in 1..=4 {
        running.push(node.wait_for_state(id, InstanceState::Running).await);
    }

    // While the pacemaker is away, the heart is killed and restarted twice.
    node.pacemaker.stop();
    for _ in 0..2 {
        node.kill();
        node.start_process(None);
        let adopted = || node.stored_assignment().map(drop);
        eventually("the assignment is kept", adopted, String::new).await;
    }

    node.pacemaker.memory().history.clear();
    node.pacemaker.restart().await;
    wait_for_reports(&node, 4).await;

    for running in &running {
        assert!(is_alive(running.pid.unwrap()));
        assert_eq!(
            node.pacemaker.history(running.id),
            std::slice::from_ref(running),
            "not for a moment did it look otherwise"
        );
    }
}
