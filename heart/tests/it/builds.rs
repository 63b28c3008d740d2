//! Builds: prepare commands turn a source into a package.

mod reuse;

use std::collections::BTreeMap;
use std::fs;

use common::assignment::{AssignedBuild, BuildState, PackageReference};
use common::id::JobId;
use common::instance::{Failure, FailureCode, InstanceState};
use common::time::Span;
use testing::{SmallDisk, need, require};

use crate::node::{Node, eventually, instance, is_alive, script, subject};

#[tokio::test(flavor = "multi_thread")]
async fn a_build_turns_a_source_into_a_package_that_runs() {
    let node = Node::started().await;
    let build = build(&node, &["echo out", "echo err >&2", "echo foo > prepare.txt", "echo $PM_METADATA"]);

    node.pacemaker.assign_builds(vec![build]);
    let package = wait_built(&node, 3).await;

    let log = String::from_utf8(node.pacemaker.memory().logs[&JobId(3)].clone()).unwrap();
    assert!(log.starts_with("out\nerr\n{\"application\""), "{log}");
    assert!(!node.data().join("builds/3").exists());

    let mut worker = instance(1, package, "sh -c \"cat prepare.txt; exec sleep 1000\"");
    worker.standalone = true;
    worker.standalone_wait = Span(50);
    node.pacemaker.assign_instances(vec![worker]);
    node.wait_for_state(1, InstanceState::Running).await;
    let code = node.instance_directory(1).join("code");
    assert_eq!(fs::read_to_string(code.join("prepare.txt")).unwrap(), "foo\n");
    assert_eq!(fs::read_to_string(code.join("source.txt")).unwrap(), "source");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_whose_directory_cannot_be_removed_succeeds() {
    require(&[need::ROOT]);
    let node = Node::started().await;
    let build = build(&node, &["mkdir .git; until [ -e mounted ]; do sleep 0.05; done"]);
    let code = node.data().join("builds/3/code");

    node.pacemaker.assign_builds(vec![build]);
    eventually("the build runs", || code.join(".git").exists().then_some(()), String::new).await;
    // A mount point cannot be removed.
    let disk = SmallDisk::mount(&code.join(".git"), 64 << 10);
    fs::write(code.join("mounted"), "").unwrap();

    wait_built(&node, 3).await;

    // The heart has moved the build's directory aside. Move it back, so that the disk can be unmounted.
    let leftover = fs::read_dir(node.data().join("builds"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .find(|path| path.join("code/.git").exists())
        .unwrap();
    fs::rename(leftover, node.data().join("builds/3")).unwrap();
    drop(disk);
}

#[tokio::test(flavor = "multi_thread")]
async fn equal_builds_give_equal_packages() {
    let node = Node::started().await;
    // A build's package keeps the times of its files, and the two builds may not run in the same second.
    let first = build(&node, &["echo foo > prepare.txt", "touch -d @1 prepare.txt source.txt"]);
    let mut second = first.clone();
    second.job = JobId(4);
    node.pacemaker.assign_builds(vec![first, second]);

    assert_eq!(wait_built(&node, 3).await, wait_built(&node, 4).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_prepare_command_reports_the_reason_and_cleans_up() {
    let node = Node::started().await;
    let build = build(&node, &["echo compiling", "exit 3", "echo never"]);

    node.pacemaker.assign_builds(vec![build]);
    let failure = wait_failed(&node, 3).await;

    assert_eq!(failure.code, FailureCode::PrepareFailed);
    assert_eq!(failure.message, "the script exited with code 3");
    assert_eq!(failure.output_tail, "compiling\n");
    assert!(!node.data().join("builds/3").exists());

    node.pacemaker.assign_builds(Vec::new());
    let forgotten = || node.pacemaker.build(JobId(3)).is_none().then_some(());
    eventually("the build is forgotten", forgotten, String::new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_that_takes_too_long_is_killed() {
    let node = Node::started().await;
    let mut build = build(&node, &["echo $$", "sleep 1000"]);
    build.timeout = Span(300);

    node.pacemaker.assign_builds(vec![build]);
    let failure = wait_failed(&node, 3).await;

    assert_eq!(failure.code, FailureCode::PrepareFailed);
    assert!(failure.message.contains("longer than 300ms"), "{failure:?}");
    assert!(!is_alive(failure.output_tail.trim().parse().unwrap()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_build_that_is_no_longer_wanted_is_killed() {
    let node = Node::started().await;
    let marker = node.directory.path().join("pid");
    let command = format!("echo $$ > {}", marker.display());
    node.pacemaker.assign_builds(vec![build(&node, &[&command, "sleep 1000"])]);
    let pid = || fs::read_to_string(&marker).ok()?.trim().parse().ok();
    let pid: u32 = eventually("the build runs", pid, String::new).await;

    node.pacemaker.assign_builds(Vec::new());
    let forgotten = || node.pacemaker.build(JobId(3)).is_none().then_some(());
    eventually("the build is forgotten", forgotten, String::new).await;

    assert!(!is_alive(pid));
    assert!(!node.data().join("builds/3").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn large_output_arrives_complete_and_in_order() {
    let node = Node::started().await;
    let build = build(&node, &["seq 1 200000"]);
    node.pacemaker.assign_builds(vec![build]);

    wait_built(&node, 3).await;

    let expected: String = (1..=200_000).map(|number| format!("{number}\n")).collect();
    let log = node.pacemaker.memory().logs[&JobId(3)].clone();
    assert!(log == expected.as_bytes(), "{} of {}", log.len(), expected.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn build_continues_after_the_heart_is_killed() {
    let mut node = Node::new().await;
    node.start_process(None);
    let marker = node.directory.path().join("pid");
    let gate = node.directory.path().join("gate");
    let commands = [
        format!("echo $$ >> {}", marker.display()),
        format!("while [ ! -e {} ]; do sleep 0.01; done", gate.display()),
        "echo foo > prepare.txt".to_owned(),
    ];
    let commands: Vec<&str> = commands.iter().map(String::as_str).collect();
    node.pacemaker.assign_builds(vec![build(&node, &commands)]);

    let started = |count| {
        let text = fs::read_to_string(&marker).ok()?;
        let pids: Vec<u32> = text.lines().filter_map(|line| line.parse().ok()).collect();
        (pids.len() == count).then(|| pids[count - 1])
    };
    let first = eventually("the build runs", || started(1), String::new).await;

    node.kill();
    node.start_process(None);
    eventually("it runs again", || started(2), String::new).await;
    assert!(!is_alive(first));
    fs::write(gate, "").unwrap();

    wait_built(&node, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn build_fails_if_its_source_is_missing() {
    let node = Node::started().await;
    let mut build = build(&node, &["true"]);
    build.source = PackageReference { digest: common::digest::Digest::of(b"absent"), size: 6 };
    node.pacemaker.assign_builds(vec![build]);

    assert_eq!(wait_failed(&node, 3).await.code, FailureCode::FetchFailed);
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_are_cached_for_the_next_build() {
    let node = Node::started().await;
    let cache_path = "\"$XDG_CACHE_HOME/wheel\"";
    let commands = [&*format!("cat {cache_path} 2> /dev/null || echo none"), &*format!("echo kept > {cache_path}")];
    for (job, expected) in [(1, "none\n"), (2, "kept\n")] {
        let mut build = build(&node, &commands);
        build.job = JobId(job);
        node.pacemaker.assign_builds(vec![build]);
        wait_built(&node, job).await;

        let log = node.pacemaker.memory().logs[&JobId(job)].clone();
        assert_eq!(String::from_utf8(log).unwrap(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_directory_is_rebuilt_only_when_its_inputs_change() {
    let node = Node::started().await;
    let make = "cached made source.txt -- bash -c 'echo installing; mkdir -p made; date +%N > made/when'";
    let mut runs = Vec::new();
    for (job, before) in [(1, "true"), (2, "true"), (3, "echo other > source.txt")] {
        let mut build = build(&node, &[before, make, "cat made/when"]);
        build.job = JobId(job);
        node.pacemaker.assign_builds(vec![build]);
        wait_built(&node, job).await;

        let log = node.pacemaker.memory().logs[&JobId(job)].clone();
        let log = String::from_utf8(log).unwrap();
        let built_at = log.lines().last().unwrap().to_owned();
        runs.push((log.contains("installing"), built_at));
    }

    let [(first_installs, first_time), (second_installs, second_time), (third_installs, third_time)] = &runs[..] else {
        panic!("{runs:?}")
    };
    assert_eq!([*first_installs, *second_installs, *third_installs], [true, false, true]);
    assert!(first_time == second_time && first_time != third_time, "{runs:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_build_logs_which_jobs_it_is_waiting_for() {
    let node = Node::started().await;
    let builds = [(1, "sleep 600"), (14, "sleep 600"), (17, "echo its turn")]
        .map(|(job, command)| AssignedBuild { job: JobId(job), ..build(&node, &["echo begun", command]) });
    let log =
        |job| String::from_utf8(node.pacemaker.memory().logs.get(&JobId(job)).cloned().unwrap_or_default()).unwrap();
    node.pacemaker.assign_builds(builds[..2].to_vec());
    eventually("two builds run", || (log(1) + &log(14) == "begun\nbegun\n").then_some(()), || log(1)).await;

    let earlier = b"services\n".to_vec();
    node.pacemaker.memory().logs.insert(JobId(17), earlier);
    node.pacemaker.assign_builds(builds.to_vec());
    eventually("the third waits", || log(17).contains("waiting").then_some(()), || log(17)).await;
    node.pacemaker.assign_builds(builds[2..].to_vec());

    wait_built(&node, 17).await;
    assert_eq!(log(17), "services\nwaiting for 2 other builds on its node: jobs 1 and 14\nbegun\nits turn\n");
}

pub(crate) fn build(node: &Node, commands: &[&str]) -> AssignedBuild {
    AssignedBuild {
        network: None,
        filters_calls: false,
        images: Vec::new(),
        apt: Vec::new(),
        job: JobId(3),
        subject: subject(),
        source: node.package(&[("source.txt", "source")]),
        runtime: None,
        scripts: vec![script(commands)],
        env: BTreeMap::new(),
        secrets: std::collections::BTreeSet::new(),
        services: BTreeMap::new(),
        home: None,
        is_release_command: false,
        run: None,
        directories: Vec::new(),
        shared_directories: Vec::new(),
        keep: None,
        timeout: Span::seconds(60),
        is_clean: false,
        preview: None,
        tools: common::toolchain::OpenTools::default(),
    }
}

pub(crate) async fn wait_ended(node: &Node, job: u64) -> BuildState {
    let ended = || {
        let state = node.pacemaker.build(JobId(job))?;
        (state != BuildState::Running).then_some(state)
    };
    eventually("the build ends", ended, || format!("{:?}", node.pacemaker.memory().logs)).await
}

async fn wait_built(node: &Node, job: u64) -> PackageReference {
    match wait_ended(node, job).await {
        BuildState::Succeeded { package } => package,
        other => panic!("{other:?}"),
    }
}

async fn wait_failed(node: &Node, job: u64) -> Failure {
    match wait_ended(node, job).await {
        BuildState::Failed { failure } => failure,
        other => panic!("{other:?}"),
    }
}
