//! Sample objects for unit tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::application::{HealthSpec, Limits, Program, RuntimeSpec, ShellScript, StopSpec};
use common::assignment::{AssignedBuild, AssignedInstance, AssignedRun, Assignment, PackageReference, Subject};
use common::changes::Continuity;
use common::digest::Digest;
use common::id::{
    ApplicationId, ApplicationName, Generation, InstanceId, InstanceTypeName, JobId, NodeId, PluginName, VersionId,
    VersionNumber, WorkspaceStub,
};
use common::instance::InstanceGoal;
use common::secret::Secret;
use common::time::Span;
use pacemaker_client::Client;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::crash_point::Crash;
use crate::instances::execute::Executor;
use crate::instances::local::{Entry, Event, LocalInstance};
use crate::instances::sandbox_planner::SandboxPlanner;
use crate::machine::directories::Directories;
use crate::machine::processes::ProcessIdentity;
use crate::metrics::Metrics;
use crate::packages::fetch::Packages;
use crate::process::runs::Runs;
use crate::process::shim::ProcessRecord;

/// An assignment of generation 1 with these instances.
pub(crate) fn assignment(instances: Vec<AssignedInstance>) -> Assignment {
    Assignment {
        cluster: String::new(),
        node_ttl: Span(0),
        node: NodeId(1),
        term: 1,
        generation: Generation(1),
        continuity: Continuity::default(),
        instances: instances.into_iter().map(Into::into).collect(),
        builds: Vec::new(),
        commands: Vec::new(),
        deleted_applications: Vec::new(),
        deleted_directories: Vec::new(),
        admitted: Vec::new(),
        boundary: None,
        fences: None,
        shortened_grace: BTreeMap::new(),
        log_drains: Vec::new(),
    }
}

/// An instance that should run a web server.
pub(crate) fn instance(id: u64) -> AssignedInstance {
    AssignedInstance {
        network: None,
        filters_calls: false,
        id: InstanceId(id),
        goal: InstanceGoal::Running,
        subject: subject(),
        instance_type: InstanceTypeName::parse("web").unwrap(),
        package: package("package"),
        runtime: RuntimeSpec {
            plugin: PluginName::parse("paasmaker.runtime.shell").unwrap(),
            version: "1".to_owned(),
            program: Program::Command { launch_command: "serve %(port)d".to_owned() },
            tools: Vec::new(),
        },
        startup: Vec::new(),
        env: BTreeMap::new(),
        secrets: std::collections::BTreeSet::new(),
        services: BTreeMap::new(),
        standalone: false,
        is_server: false,
        is_observed: false,
        refuses_debugger: false,
        copies: None,
        exclusive: false,
        home: None,
        logs: None,
        directories: Vec::new(),
        shared_directories: Vec::new(),
        keep: None,
        limits: Limits::default(),
        health: None,
        stop: StopSpec::default(),
        task_grace: None,
        start_timeout: Span::seconds(20),
        standalone_wait: Span::seconds(5),
        directory: None,
        static_files: BTreeMap::new(),
        public_files: Vec::new(),
        sleep: None,
        cron_key: None,
        hostname: None,
    }
}

/// A health check every second.
pub(crate) fn health() -> HealthSpec {
    HealthSpec {
        path: "/up".to_owned(),
        interval: Span::seconds(1),
        timeout: Span::seconds(2),
        unhealthy_after: 3,
        restart_after: 0,
    }
}

/// A build with one command.
pub(crate) fn build(job: u64) -> AssignedBuild {
    AssignedBuild {
        network: None,
        filters_calls: false,
        images: Vec::new(),
        apt: Vec::new(),
        job: JobId(job),
        subject: subject(),
        source: package("source"),
        runtime: None,
        scripts: vec![ShellScript { commands: vec!["true".to_owned()] }],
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

/// A detached one-off command.
pub(crate) fn detached_run() -> AssignedRun {
    AssignedRun {
        instance_type: InstanceTypeName::parse("web").unwrap(),
        command: Some(Secret::new(r#"["true"]"#.to_owned())),
        directory: None,
        limits: Limits::default(),
    }
}

/// A reference to a package with this content.
pub(crate) fn package(content: &str) -> PackageReference {
    PackageReference { digest: Digest::of(content.as_bytes()), size: content.len() as u64 }
}

fn subject() -> Subject {
    Subject {
        application_id: ApplicationId(5),
        application: ApplicationName::parse("hello").unwrap(),
        version: VersionNumber(1),
        version_id: VersionId(7),
        workspace: "Test".to_owned(),
        workspace_stub: WorkspaceStub::parse("test").unwrap(),
        workspace_tags: BTreeMap::new(),
        urls: BTreeMap::new(),
        deployed: None,
        files_of: None,
        part_times: Vec::new(),
        preview_of: None,
    }
}

/// An instance that has nothing on disk yet.
pub(crate) fn local_instance(assigned: &AssignedInstance) -> LocalInstance {
    LocalInstance::idle(Entry::new(assigned, "boot"))
}

/// An instance that is laid out.
pub(crate) fn laid_out(assigned: &AssignedInstance) -> LocalInstance {
    let mut local = local_instance(assigned);
    local.entry.is_laid_out = true;
    local
}

/// A process of this boot.
pub(crate) fn process(pid: u32) -> ProcessRecord {
    let identity = |pid| ProcessIdentity { pid, start_time_ticks: 1, boot_id: "boot".to_owned() };
    let text = serde_json::json!({"shim": identity(pid), "application": identity(pid + 1)});
    serde_json::from_value(text).unwrap()
}

/// An executor without a pacemaker and a shim program, with its data in `data_dir`.
pub(crate) fn executor(data_dir: &Path) -> (Executor, mpsc::Receiver<Event>) {
    executor_with_planner(data_dir, SandboxPlanner::idle)
}

/// Like [`executor`], but with another planner of sandboxes.
pub(crate) fn executor_with_planner(
    data_dir: &Path,
    planner: fn(&Config) -> SandboxPlanner,
) -> (Executor, mpsc::Receiver<Event>) {
    let client = Client::new(&["http://127.0.0.1:1".to_owned()], "token").unwrap();
    let packages = Packages::new(
        Directories::new(data_dir.to_owned()),
        client.clone(),
        Crash(None),
        "boot".to_owned(),
        CancellationToken::new(),
    );

    let absent = PathBuf::from("/absent");
    let config = Config::new(NodeId(1), data_dir.to_owned(), absent, client);
    let runs = Runs::new(config.shim_program.clone(), Crash(None));
    let planner = Arc::new(planner(&config));
    let shutdown = CancellationToken::new();
    Executor::new(&config, packages, runs, planner, Metrics::new(), shutdown)
}
