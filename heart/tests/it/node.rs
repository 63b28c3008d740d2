//! A node under test: a heart in this process, or in one that can be killed, and its pacemaker.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, TcpStream};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use common::application::{Limits, Program, RuntimeSpec, ShellScript, StopSpec};
use common::assignment::{AssignedInstance, InstanceReport, PackageReference, Subject};
use common::digest::Digest;
use common::id::{
    ApplicationId, ApplicationName, InstanceId, InstanceTypeName, PluginName, VersionId, VersionNumber, WorkspaceStub,
};
use common::instance::{FailureCode, InstanceGoal, InstanceState};
use common::time::Span;
use heart::{Config, CrashPoint, Running};
use pacemaker_client::Client;
use rustix::process::{Pid, Signal};
use serde_json::json;
use tempfile::TempDir;
use testing::{PortRange, SmallDisk};
use tokio_util::sync::CancellationToken;

use crate::pacemaker::{NODE, Pacemaker};

/// How long a test waits for a state, allowing for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The delay between the first checks of a condition.
const POLL_DELAY_MIN: Duration = Duration::from_millis(2);

/// The token that may read logs.
pub(crate) const TOKEN: &str = "log reader";

/// A node.
pub(crate) struct Node {
    pub(crate) pacemaker: Pacemaker,
    /// Pacemakers of the same cluster, asked after the first.
    pub(crate) others: Vec<Pacemaker>,
    pub(crate) directory: TempDir,
    pub(crate) ports: RangeInclusive<u16>,
    pub(crate) fence_exclusive: bool,
    pub(crate) node_ttl: Span,
    pub(crate) instance_address: IpAddr,
    heart: Option<Heart>,
    _reserved: PortRange,
}

enum Heart {
    Here(Running, CancellationToken),
    Process(Child),
}

impl Node {
    /// A node without a heart.
    pub(crate) async fn new() -> Self {
        let reserved = PortRange::take().unwrap();
        Self {
            pacemaker: Pacemaker::start().await,
            others: Vec::new(),
            directory: tempfile::tempdir().unwrap(),
            ports: reserved.ports(),
            _reserved: reserved,
            fence_exclusive: false,
            node_ttl: Span::seconds(1),
            instance_address: Ipv4Addr::LOCALHOST.into(),
            heart: None,
        }
    }

    /// A node whose heart runs in this process.
    pub(crate) async fn started() -> Self {
        let mut node = Self::new().await;
        node.start().await;
        node
    }

    /// A node whose heart runs in this process, and has its data on `disk`. Drop the node before the disk.
    pub(crate) async fn started_on(disk: &SmallDisk) -> Self {
        let mut node = Self::new().await;
        std::os::unix::fs::symlink(disk.path(), node.data()).unwrap();
        node.start().await;
        node
    }

    pub(crate) fn config(&self) -> Config {
        let endpoints: Vec<String> = std::iter::once(&self.pacemaker).chain(&self.others).map(Pacemaker::url).collect();
        let client = Client::new(&endpoints, "token").unwrap();

        let mut config = Config::new(NODE, self.data(), program("shim"), client);
        config.ports = self.ports.clone();
        config.instance_address = self.instance_address;
        config.fence_exclusive = self.fence_exclusive;
        config.node_ttl = self.node_ttl;
        config.node_tags = BTreeMap::from([("disk".to_owned(), json!("ssd"))]);
        config.token_hashes = vec![Digest::of(TOKEN.as_bytes()).as_str().to_owned()];
        config
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.directory.path().join("heart")
    }

    /// The assignment that the next heart would begin with, as JSON.
    pub(crate) fn stored_assignment(&self) -> Option<String> {
        let key = node::DiskKey::load(&self.data().join("secrets.key")).unwrap();
        let journal = node::ChangeJournal::new(self.data().join("assignment.json"), Some(key.into()));
        let assignment: common::assignment::Assignment = common::changes::replay(journal.read().ok()?)?;
        serde_json::to_string(&assignment).ok()
    }

    pub(crate) fn instance_directory(&self, id: u64) -> PathBuf {
        self.data().join("instances").join(id.to_string())
    }

