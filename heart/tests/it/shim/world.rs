//! Fixtures for the tests of the shim: runs, unrelated processes, and queries of the process table.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use common::application::StopSignal;
use common::time::Span;
use heart::process::shim::{
    ExitRecord, LogLimits, ProcessRecord, Secrets, Spawner, Specification, Started, kill_tree, log, request_stop,
};

use super::INSTANCE;

/// How long a test waits for a state.
const TIMEOUT: Duration = Duration::from_secs(20);

/// One run directory, its log, its working directory.
pub(super) struct Run {
    temp: tempfile::TempDir,
    pub(super) spawner: std::sync::Arc<Spawner>,
}

impl Run {
    pub(super) fn new() -> Self {
        let spawner = Spawner::new(shim_program(), vec!["shim".into()]);
        Self::with_spawner(spawner.into())
    }

    pub(super) fn with_spawner(spawner: std::sync::Arc<Spawner>) -> Self {
        let temp = tempfile::tempdir().unwrap();
        fs::create_dir(temp.path().join("code")).unwrap();
        Self { temp, spawner }
    }

    /// The directory with the run's records.
    pub(super) fn records(&self) -> PathBuf {
        self.temp.path().join("run")
    }

    pub(super) fn log_directory(&self) -> PathBuf {
        self.temp.path().join("log")
    }

    /// The working directory.
    pub(super) fn directory(&self) -> PathBuf {
        self.temp.path().join("code")
    }

    /// A specification that runs a shell script. This starts nothing.
    pub(super) fn shell(&self, script: &str) -> Specification {
        Specification {
            instance: INSTANCE,
            arguments: vec!["sh".to_owned(), "-c".to_owned(), script.to_owned()],
            environment: BTreeMap::from([("PATH".to_owned(), "/usr/bin:/bin".to_owned())]),
            directory: self.directory(),
            secrets: Secrets::default(),
            streams: None,
            stop_signal: StopSignal::Term,
            grace: Span::seconds(20),
            task_grace: None,
            log_directory: self.log_directory(),
            log_limits: LogLimits::default(),
            lease: None,
            sandbox: None,
        }
    }

    /// Starts a shim. If the program cannot start, this does not panic, so that the test can check the exit record.
    pub(super) fn start(&self, specification: &Specification) {
        let request = specification.write(&self.records()).unwrap();
        match self.spawner.spawn(&request).unwrap() {
            Started::Running(record) => assert_eq!(self.process_record(), record),
            Started::Failed { .. } => {}
        }
    }

    pub(super) fn process_record(&self) -> ProcessRecord {
        ProcessRecord::read(&self.records()).unwrap().unwrap()
    }

    pub(super) fn stop(&self) {
        request_stop(&self.process_record().shim).unwrap();
    }

    pub(super) fn wait_exit(&self) -> ExitRecord {
        let shim = self.process_record().shim;
        eventually("the shim has ended", || !shim.is_alive());
        ExitRecord::read(&self.records()).unwrap().unwrap()
    }

    pub(super) fn output(&self) -> String {
        String::from_utf8(log::read(&self.log_directory(), 0, 1 << 20).unwrap().bytes).unwrap()
    }

    pub(super) fn wait_output(&self, text: &str) {
        eventually(text, || self.output().contains(text));
    }

    /// The PID and command line of every process of this run, found by the working directory that they all inherit.
    pub(super) fn leftovers(&self) -> Vec<String> {
        let directory = fs::canonicalize(self.directory()).unwrap();
        processes()
            .into_iter()
            .filter(|pid| fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == directory))
            .map(|pid| {
                // A process that has ended in the meantime has no command line.
                let command = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
                format!("{pid} {}", String::from_utf8_lossy(&command))
            })
            .collect()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // Processes that replace themselves must not outlive a failed test, and starve the following ones.
            fs::remove_file(self.directory().join("again")).ok();
        }
        if self.records().exists() {
            kill_tree(&self.records(), INSTANCE).unwrap();
        }
    }
}

/// A process that has nothing to do with any run.
pub(super) struct Bystander {
    pub(super) child: Child,
}

impl Bystander {
    pub(super) fn new() -> Self {
        let child = Command::new("sleep")
            .arg("1000")
            .env("PM_INSTANCE", INSTANCE.to_string())
            .env("PM_RUN", "00000000000000000000000000000000")
            .spawn()
            .unwrap();
        Self { child }
    }

    pub(super) fn is_alive(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }
}

impl Drop for Bystander {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// Writes `./escape`, which starts a daemon that double-forks and ignores SIGTERM, a daemon without environment and
/// output, and processes that keep replacing themselves in new sessions (`./again`).
pub(super) fn write_escape_scripts(directory: &Path) {
    write_script(
        directory,
        "escape",
        "(setsid sh -c 'trap \"\" TERM HUP INT; while :; do sleep 1; done' &)\n\
         (env -i setsid sh -c 'exec sleep 1000 > /dev/null 2>&1' &)\n\
         i=0; while [ $i -lt 20 ]; do (setsid ./again $i &) ; i=$((i+1)); done\n",
    );
    write_script(
        directory,
        "again",
        "trap '' TERM\n(setsid ./again $1 &)\n: > begun-$1\n[ $1 -gt 10 ] && sleep 0.01\nexit 0\n",
    );
}

pub(super) fn write_script(directory: &Path, name: &str, lines: &str) {
    let path = directory.join(name);
    fs::write(&path, format!("#!/bin/sh\n{lines}")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

pub(crate) fn shim_program() -> PathBuf {
    let program = testing::built_program("examples/shim");
    assert!(program.exists(), "{} is missing: build the examples of this crate with its tests", program.display());
    program
}

pub(super) fn processes() -> Vec<u32> {
    fs::read_dir("/proc").unwrap().filter_map(|entry| entry.unwrap().file_name().to_str()?.parse().ok()).collect()
}

pub(super) fn parent_of(pid: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, rest) = stat.rsplit_once(')')?;
    // The fields after the command's name are the state and then the parent.
    rest.split_ascii_whitespace().nth(1)?.parse().ok()
}

pub(super) fn descendants(root: u32) -> Vec<u32> {
    let pids = processes();
    let mut family = vec![root];
    let mut next = 0;
    while let Some(parent) = family.get(next).copied() {
        family.extend(pids.iter().filter(|pid| parent_of(**pid) == Some(parent)));
        next += 1;
    }
    family.retain(|pid| *pid != root);
    family
}

/// The only child of this test's process is the server (each test is a process of its own).
pub(super) fn server_of_this_process() -> u32 {
    let own_pid = std::process::id();
    let mut children = processes().into_iter().filter(|pid| parent_of(*pid) == Some(own_pid));
    let server = children.next().unwrap();
    assert_eq!(children.next(), None, "run these tests with nextest");
    server
}

pub(super) fn descriptor_count(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count()
}

pub(super) fn kill(pid: u32) {
    let pid = nix::unistd::Pid::from_raw(pid.try_into().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::SIGKILL).unwrap();
}

#[expect(clippy::disallowed_methods, reason = "the pause between two looks")]
pub(super) fn eventually(description: &str, reached: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !reached() {
        assert!(Instant::now() < deadline, "never reached: {description}");
        std::thread::sleep(Duration::from_millis(2));
    }
}
