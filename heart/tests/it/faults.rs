//! What goes wrong on a real machine, case by case.

use std::fs;
use std::net::TcpListener;
use std::time::{Duration, Instant};

use common::assignment::PackageReference;
use common::digest::Digest;
use common::id::InstanceId;
use common::instance::{FailureCode, InstanceGoal, InstanceState};
use common::time::Span;
use testing::{SmallDisk, need, require};

use crate::node::{Node, eventually, http_get, is_alive, pack};

#[tokio::test(flavor = "multi_thread")]
async fn crash_loops_do_not_disturb_their_neighbours() {
    let node = Node::started().await;
    let good: Vec<u64> = (1..=10).collect();
    let bad: Vec<u64> = (11..=20).collect();
    let servers = good.iter().map(|id| node.server(*id));
    let loops = bad.iter().map(|id| node.worker(*id, "exit 1"));
    node.pacemaker.assign_instances(servers.chain(loops).collect());
    let mut before = Vec::new();
    for id in &good {
        before.push(node.wait_for_state(*id, InstanceState::Running).await);
    }

    for id in &bad {
        let restarted_three_times = || {
            let report = node.pacemaker.instance(InstanceId(*id))?;
            (report.restarts >= 3).then_some(())
        };
        eventually("a third restart", restarted_three_times, || {
            format!("{:?}", node.pacemaker.history(InstanceId(*id)))
        })
        .await;
    }

    for running in before {
        assert_eq!(node.wait_for_state(running.id.0, InstanceState::Running).await, running);
        assert_eq!(http_get(running.port.unwrap()), Some(running.pid.unwrap().to_string()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_listener_forces_a_new_port_and_is_not_mistaken_for_the_instance() {
    let node = Node::started().await;
    let mut server = node.server(1);
    // The instance is given its port, but another process binds the port before the instance's process does.
    let gate = node.directory.path().join("gate");
    let marker = node.directory.path().join("mark");
    server.startup = vec![crate::node::script(&[
        &format!("echo $PM_PORT > {}", marker.display()),
        &format!("while [ ! -e {} ]; do sleep 0.01; done", gate.display()),
    ])];
    node.pacemaker.assign_instances(vec![server]);

    let port = || fs::read_to_string(&marker).ok()?.trim().parse().ok();
    let port: u16 = eventually("a port", port, String::new).await;
    let squatter = TcpListener::bind(("127.0.0.1", port)).unwrap();
    fs::write(gate, "").unwrap();

    let running = node.wait_for_state(1, InstanceState::Running).await;

    assert_ne!(running.port, Some(port));
    assert_eq!(http_get(running.port.unwrap()), Some(running.pid.unwrap().to_string()));
    let history = node.pacemaker.history(InstanceId(1));
    assert!(history.iter().all(|report| report.failure.is_none()), "{history:?}");
    drop(squatter);
}

#[tokio::test(flavor = "multi_thread")]
async fn port_that_another_process_listens_on_is_skipped() {
    let mut node = Node::new().await;
    let squatter = TcpListener::bind(("0.0.0.0", *node.ports.start())).unwrap();
    node.start().await;
    node.pacemaker.assign_instances(vec![node.server(1)]);

    let running = node.wait_for_state(1, InstanceState::Running).await;

    assert_eq!(running.port, Some(node.ports.start() + 1));
    drop(squatter);
}

#[tokio::test(flavor = "multi_thread")]
async fn exhausted_port_range_fails_instances_until_a_port_is_free() {
    let mut node = Node::new().await;
    let first = *node.ports.start();
    node.ports = first..=first + 1;
    node.start().await;
    let servers: Vec<_> = (1..=3).map(|id| node.server(id)).collect();
    node.pacemaker.assign_instances(servers[..2].to_vec());
    node.wait_for_state(1, InstanceState::Running).await;
    node.wait_for_state(2, InstanceState::Running).await;

    node.pacemaker.assign_instances(servers.clone());
    let failed = node.wait_failed(3, FailureCode::NoPort).await;
    assert!(failed.failure.unwrap().message.contains(&first.to_string()));

    node.pacemaker.assign_instances(servers[1..].to_vec());
    node.wait_for_state(3, InstanceState::Running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn port_is_not_reused_while_its_old_process_is_alive() {
    let mut node = Node::new().await;
    let first = *node.ports.start();
    node.ports = first..=first;
    node.start().await;
    // Its process ignores the stop signal and holds the port until it is killed.
    let mut stubborn = node.server(1);
    let common::application::Program::Command { launch_command } = &mut stubborn.runtime.program else {
        panic!("a command");
    };
    *launch_command = format!("sh -c \"trap '' TERM; {launch_command} & wait\"");
    stubborn.stop.grace = Span(500);
    node.pacemaker.assign_instances(vec![stubborn]);
    let old = node.wait_for_state(1, InstanceState::Running).await;

    let started = Instant::now();
    node.pacemaker.assign_instances(vec![node.server(2)]);
    let new = node.wait_for_state(2, InstanceState::Running).await;

    assert_eq!(new.port, old.port);
    assert!(started.elapsed() >= Duration::from_millis(500));
    assert!(!is_alive(old.pid.unwrap()));
    assert_eq!(http_get(first), Some(new.pid.unwrap().to_string()));
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_package_is_never_installed_and_the_old_release_keeps_running() {
    let node = Node::started().await;
    node.pacemaker.assign_instances(vec![node.server(1)]);
    let old = node.wait_for_state(1, InstanceState::Running).await;

    let good = pack(&[("code.txt", "code"), ("more.txt", &"x".repeat(10_000))]);
    let reference = PackageReference { digest: Digest::of(&good), size: good.len() as u64 };

    let mut id = 2;
    for step in 0..10 {
        let offset = step * good.len() / 10;
        let mut flipped = good.clone();
        flipped[offset] ^= 0x40;
        let truncated = good[..offset].to_vec();
        let lengthened = [&good[..], b"more"].concat();
        for damaged in [flipped, truncated, lengthened] {
            let mut server = node.server(id);
            server.package = reference.clone();
            node.pacemaker.memory().packages.insert(reference.digest.clone(), damaged.into());
            node.pacemaker.assign_instances(vec![node.server(1), server]);

            let failed = node.wait_failed(id, FailureCode::PackageDamaged).await;
            let message = failed.failure.unwrap().message;
            assert!(message.contains(reference.digest.as_str()), "{message}");
            assert!(!node.instance_directory(id).join("code").exists());
            id += 1;
        }
    }

    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, old);
    node.pacemaker.memory().packages.insert(reference.digest.clone(), good.into());
    let mut server = node.server(id);
    server.package = reference;
    node.pacemaker.assign_instances(vec![node.server(1), server]);
    node.wait_for_state(id, InstanceState::Running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_download_resumes() {
    let node = Node::started().await;
    let mut server = node.server(1);
    server.package = node.package(&[("big.txt", &random_text(300_000))]);
    let half = usize::try_from(server.package.size / 2).unwrap();
    node.pacemaker.memory().break_downloads_after = Some(half);
    let digest = server.package.digest.clone();
    node.pacemaker.assign_instances(vec![server]);

    node.wait_for_state(1, InstanceState::Running).await;

    assert_eq!(node.pacemaker.memory().downloads[&digest], 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_that_escapes_its_directory_is_refused() {
    let node = Node::started().await;
    let mut builder = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.as_gnu_mut().unwrap().name[..11].copy_from_slice(b"../evil.txt");
    header.set_size(4);
    header.set_mode(0o644);
    header.set_cksum();
    builder.append(&header, &b"evil"[..]).unwrap();

    let mut server = node.server(1);
    server.package = node.pacemaker.store(builder.into_inner().unwrap());
    node.pacemaker.assign_instances(vec![server]);

    node.wait_failed(1, FailureCode::PackageRefused).await;

    let packages = fs::read_dir(node.data().join("packages")).unwrap();
    assert_eq!(packages.count(), 1, "only the directory of partial ones");
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_is_reported_and_partial_files_are_removed() {
    require(&[need::ROOT]);
    let node = Node::started().await;
    node.pacemaker.assign_instances(vec![node.server(1)]);
    let old = node.wait_for_state(1, InstanceState::Running).await;

    // The directory in which the package is unpacked has room for only half of it.
    let partial = node.data().join("packages/partial");
    let _small = SmallDisk::mount(&partial, 256 << 10);
    let mut server = node.server(2);
    server.package = node.package(&[("zeros.txt", &"0".repeat(500_000))]);
    node.pacemaker.assign_instances(vec![node.server(1), server]);

    let failed = node.wait_failed(2, FailureCode::Disk).await;

    let message = failed.failure.unwrap().message;
    assert!(message.contains("too full"), "{message}");
    assert_eq!(fs::read_dir(&partial).unwrap().count(), 0);
    assert_eq!(node.wait_for_state(1, InstanceState::Running).await, old);

    node.pacemaker.assign_instances(vec![node.server(1)]);
    node.wait_removed(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unused_packages_are_eventually_removed() {
    require(&[need::ROOT]);
    // The heart keeps no unused package on a nearly full disk, so the test cannot use the disk of this machine.
    let disk = SmallDisk::new(1 << 30);
    let node = Node::started_on(&disk).await;

    for id in 1..=20 {
        let mut worker = node.worker(id, "exec sleep 1000");
        worker.goal = InstanceGoal::Registered;
        worker.package = node.package(&[("code.txt", &format!("version {id}"))]);
        node.pacemaker.assign_instances(vec![worker]);
        node.wait_for_state(id, InstanceState::Registered).await;
    }

    let count = || fs::read_dir(node.data().join("packages")).unwrap().count();
    eventually(
        "the oldest are gone",
        // The needed package, 16 others, and the directory for partial downloads.
        || (count() == 18).then_some(()),
        || format!("{} entries are left", count()),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cycles_of_start_and_stop_leak_nothing() {
    const CYCLES: u64 = 1000;
    const BATCH_SIZE: u64 = 25;
    let node = Node::started().await;
    let keeper = node.worker(1, "exec sleep 1000");
    node.pacemaker.assign_instances(vec![keeper.clone()]);
    node.wait_for_state(1, InstanceState::Running).await;

    let batch = async |from: u64| {
        let mut instances = vec![keeper.clone()];
        for id in from..from + BATCH_SIZE {
            let mut worker = node.worker(id, "exec sleep 1000");
            worker.standalone_wait = Span(1);
            // Half of them have a port.
            if id % 2 == 0 {
                worker = node.server(id);
            }
            instances.push(worker);
        }

        node.pacemaker.assign_instances(instances);
        for id in from..from + BATCH_SIZE {
            node.wait_for_state(id, InstanceState::Running).await;
        }

        node.pacemaker.assign_instances(vec![keeper.clone()]);
        for id in from..from + BATCH_SIZE {
            node.wait_removed(id).await;
        }
    };

    batch(10).await;
    let before = Resources::now();

    for round in 0..CYCLES / BATCH_SIZE {
        batch(1000 + round * BATCH_SIZE).await;
    }

    eventually(
        "back to what it was",
        || Resources::now().is_within(&before).then_some(()),
        || format!("{before:?} became {:?}", Resources::now()),
    )
    .await;
    let remaining: Vec<_> =
        fs::read_dir(node.data().join("instances")).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(remaining, ["1"]);
    node.wait_for_state(1, InstanceState::Running).await;
}

/// The resources that this process (which is the heart) and its children hold.
#[derive(Debug)]
struct Resources {
    descriptors: usize,
    threads: usize,
    children: usize,
    zombies: usize,
}

impl Resources {
    fn now() -> Self {
        let count = |path: &str| fs::read_dir(path).unwrap().count();
        let children: Vec<String> = fs::read_dir("/proc/self/task")
            .unwrap()
            .flat_map(|thread| {
                // A thread that has ended in the meantime has no file, and no children.
                let text = fs::read_to_string(thread.unwrap().path().join("children")).unwrap_or_default();
                text.split_whitespace().map(ToOwned::to_owned).collect::<Vec<String>>()
            })
            .collect();
        let zombies = children.iter().filter(|pid| !is_alive(pid.parse().unwrap())).count();

        Self {
            descriptors: count("/proc/self/fd"),
            threads: count("/proc/self/task"),
            children: children.len(),
            zombies,
        }
    }

    /// The runtimes' connections and threads vary by a few, whereas a leak would add a thousand.
    fn is_within(&self, before: &Self) -> bool {
        self.descriptors <= before.descriptors + 8
            && self.threads <= before.threads + 16
            && self.children <= before.children
            && self.zombies == 0
    }
}

pub(crate) fn random_text(length: usize) -> String {
    // A linear congruential generator: nothing here needs better, and it does not compress.
    let mut state = 42_u64;
    (0..length)
        .map(|_| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            char::from(b' ' + u8::try_from((state >> 33) % 90).unwrap())
        })
        .collect()
}