    /// Starts the heart in this process.
    pub(crate) async fn start(&mut self) {
        let shutdown = CancellationToken::new();
        let running = heart::start(self.config(), shutdown.clone()).await.unwrap();
        self.heart = Some(Heart::Here(running, shutdown));
    }

    pub(crate) fn running(&self) -> &Running {
        match &self.heart {
            Some(Heart::Here(running, _)) => running,
            _ => panic!("no heart in this process"),
        }
    }

    /// Shuts the heart in this process down; its instances keep running.
    pub(crate) async fn stop(&mut self) {
        if let Some(Heart::Here(running, shutdown)) = self.heart.take() {
            shutdown.cancel();
            running.finished.await.unwrap().unwrap();
        }
    }

    /// Starts the heart in a process of its own.
    pub(crate) fn start_process(&mut self, crash_at: Option<CrashPoint>) {
        let options = json!({
            "node": NODE,
            "data_dir": self.data(),
            "shim_program": program("shim"),
            "pacemaker": self.pacemaker.url(),
            "ports": (self.ports.start(), self.ports.end()),
            "fence_exclusive": self.fence_exclusive,
            "node_ttl_ms": self.node_ttl.0,
            "crash_at": crash_at.map(|point| format!("{point:?}")),
        });

        let file = self.directory.path().join("told.json");
        fs::write(&file, options.to_string()).unwrap();
        let child = Command::new(program("fixture")).arg("heart").arg(file).stdin(Stdio::null()).spawn().unwrap();
        self.heart = Some(Heart::Process(child));
    }

    /// Kills the heart's process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        if let Some(Heart::Process(mut child)) = self.heart.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Sends a signal to the heart's process.
    pub(crate) fn signal(&self, signal: Signal) {
        let Some(Heart::Process(child)) = &self.heart else {
            panic!("no heart in a process of its own");
        };
        let pid = Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap();
        rustix::process::kill_process(pid, signal).unwrap();
    }

    /// True once the heart's process has ended by itself.
    pub(crate) fn has_exited(&mut self) -> bool {
        match &mut self.heart {
            Some(Heart::Process(child)) => child.try_wait().unwrap().is_some(),
            _ => true,
        }
    }

    /// Packs files (name and content) and adds the package to the pacemaker's store.
    pub(crate) fn package(&self, files: &[(&str, &str)]) -> PackageReference {
        self.pacemaker.store(pack(files))
    }

    /// An instance that serves HTTP. All such instances use the same package.
    pub(crate) fn server(&self, id: u64) -> AssignedInstance {
        let package = self.package(&[("code.txt", "code")]);
        let command = format!("{} serve %(port)d", program("fixture").display());
        instance(id, package, &command)
    }

    /// An instance of a shell script without a port.
    pub(crate) fn worker(&self, id: u64, script: &str) -> AssignedInstance {
        let package = self.package(&[("code.txt", "code"), ("worker.sh", script)]);
        let mut worker = instance(id, package, "sh worker.sh");
        worker.standalone = true;
        worker.standalone_wait = Span(50);
        worker
    }

    /// Waits until an instance is in a state, and returns its report.
    pub(crate) async fn wait_for_state(&self, id: u64, state: InstanceState) -> InstanceReport {
        let reached = || {
            let report = self.pacemaker.instance(InstanceId(id))?;
            (report.state == state).then_some(report)
        };
        eventually(&format!("instance {id} is {state:?}"), reached, || {
            format!("{:?}", self.pacemaker.history(InstanceId(id)))
        })
        .await
    }

    /// Waits until an instance has failed for this reason.
    pub(crate) async fn wait_failed(&self, id: u64, code: FailureCode) -> InstanceReport {
        let failed = || {
            self.pacemaker
                .history(InstanceId(id))
                .into_iter()
                .find(|report| report.failure.as_ref().is_some_and(|failure| failure.code == code))
        };
        eventually(&format!("instance {id} fails: {code:?}"), failed, || {
            format!("{:?}", self.pacemaker.history(InstanceId(id)))
        })
        .await
    }

