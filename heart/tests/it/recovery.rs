//! A heart that was killed comes back: it adopts the processes that still run, and cleans up after the others.

use std::fs;

use common::assignment::{AssignedInstance, HeartReport};
use common::id::{Generation, InstanceId};
use common::instance::{InstanceGoal, InstanceState};
use common::time::Span;
use heart::process::shim::{ExitRecord, ProcessRecord};
use heart::{CrashPoint, crash_point};
use rustix::process::{Pid, Signal};

use crate::node::{Node, eventually, http_get, is_alive, script};

#[tokio::test(flavor = "multi_thread")]
async fn killed_heart_adopts_its_processes_after_restarting() {
    let mut node = Node::new().await;
    node.start_process(None);
    let instances: Vec<AssignedInstance> =
        (1..=3).map(|id| node.server(id)).chain([node.worker(4, "exec sleep 1000")]).collect();
    node.pacemaker.assign_instances(instances);
    let mut before = Vec::new();
    for id in 1..=4 {
        before.push(node.wait_for_state(id, InstanceState::Running).await);
    }

    node.kill();
    for running in &before {
        assert!(is_alive(running.pid.unwrap()));
    }
    assert!(http_get(before[0].port.unwrap()).is_some());
    node.pacemaker.memory().history.clear();
    node.pacemaker.memory().report = HeartReport::default();
    node.start_process(None);

    let generation = Generation(2);
    let adopted = || (node.pacemaker.memory().report.incarnation != 0).then_some(());
    eventually("a report", adopted, String::new).await;
    for running in &before {
        let again = node.wait_for_state(running.id.0, InstanceState::Running).await;
        assert_eq!(again, *running);
        // No other state was reported in between, which would have been passed on to the routers.
        assert_eq!(node.pacemaker.history(running.id), [again]);
    }
    assert_eq!(node.pacemaker.memory().report.assignment, generation);

    node.pacemaker.assign_instances(Vec::new());
    for running in &before {
        node.wait_removed(running.id.0).await;
        assert!(!is_alive(running.pid.unwrap()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn more_instances_than_may_start_at_once_return_after_a_reboot() {
    let mut node = Node::new().await;
    node.start_process(None);
    let count = std::thread::available_parallelism().unwrap().get() as u64 * 2 + 3;
    node.pacemaker.assign_instances((1..=count).map(|id| node.server(id)).collect());
    let mut before = Vec::new();
    for id in 1..=count {
        before.push(node.wait_for_state(id, InstanceState::Running).await);
    }

    node.kill();
    for running in &before {
        let record = ProcessRecord::read(&node.instance_directory(running.id.0).join("run")).unwrap().unwrap();
        kill(record.shim.pid);
        eventually("its end", || (!is_alive(record.application.pid)).then_some(()), String::new).await;
    }
    node.pacemaker.memory().history.clear();
    node.pacemaker.memory().report = HeartReport::default();
    node.start_process(None);

    for running in &before {
        let again = node.wait_for_state(running.id.0, InstanceState::Running).await;
        assert_ne!(again.pid, running.pid);
        assert_eq!(again.restarts, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heart_without_a_pacemaker_follows_its_last_assignment() {
    let mut node = Node::new().await;
    node.start_process(None);
    node.pacemaker.assign_instances(vec![node.server(1), node.server(2)]);
    let first = node.wait_for_state(1, InstanceState::Running).await;
    let second = node.wait_for_state(2, InstanceState::Running).await;

    node.pacemaker.stop();
    node.kill();
    kill(first.pid.unwrap());
    eventually("its end", || (!is_alive(first.pid.unwrap())).then_some(()), String::new).await;
    node.start_process(None);

    let port = first.port.unwrap();
    let answer = eventually("it serves again", || http_get(port), String::new).await;
    assert_ne!(answer, first.pid.unwrap().to_string());
    assert!(is_alive(second.pid.unwrap()));

    // Without a pacemaker, the heart also restarts the instance in place when it crashes again.
    kill(answer.parse().unwrap());
    eventually("another process", || http_get(port).filter(|other| *other != answer), String::new).await;

    node.pacemaker.restart().await;
    let counted = || {
        let report = node.pacemaker.instance(InstanceId(1))?;
        (report.state == InstanceState::Running && report.restarts >= 1).then_some(())
    };
    eventually("the report", counted, String::new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn process_that_exited_while_the_heart_was_down_is_reported_and_restarted() {
    let mut node = Node::new().await;
    node.start_process(None);
    let worker = node.worker(1, "echo alive; while [ ! -e ../end ]; do sleep 0.01; done; exit 3");
    node.pacemaker.assign_instances(vec![worker]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    node.kill();
    fs::write(node.instance_directory(1).join("end"), "").unwrap();
    let run = node.instance_directory(1).join("run");
    let ended = || ExitRecord::read(&run).unwrap();
    eventually("its end", ended, String::new).await;
    fs::remove_file(node.instance_directory(1).join("end")).unwrap();
    node.start_process(None);

    let again = || {
        let report = node.pacemaker.instance(InstanceId(1))?;
        (report.state == InstanceState::Running && report.restarts == 1).then_some(report)
    };
    let again = eventually("a restart", again, String::new).await;
    assert_ne!(again.pid, running.pid);
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_process_with_the_same_pid_is_neither_adopted_nor_signalled() {
    let mut node = Node::new().await;
    node.start_process(None);
    node.pacemaker.assign_instances(vec![node.worker(1, "exec sleep 1000")]);
    let running = node.wait_for_state(1, InstanceState::Running).await;
    node.kill();
    let run = node.instance_directory(1).join("run");
    let record = ProcessRecord::read(&run).unwrap().unwrap();
    kill(record.shim.pid);
    eventually("its end", || (!is_alive(running.pid.unwrap())).then_some(()), String::new).await;

    // Pretend that an unrelated process now has the PIDs of both the shim and the application.
    let mut unrelated = std::process::Command::new("sleep").arg("1000").spawn().unwrap();
    let mut reused = record;
    reused.shim.pid = unrelated.id();
    reused.application.pid = unrelated.id();
    let text = serde_json::to_vec(&reused).unwrap();
    fs::write(run.join("process.json"), text).unwrap();
    node.start_process(None);

    let again = || {
        let report = node.pacemaker.instance(InstanceId(1))?;
        (report.state == InstanceState::Running && report.pid != running.pid).then_some(report)
    };
    let again = eventually("a process of its own", again, String::new).await;
    assert_eq!(again.restarts, 0, "it did not crash");
    assert_ne!(again.pid, Some(unrelated.id()));
    assert!(unrelated.try_wait().unwrap().is_none());

    node.pacemaker.assign_instances(Vec::new());
    node.wait_removed(1).await;
    assert!(unrelated.try_wait().unwrap().is_none());

    unrelated.kill().unwrap();
    unrelated.wait().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn heart_without_an_assignment_keeps_its_processes_until_it_gets_one() {
    let mut node = Node::started().await;
    let command = "exec sleep 1000";
    let workers = [node.worker(1, command), node.worker(2, command)];
    node.pacemaker.assign_instances(workers.to_vec());
    let first = node.wait_for_state(1, InstanceState::Running).await;
    let second = node.wait_for_state(2, InstanceState::Running).await;

    node.stop().await;
    node.pacemaker.stop();
    for name in ["assignment.json", "assignment.changes"] {
        fs::write(node.data().join(name), "broken").unwrap();
    }
    // According to the files on disk, the second instance has not passed its start check.
    fs::remove_file(node.instance_directory(2).join("run/passed")).unwrap();
    node.pacemaker.memory().report = HeartReport::default();

    node.start().await;
    for running in [&first, &second] {
        assert!(is_alive(running.pid.unwrap()));
    }
    node.pacemaker.restart().await;

    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, first);
    assert_eq!(node.wait_for_state(2, InstanceState::Running).await, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_assignment_write_is_retried_later() {
    let node = Node::started().await;
    let changes = node.data().join("assignment.changes");
    let is_flushed = || fs::metadata(&changes).is_ok_and(|file| file.len() == 0).then_some(());
    eventually("the first assignment is flushed", is_flushed, String::new).await;
    // Directories with these names prevent both writes.
    fs::remove_file(&changes).unwrap();
    let obstacles = [changes, node.data().join(format!("assignment.json.{}.partial", std::process::id()))];
    for obstacle in &obstacles {
        fs::create_dir(obstacle).unwrap();
    }
    node.pacemaker.assign_instances(vec![node.worker(1, "exec sleep 1000")]);
    node.wait_for_state(1, InstanceState::Running).await;

    // The file is encrypted, so the test goes by its length, which grows when it contains an instance.
    let path = node.data().join("assignment.json");
    let length = || fs::metadata(&path).map_or(0, |file| file.len());
    let before = length();
    for obstacle in &obstacles {
        fs::remove_dir(obstacle).unwrap();
    }

    let stored = || (length() > before).then_some(());
    eventually("it is on disk", stored, String::new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leftover_files_are_removed() {
    let mut node = Node::new().await;
    let data = node.data();
    for path in ["instances/77/code", "instances/odd", "builds/5/code", "packages/partial/x.tree"] {
        fs::create_dir_all(data.join(path)).unwrap();
    }

    node.start().await;

    for path in ["instances/77", "instances/odd", "builds/5", "packages/partial/x.tree"] {
        assert!(!data.join(path).exists(), "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_missing_from_the_journal_is_killed() {
    let mut node = Node::started().await;
    node.pacemaker.assign_instances(vec![node.worker(1, "exec sleep 1000")]);
    let running = node.wait_for_state(1, InstanceState::Running).await;
    node.stop().await;
    assert!(is_alive(running.pid.unwrap()));
    fs::remove_file(node.data().join("journal.redb")).unwrap();
    node.pacemaker.assign_instances(Vec::new());

    node.start().await;

    assert!(!is_alive(running.pid.unwrap()));
    node.wait_removed(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_assignment_is_ignored() {
    let node = Node::started().await;
    node.pacemaker.assign_instances(vec![node.server(1)]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    // A leader that was replaced long ago speaks up with a high generation.
    node.pacemaker.assign(|assignment| {
        assignment.term = 0;
        assignment.instances.clear();
    });

    let generation = node.pacemaker.assign(|assignment| {
        assignment.term = 1;
        assignment.instances = vec![node.server(1).into(), node.server(2).into()];
    });
    node.wait_for_state(2, InstanceState::Running).await;

    assert_eq!(node.pacemaker.memory().report.assignment, generation);
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, running);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_heart_on_the_same_directory_is_refused() {
    let node = Node::started().await;

    let second = heart::start(node.config(), tokio_util::sync::CancellationToken::new()).await;

    assert!(matches!(second, Err(heart::Error::InUse(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_instance_is_stopped_when_the_node_is_cut_off() {
    let mut node = Node::new().await;
    node.fence_exclusive = true;
    node.start().await;
    let mut exclusive = node.worker(1, "exec sleep 1000");
    exclusive.exclusive = true;
    exclusive.stop.grace = Span::seconds(30);
    node.pacemaker.assign_instances(vec![exclusive, node.worker(2, "exec sleep 1000")]);
    let exclusive = node.wait_for_state(1, InstanceState::Running).await;
    let other = node.wait_for_state(2, InstanceState::Running).await;

    node.pacemaker.stop();
    let pid = exclusive.pid.unwrap();
    eventually("its end", || (!is_alive(pid)).then_some(()), String::new).await;
    assert!(is_alive(other.pid.unwrap()));

    node.pacemaker.restart().await;
    let again = || {
        let report = node.pacemaker.instance(InstanceId(1))?;
        (report.state == InstanceState::Running && report.pid != exclusive.pid).then_some(report)
    };
    let again = eventually("it runs again", again, String::new).await;
    assert_eq!(again.restarts, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_never_stops_its_exclusive_instances() {
    let mut node = Node::new().await;
    node.fence_exclusive = false;
    node.start().await;
    let mut exclusive = node.worker(1, "exec sleep 1000");
    exclusive.exclusive = true;
    node.pacemaker.assign_instances(vec![exclusive]);
    let running = node.wait_for_state(1, InstanceState::Running).await;

    node.pacemaker.stop();
    // Three times the TTL of one second.
    let started = std::time::Instant::now();
    eventually("time", || (started.elapsed().as_secs() >= 3).then_some(()), String::new).await;

    assert!(is_alive(running.pid.unwrap()));
    node.pacemaker.restart().await;
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, running);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_that_was_being_stopped_stays_stopped() {
    let mut node = Node::new().await;
    node.start_process(None);
    let script = "trap '' TERM; while :; do sleep 0.01; done";
    let mut worker = node.worker(1, script);
    worker.stop.grace = Span(500);
    node.pacemaker.assign_instances(vec![worker.clone()]);
    node.wait_for_state(1, InstanceState::Running).await;

    worker.goal = InstanceGoal::Registered;
    node.pacemaker.assign_instances(vec![worker]);
    node.wait_for_state(1, InstanceState::Stopping).await;

    node.kill();
    node.start_process(None);

    let stopped = node.wait_for_state(1, InstanceState::Stopped).await;
    assert_eq!((stopped.failure, stopped.restarts), (None, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_heart_lets_a_worker_finish_without_a_second_signal() {
    let mut node = Node::new().await;
    node.start_process(None);
    let script = "trap 'echo signal >> ../events' TERM; echo up > ../events
        until [ -e ../finish ]; do sleep 0.01; done; echo finished >> ../events";
    let mut worker = node.worker(1, script);
    worker.stop.grace = Span::seconds(3600);
    let directory = node.instance_directory(1);
    let events = || fs::read_to_string(directory.join("events")).unwrap_or_default();
    node.pacemaker.assign_instances(vec![worker.clone()]);
    eventually("the trap is set", || (events() == "up\n").then_some(()), events).await;

    worker.goal = InstanceGoal::Registered;
    node.pacemaker.assign_instances(vec![worker]);
    let stopping = node.wait_for_state(1, InstanceState::Stopping).await;
    let with_deadline = || {
        let report = node.pacemaker.memory().report.clone();
        report.stop_deadlines.contains_key(&InstanceId(1)).then_some(report)
    };
    let before = eventually("the deadline is reported", with_deadline, String::new).await;
    eventually("the signal has arrived", || (events() == "up\nsignal\n").then_some(()), events).await;
    eventually("the stop is recorded", || directory.join("run/stop.json").exists().then_some(()), String::new).await;
    node.kill();
    node.start_process(None);

    let reported_deadline = || {
        let report = node.pacemaker.memory().report.clone();
        let deadline = report.stop_deadlines.get(&InstanceId(1)).copied()?;
        (report.incarnation != before.incarnation).then_some(deadline)
    };
    let deadline = eventually("the next heart reports the deadline", reported_deadline, String::new).await;
    assert!(deadline >= before.stop_deadlines[&InstanceId(1)]);
    assert_eq!(node.pacemaker.instance(InstanceId(1)).unwrap().pid, stopping.pid);

    fs::write(directory.join("finish"), "").unwrap();
    node.wait_for_state(1, InstanceState::Stopped).await;
    assert_eq!(events(), "up\nsignal\nfinished\n");
    assert!(node.pacemaker.memory().report.deadline_kills.is_empty());
}

/// The processes whose working directory is `directory`.
fn processes_in(directory: &std::path::Path) -> Vec<u32> {
    let mut pids: Vec<u32> = fs::read_dir("/proc")
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter(|pid| fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == directory))
        .collect();
    pids.sort_unstable();
    pids
}

pub(crate) fn kill(pid: u32) {
    let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
    rustix::process::kill_process(pid, Signal::KILL).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_data_directory_is_used_only_in_its_new_place() {
    let mut node = Node::started().await;
    let workers = [1, 2].map(|id| node.worker(id, "echo started; exec sleep 1000"));
    node.pacemaker.assign_instances(workers.to_vec());
    let stopped = node.wait_for_state(1, InstanceState::Running).await;
    let left_running = node.wait_for_state(2, InstanceState::Running).await;

    node.stop().await;
    let run = node.instance_directory(1).join("run");
    let shim = ProcessRecord::read(&run).unwrap().unwrap().shim;
    heart::process::shim::request_stop(&shim).unwrap();
    eventually("its end", || (!shim.is_alive()).then_some(()), String::new).await;

    let old = node.data();
    let _old_disk = std::mem::replace(&mut node.directory, tempfile::tempdir().unwrap());
    fs::rename(&old, node.data()).unwrap();
    node.start().await;

    for before in [stopped, left_running] {
        let again = || {
            let report = node.pacemaker.instance(before.id)?;
            (report.state == InstanceState::Running && report.pid != before.pid).then_some(report)
        };
        let again = eventually("it runs again", again, String::new).await;
        assert_eq!((again.restarts, again.failure), (0, None));
    }
    assert!(!old.exists());
}

mod full {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_heart_that_dies_at_any_step_ends_with_exactly_one_process() {
        for point in crash_point::ALL {
            let is_teardown = matches!(point, CrashPoint::AfterStop | CrashPoint::AfterRemove);
            let mut node = Node::new().await;
            let mut server = node.server(1);
            server.startup = vec![script(&["echo startup"])];
            if is_teardown {
                node.start_process(None);
                node.pacemaker.assign_instances(vec![server.clone()]);
                node.wait_for_state(1, InstanceState::Running).await;
                node.kill();
                node.pacemaker.assign_instances(Vec::new());
            } else {
                node.pacemaker.assign_instances(vec![server.clone()]);
            }

            node.start_process(Some(point));
            let name = format!("the crash at {point:?}");
            while !node.has_exited() {
                tokio::task::yield_now().await;
            }
            node.pacemaker.memory().report = HeartReport::default();
            node.start_process(None);

            if is_teardown {
                let removed = || {
                    let has_reported = node.pacemaker.memory().report.incarnation != 0;
                    let is_gone = !node.instance_directory(1).exists();
                    (has_reported && is_gone).then_some(())
                };
                eventually(&name, removed, String::new).await;
                node.wait_removed(1).await;
            } else {
                let running = node.wait_for_state(1, InstanceState::Running).await;
                assert_eq!(processes_in(&node.instance_directory(1).join("code")), [running.pid.unwrap()], "{name}");
                assert_eq!(http_get(running.port.unwrap()), Some(running.pid.unwrap().to_string()));
                assert!(!node.instance_directory(1).join("code.partial").exists());
            }

            let partial = fs::read_dir(node.data().join("packages/partial")).unwrap();
            assert_eq!(partial.count(), 0, "{name}");
            node.kill();
        }
    }
}
