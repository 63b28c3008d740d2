//! What a heart refuses, and what ends without it.

use std::fs;
use std::time::{Duration, Instant};

use common::assignment::{AssignedInstance, InstanceReport};
use common::instance::InstanceState;
use common::time::Span;
use heart::process::shim::{ExitRecord, ProcessRecord};
use rustix::process::{Pid, Signal};

use crate::node::{Node, eventually, is_alive};

/// A node whose heart is a process of its own and fences, with an exclusive instance 1 and an
/// ordinary one 2 that run.
async fn fenced_node(ttl: Span) -> (Node, InstanceReport, InstanceReport) {
    let mut node = Node::new().await;
    node.fence_exclusive = true;
    node.node_ttl = ttl;
    node.start_process(None);
    node.pacemaker.assign_instances(vec![exclusive(&node, 1), node.server(2)]);
    let first = node.wait_for_state(1, InstanceState::Running).await;
    let second = node.wait_for_state(2, InstanceState::Running).await;
    (node, first, second)
}

fn exclusive(node: &Node, id: u64) -> AssignedInstance {
    let mut server = node.server(id);
    server.exclusive = true;
    server
}

async fn wait_ended(running: &InstanceReport) {
    let pid = running.pid.unwrap();
    let ended = || (!is_alive(pid)).then_some(());
    eventually("its end", ended, || format!("{running:?}")).await;
}