    /// Waits until an instance is no longer reported and nothing of it is on disk.
    pub(crate) async fn wait_removed(&self, id: u64) {
        let removed = || {
            let is_reported = self.pacemaker.instance(InstanceId(id)).is_some();
            (!is_reported && !self.instance_directory(id).exists()).then_some(())
        };
        eventually(&format!("instance {id} is gone"), removed, || {
            format!("{:?}", self.pacemaker.history(InstanceId(id)))
        })
        .await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        match self.heart.take() {
            Some(Heart::Process(mut child)) => {
                // Cleanup must not panic: the test may already be failing.
                drop(child.kill());
                drop(child.wait());
            }
            Some(Heart::Here(running, shutdown)) => {
                // The heart must stop first, or it would restart what is killed below. Its tasks run on other threads.
                shutdown.cancel();
                let deadline = Instant::now() + TIMEOUT;
                while !running.finished.is_finished() && Instant::now() < deadline {
                    std::thread::yield_now();
                }
            }
            None => {}
        }

        // Kill the processes that the test has left running, which would otherwise outlive it.
        for directory in fs::read_dir(self.data().join("instances")).into_iter().flatten() {
            let Ok(directory) = directory else { continue };
            let id = directory.file_name().to_string_lossy().parse();
            for run in ["run", "startup"] {
                let run = directory.path().join(run);
                if let Ok(id) = id {
                    // This is best effort, because a destructor cannot report an error.
                    drop(heart::process::shim::kill_tree(&run, InstanceId(id)));
                }
            }
        }
    }
}

/// Polls `check` until it returns a value. After the timeout, it fails with `name` and the text of `diagnose`.
pub(crate) async fn eventually<T>(
    name: &str,
    mut check: impl FnMut() -> Option<T>,
    diagnose: impl Fn() -> String,
) -> T {
    let started = Instant::now();
    let mut ticker = tokio::time::interval(POLL_DELAY_MIN);
    loop {
        ticker.tick().await;
        if let Some(value) = check() {
            return value;
        }
        assert!(started.elapsed() < TIMEOUT, "not in time: {name}: {}", diagnose());

        // A long wait checks less often. In user-mode Linux, the checks would take the only processor from the
        // process that they wait for.
        ticker.reset_after((started.elapsed() / 50).max(POLL_DELAY_MIN));
    }
}

/// A program among the examples of this crate.
pub(crate) fn program(name: &str) -> PathBuf {
    let path = testing::built_program("examples").join(name);
    assert!(path.exists(), "{} is missing: build the examples", path.display());
    path
}

/// The bytes of a package with these files.
pub(crate) fn pack(files: &[(&str, &str)]) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("root");
    fs::create_dir(&root).unwrap();
    for (name, content) in files {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    let out = directory.path().join("package");
    let contents = package::Contents::from_source(&root).unwrap();
    contents.pack(&out, &|_| {}).unwrap();
    fs::read(out).unwrap()
}

/// An instance with a port.
pub(crate) fn instance(id: u64, package: PackageReference, command: &str) -> AssignedInstance {
    AssignedInstance {
        network: None,
        filters_calls: false,
        id: InstanceId(id),
        goal: InstanceGoal::Running,
        subject: subject(),
        instance_type: InstanceTypeName::parse("web").unwrap(),
        package,
        runtime: RuntimeSpec {
            plugin: PluginName::parse("paasmaker.runtime.shell").unwrap(),
            version: "1".to_owned(),
            program: Program::Command { launch_command: command.to_owned() },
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
        stop: StopSpec { grace: Span::seconds(5), ..StopSpec::default() },
        task_grace: None,
        start_timeout: Span::seconds(20),
        standalone_wait: Span::seconds(1),
        directory: None,
        static_files: BTreeMap::new(),
        public_files: Vec::new(),
        sleep: None,
        cron_key: None,
        hostname: None,
    }
}

/// The application and version that all instances and builds belong to.
pub(crate) fn subject() -> Subject {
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

/// One script of these commands.
pub(crate) fn script(commands: &[&str]) -> ShellScript {
    ShellScript { commands: commands.iter().map(|line| (*line).to_owned()).collect() }
}

/// The body of `GET /` on a port of this machine; `None` if there is no response.
pub(crate) fn http_get(port: u16) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    Some(answer.split_once("\r\n\r\n")?.1.to_owned())
}

/// True while a process with this id exists and is no zombie.
pub(crate) fn is_alive(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat"))
        .is_ok_and(|stat| !stat.rsplit_once(')').is_some_and(|(_, rest)| rest.starts_with(" Z")))
}
