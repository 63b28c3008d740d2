//! Tests that pin the sandbox of each kind of process.

use common::assignment::{AssignedBuild, AssignedInstance, AssignedRun};
use common::id::{InstanceId, InstanceTypeName, PluginName, ServiceName};
use common::peers::AssignedNetwork;
use common::shared_directory::SharedDirectory;
use tempfile::TempDir;

use super::*;
use crate::instances::sandbox_planner::SandboxPlanner;
use crate::machine::directories::WorkDirectory;
use crate::tests::samples;

const NODE_LIMITS: Limits = Limits { memory: Some(1), cpu_milli: Some(2), pids: Some(3), disk: Some(4) };
const MANIFEST_LIMITS: Limits = Limits { memory: Some(10), cpu_milli: None, pids: Some(30), disk: None };
const COMBINED_LIMITS: Limits = Limits { memory: Some(10), cpu_milli: Some(2), pids: Some(30), disk: Some(4) };
const BUILD_LIMITS: Limits = Limits { memory: None, cpu_milli: None, pids: Some(3), disk: None };

/// The parts of a sandbox that depend on the kind of its process.
#[derive(Debug, PartialEq)]
struct SandboxSummary {
    /// The writable mounts in their order, without the temporary directories.
    mounts: String,
    limits: Limits,
    priority: Priority,
    rank: MemoryRank,
}

fn shared_directory() -> SharedDirectory {
    SharedDirectory {
        service: ServiceName::parse("media").unwrap(),
        mount_point: "/absent".into(),
        folder: "/absent/media".into(),
    }
}

fn instance() -> AssignedInstance {
    AssignedInstance {
        home: Some("/app".to_owned()),
        directories: vec!["uploads".to_owned()],
        shared_directories: vec![shared_directory()],
        limits: MANIFEST_LIMITS,
        filters_calls: true,
        ..samples::instance(1)
    }
}

fn build() -> AssignedBuild {
    AssignedBuild { home: Some("/app".to_owned()), filters_calls: true, ..samples::build(1) }
}

fn job_with_services() -> AssignedBuild {
    AssignedBuild { directories: vec!["uploads".to_owned()], shared_directories: vec![shared_directory()], ..build() }
}

fn work_directory(root: &TempDir) -> WorkDirectory {
    WorkDirectory::at(root.path().join("work"))
}

fn sandbox_of(process: &AssignedProcess<'_>) -> Sandbox {
    let root = tempfile::tempdir().unwrap();
    let (executor, _events) =
        samples::executor_with_planner(root.path(), |config| SandboxPlanner::without_probe(config, NODE_LIMITS));
    executor.prepare_sandbox(process, &mut BTreeMap::new()).unwrap().sandbox.unwrap()
}

fn summarize(process: &AssignedProcess<'_>) -> SandboxSummary {
    let sandbox = sandbox_of(process);
    assert!(sandbox.filters_calls);
    assert_eq!(sandbox.users, None);

    let mounts: Vec<&str> = sandbox
        .mounts
        .iter()
        .filter(|mount| mount.is_writable && mount.outside != process.directory.temporary())
        .map(|mount| mount.inside.to_str().unwrap())
        .collect();
    SandboxSummary {
        mounts: mounts.join(" "),
        limits: sandbox.limits,
        priority: priority(process),
        rank: sandbox.rank.unwrap(),
    }
}

fn summarize_instance(kind: ProcessKind, assigned: &AssignedInstance) -> SandboxSummary {
    let root = tempfile::tempdir().unwrap();
    summarize(&AssignedProcess::of_instance(kind, assigned, 1, &work_directory(&root)))
}

fn summarize_job(assigned: &AssignedBuild) -> SandboxSummary {
    let root = tempfile::tempdir().unwrap();
    summarize(&AssignedProcess::of_build(assigned, &work_directory(&root)))
}

/// The sandbox of a one-off command. The tests say how the other kinds differ from it.
fn one_off() -> SandboxSummary {
    SandboxSummary {
        mounts: "/data/uploads /data/media".to_owned(),
        limits: COMBINED_LIMITS,
        priority: Priority::Background,
        rank: MemoryRank::Application,
    }
}

#[tokio::test]
async fn one_off_command_has_the_same_sandbox_when_it_is_detached() {
    let run = AssignedRun { limits: MANIFEST_LIMITS, ..samples::detached_run() };
    let detached = AssignedBuild { run: Some(run), ..job_with_services() };

    assert_eq!(summarize_instance(ProcessKind::OneOff, &instance()), one_off());
    assert_eq!(summarize_job(&detached), one_off());
}

#[tokio::test]
async fn instance_has_priority_over_commands() {
    let summary = summarize_instance(ProcessKind::Instance, &instance());

    assert_eq!(summary, SandboxSummary { priority: Priority::Serving, ..one_off() });
}

#[tokio::test]
async fn managed_server_is_killed_last_even_if_the_pacemaker_does_not_mark_it() {
    let marked = AssignedInstance { is_server: true, ..instance() };
    let mut unmarked = instance();
    unmarked.runtime.plugin = PluginName::parse("paasmaker.server.postgres").unwrap();

    for server in [marked, unmarked] {
        assert_eq!(summarize_instance(ProcessKind::Instance, &server).rank, MemoryRank::Server);
    }
}