/// Waits until the heart has fetched `times` more assignments. By then it has accepted or refused all but the last.
async fn wait_for_polls(node: &Node, times: usize) {
    let before = node.pacemaker.memory().assignments;
    let polled = || (node.pacemaker.memory().assignments >= before + times).then_some(());
    eventually("the heart asks again", polled, String::new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn older_term_is_still_refused_after_a_heart_restart() {
    let mut node = Node::new().await;
    node.start_process(None);
    let server = node.server(1);
    node.pacemaker.assign(|assignment| {
        assignment.term = 5;
        assignment.instances = vec![server.clone().into()];
    });
    let running = node.wait_for_state(1, InstanceState::Running).await;

    // The term of a new leader is remembered even if that leader changes nothing else.
    node.pacemaker.assign(|assignment| {
        assignment.term = 7;
        assignment.generation.0 -= 1;
    });
    node.kill();
    node.start_process(None);
    let received = || {
        let stored = node.stored_assignment()?;
        stored.contains("\"term\":7").then_some(())
    };
    eventually("the term is on disk", received, String::new).await;
    node.kill();

    node.pacemaker.assign(|assignment| {
        assignment.term = 6;
        assignment.instances = Vec::new();
    });
    node.start_process(None);
    wait_for_polls(&node, 3).await;
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, running);

    node.pacemaker.assign(|assignment| assignment.term = 7);
    node.wait_removed(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn another_clusters_assignment_is_refused_whatever_its_generation() {
    let node = Node::started().await;
    let server = node.server(1);
    node.pacemaker.assign(|assignment| {
        assignment.cluster = "ours".to_owned();
        assignment.instances = vec![server.clone().into()];
    });
    let running = node.wait_for_state(1, InstanceState::Running).await;
    let reported = || (node.pacemaker.memory().cluster == "ours").then_some(());
    eventually("the report says whose the node is", reported, String::new).await;

    node.pacemaker.assign(|assignment| {
        assignment.cluster = "theirs".to_owned();
        assignment.instances = Vec::new();
    });
    wait_for_polls(&node, 3).await;
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, running);

    node.pacemaker.assign(|assignment| assignment.cluster = "ours".to_owned());
    node.wait_removed(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_instance_ends_by_itself_when_its_heart_is_dead() {
    let (mut node, first, second) = fenced_node(Span::seconds(1)).await;

    node.kill();
    wait_ended(&first).await;

    let run = node.instance_directory(1).join("run");
    let record = || ExitRecord::read(&run).unwrap();
    let record = eventually("the record", record, String::new).await;
    assert!(record.cut_off && record.stop_requested, "{record:?}");
    assert!(is_alive(second.pid.unwrap()), "only the exclusive one ends");

    node.start_process(None);
    let again = || {
        let report = node.pacemaker.instance(first.id)?;
        (report.state == InstanceState::Running && report.pid != first.pid).then_some(report)
    };
    let again = eventually("it runs again", again, String::new).await;
    assert_eq!(again.restarts, 0, "it did not crash");
    assert_eq!(node.wait_for_state(2, InstanceState::Running).await, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_instance_ends_by_itself_when_its_heart_is_stopped() {
    let (node, first, second) = fenced_node(Span::seconds(1)).await;

    node.signal(Signal::STOP);
    wait_ended(&first).await;
    assert!(is_alive(second.pid.unwrap()));
    node.signal(Signal::CONT);

    let again = || {
        let report = node.pacemaker.instance(first.id)?;
        (report.state == InstanceState::Running && report.pid != first.pid).then_some(report)
    };
    let again = eventually("it runs again", again, String::new).await;
    assert_eq!(again.restarts, 0, "it did not crash");
    let history = node.pacemaker.history(first.id);
    assert!(history.iter().all(|report| report.state != InstanceState::Failed), "{history:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn fenced_instance_that_ignores_the_stop_signal_is_killed_early() {
    let mut node = Node::new().await;
    node.fence_exclusive = true;
    node.start_process(None);
    let mut stubborn = node.worker(1, "trap '' TERM; while :; do sleep 1; done");
    stubborn.exclusive = true;
    stubborn.stop.grace = Span::seconds(600);
    node.pacemaker.assign_instances(vec![stubborn]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    let started = Instant::now();
    node.kill();
    wait_ended(&running).await;

    assert!(started.elapsed() < Duration::from_secs(30));
}

#[tokio::test(flavor = "multi_thread")]
async fn exclusive_instance_is_killed_as_soon_as_its_paused_machine_resumes() {
    let mut node = Node::new().await;
    node.fence_exclusive = true;
    node.start_process(None);
    let mut stubborn = node.worker(1, "trap '' TERM; while :; do echo alive; sleep 0.05; done");
    stubborn.exclusive = true;
    stubborn.stop.grace = Span::seconds(600);
    node.pacemaker.assign_instances(vec![stubborn]);
    let running = node.wait_for_state(1, InstanceState::Running).await;
    let run = node.instance_directory(1).join("run");
    let shim = ProcessRecord::read(&run).unwrap().unwrap().shim.pid;

    // Pause the heart, the shim and the application until the lease and the grace period are long over.
    for pid in [shim, running.pid.unwrap()] {
        signal(pid, Signal::STOP);
    }
    node.signal(Signal::STOP);
    let mut ticker = tokio::time::interval(Duration::from_millis(3000));
    ticker.tick().await;
    ticker.tick().await;

    let log = node.instance_directory(1).join("log");
    let before = heart::process::shim::log::length(&log).unwrap();
    // The shim comes last, because it kills the application at once.
    for pid in [running.pid.unwrap(), shim] {
        signal(pid, Signal::CONT);
    }
    wait_ended(&running).await;

    // If the application were given its second of grace, it would write twenty lines.
    let written = heart::process::shim::log::length(&log).unwrap() - before;
    assert!(written <= 8 * 6, "{written} bytes");
}

fn signal(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
    rustix::process::kill_process(pid, signal).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leaderless_pacemaker_does_not_keep_exclusive_instances_running() {
    let (node, first, second) = fenced_node(Span::seconds(1)).await;

    // The pacemaker keeps answering the heart's watch requests.
    node.pacemaker.memory().is_leaderless = true;
    wait_ended(&first).await;

    let before = node.pacemaker.memory().assignments;
    let worker = node.worker(3, "exec sleep 1000");
    node.pacemaker.assign(|assignment| assignment.instances.push(worker.into()));
    let assigned = || (node.pacemaker.memory().assignments > before).then_some(());
    eventually("an assignment is given", assigned, String::new).await;
    let process_record = node.instance_directory(3).join("run/process.json");
    let runs = || process_record.exists().then_some(());
    eventually("what is not exclusive runs", runs, String::new).await;

    let run = node.instance_directory(1).join("run");
    assert!(ExitRecord::read(&run).unwrap().is_some(), "it stays ended");

    node.pacemaker.memory().is_leaderless = false;
    let again = || {
        let report = node.pacemaker.instance(first.id)?;
        (report.state == InstanceState::Running && report.pid != first.pid).then_some(report)
    };
    eventually("it runs again", again, String::new).await;
    assert_eq!(node.wait_for_state(2, InstanceState::Running).await, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn ttl_is_set_by_the_cluster() {
    // By its own configuration, this heart would let exclusive instances run for ten minutes.
    let (mut node, first, second) = fenced_node(Span::seconds(600)).await;
    let generation = node.pacemaker.assign(|assignment| assignment.node_ttl = Span::seconds(1));
    let obeyed = || (node.pacemaker.memory().report.assignment == generation).then_some(());
    eventually("it is obeyed", obeyed, String::new).await;

    node.kill();
    // An existing lease keeps its length. Without it, the next heart's lease is no longer than the cluster's TTL.
    fs::remove_file(node.data().join("lease")).unwrap();
    node.start_process(None);
    node.pacemaker.memory().reports = 0;
    let reported = || (node.pacemaker.memory().reports > 2).then_some(());
    eventually("reports", reported, String::new).await;
    assert_eq!(node.wait_for_state(2, InstanceState::Running).await, second);

    node.pacemaker.stop();
    wait_ended(&first).await;

    assert!(is_alive(second.pid.unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_shorter_than_the_ttl_harms_nothing() {
    let (node, first, second) = fenced_node(Span::seconds(20)).await;
    let reports = || node.pacemaker.memory().reports;

    for _ in 0..3 {
        let before = reports();
        node.signal(Signal::STOP);
        let mut ticker = tokio::time::interval(Duration::from_millis(700));
        ticker.tick().await;
        ticker.tick().await;
        node.signal(Signal::CONT);
        let reported = || (reports() > before + 1).then_some(());
        eventually("reports", reported, String::new).await;
    }

    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, first);
    assert_eq!(node.wait_for_state(2, InstanceState::Running).await, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_instance_of_the_only_node_outlives_its_heart() {
    let mut node = Node::new().await;
    node.start_process(None);
    node.pacemaker.assign_instances(vec![exclusive(&node, 1)]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    node.kill();
    let mut ticker = tokio::time::interval(Duration::from_millis(2500));
    ticker.tick().await;
    ticker.tick().await;

    assert!(is_alive(running.pid.unwrap()));
    assert!(!node.data().join("lease").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_adds_negligible_memory_to_a_shim() {
    let (node, first, second) = fenced_node(Span::seconds(1)).await;
    // Wait for the length of several leases, so that the shim has woken up and checked its lease.
    let before = node.pacemaker.memory().reports;
    let reported = || (node.pacemaker.memory().reports > before + 10).then_some(());
    eventually("reports", reported, String::new).await;

    let shim_memory = |running: &InstanceReport| {
        let run = node.instance_directory(running.id.0).join("run");
        let shim = ProcessRecord::read(&run).unwrap().unwrap().shim.pid;
        private_kibibytes(shim)
    };
    let with_fence = shim_memory(&first);
    let without_fence = shim_memory(&second);

    assert!(with_fence <= without_fence + 64, "{with_fence} KiB with a lease, {without_fence} KiB without");
}

/// The memory that only this process has written. Clean pages are code, and depend on the layout of the program.
fn private_kibibytes(pid: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).unwrap();
    text.lines()
        .filter(|line| line.starts_with("Private_Dirty"))
        .filter_map(|line| line.split_ascii_whitespace().nth(1)?.parse::<u64>().ok())
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_node_stops_its_instances_permanently() {
    let mut node = Node::new().await;
    node.start_process(None);
    node.pacemaker.assign_instances(vec![node.server(1), node.server(2)]);
    let first = node.wait_for_state(1, InstanceState::Running).await;
    let second = node.wait_for_state(2, InstanceState::Running).await;

    node.pacemaker.remove_node(true);

    wait_ended(&first).await;
    wait_ended(&second).await;
    for id in [1, 2] {
        let directory = node.instance_directory(id);
        let is_gone = || (!directory.exists()).then_some(());
        eventually("nothing of it is left", is_gone, String::new).await;
    }

    let stored = node.stored_assignment().unwrap();
    assert!(stored.contains("\"instances\":[]"), "{stored}");

    // The next heart does not start the instances either.
    node.kill();
    let before = node.pacemaker.memory().removals_sent;
    node.start_process(None);
    let is_up = || (node.pacemaker.memory().removals_sent > before).then_some(());
    eventually("the next heart asks", is_up, String::new).await;
    node.wait_removed(1).await;
    node.wait_removed(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn brief_report_that_the_node_was_removed_does_not_stop_instances() {
    let mut node = Node::new().await;
    node.start_process(None);
    node.pacemaker.assign_instances(vec![node.server(1)]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    node.pacemaker.remove_node(true);
    let removal_sent = || (node.pacemaker.memory().removals_sent >= 2).then_some(());
    eventually("it is said", removal_sent, String::new).await;
    node.pacemaker.remove_node(false);
    wait_for_polls(&node, 1).await;

    // Wait longer than the heart takes to believe a removal that is reported repeatedly.
    let since = Instant::now();
    let is_done = || (since.elapsed() > Duration::from_secs(4)).then_some(());
    eventually("some time has passed", is_done, String::new).await;
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, running);
}