#[tokio::test]
async fn server_of_a_rehearsal_gives_way_to_production() {
    let network = AssignedNetwork { is_air_gapped: true, ..AssignedNetwork::default() };
    let server = AssignedInstance { is_server: true, network: Some(network), ..instance() };

    let summary = summarize_instance(ProcessKind::Instance, &server);

    assert_eq!(summary, SandboxSummary { rank: MemoryRank::Rehearsal, ..one_off() });
}

#[tokio::test]
async fn build_has_the_cache_and_is_killed_first() {
    let summary = summarize_job(&build());

    let mounts = "/cache".to_owned();
    assert_eq!(summary, SandboxSummary { mounts, limits: BUILD_LIMITS, rank: MemoryRank::Build, ..one_off() });
}

#[tokio::test]
async fn release_command_has_the_limits_of_a_build_but_no_cache() {
    let summary = summarize_job(&AssignedBuild { is_release_command: true, ..job_with_services() });

    assert_eq!(summary, SandboxSummary { limits: BUILD_LIMITS, ..one_off() });
}

#[tokio::test]
async fn task_has_a_cache_only_if_it_belongs_to_an_application() {
    let mut without_application = instance();
    without_application.subject.application_id = ApplicationId(0);

    let mounts = "/data/uploads /cache /data/media".to_owned();
    assert_eq!(summarize_instance(ProcessKind::Task, &instance()), SandboxSummary { mounts, ..one_off() });
    assert_eq!(summarize_instance(ProcessKind::Task, &without_application), one_off());
}

#[tokio::test]
async fn service_client_sees_replaced_files_and_has_no_disk_limit() {
    let limits = Limits { disk: None, ..COMBINED_LIMITS };
    let cases = [
        (false, "/data/uploads /run/paasmaker/data /data/media /run/paasmaker/shared/media"),
        (true, "/data/uploads /run/paasmaker/data /cache /data/media /run/paasmaker/shared/media"),
    ];

    for (is_task, mounts) in cases {
        let summary = summarize_instance(ProcessKind::ServiceClient { is_task }, &instance());

        assert_eq!(summary, SandboxSummary { mounts: mounts.to_owned(), limits, ..one_off() });
    }
}

#[tokio::test]
async fn only_a_service_client_gets_the_users_of_volumes() {
    testing::require(&[testing::need::ROOT]);
    let root = tempfile::tempdir().unwrap();
    let assigned = AssignedInstance { directories: vec![VOLUMES.to_owned()], ..instance() };

    let users = |kind| sandbox_of(&AssignedProcess::of_instance(kind, &assigned, 1, &work_directory(&root))).users;

    assert!(users(ProcessKind::ServiceClient { is_task: true }).is_some());
    assert_eq!(users(ProcessKind::Task), None);
}

#[tokio::test]
async fn process_without_a_sandbox_gets_the_paths_of_the_node() {
    let root = tempfile::tempdir().unwrap();
    let (executor, _events) = samples::executor(root.path());
    let assigned = instance();
    let directory = work_directory(&root);
    let process = AssignedProcess::of_instance(ProcessKind::Task, &assigned, 1, &directory);
    let mut environment = BTreeMap::from([("PM_SERVICES".to_owned(), r#"["/data/uploads","/data/media"]"#.to_owned())]);

    let prepared = executor.prepare_sandbox(&process, &mut environment).unwrap();

    let uploads = executor.directories.data(assigned.subject.application_id).join("uploads");
    assert_eq!(prepared.sandbox, None);
    assert_eq!(environment["PM_SERVICES"], serde_json::json!([uploads, shared_directory().files()]).to_string());
    assert!(environment["XDG_CACHE_HOME"].starts_with(root.path().to_str().unwrap()));
}

#[tokio::test]
async fn sessions_of_a_php_site_outlast_its_instances_and_belong_to_one_type() {
    let root = tempfile::tempdir().unwrap();
    let (executor, _events) =
        samples::executor_with_planner(root.path(), |config| SandboxPlanner::without_probe(config, NODE_LIMITS));
    let sessions_of = |id: u64, name: &str| {
        let instance_type = InstanceTypeName::parse(name).unwrap();
        let mut assigned = AssignedInstance { id: InstanceId(id), instance_type, ..instance() };
        assigned.runtime.plugin = PluginName::parse(PHP).unwrap();
        assigned.runtime.program = Program::Static { document_root: ".".to_owned() };
        let directory = work_directory(&root);
        let process = AssignedProcess::of_instance(ProcessKind::Instance, &assigned, 1, &directory);

        let mut environment = BTreeMap::new();
        let sandbox = executor.prepare_sandbox(&process, &mut environment).unwrap().sandbox.unwrap();
        let inside = Path::new(&environment[SESSIONS_VARIABLE]);
        sandbox.mounts.into_iter().find(|mount| mount.is_writable && mount.inside == inside).unwrap().outside
    };

    fs::write(sessions_of(1, "web").join("sess_1"), "ada").unwrap();

    assert!(sessions_of(2, "web").join("sess_1").exists());
    assert!(!sessions_of(3, "admin").join("sess_1").exists());
}
