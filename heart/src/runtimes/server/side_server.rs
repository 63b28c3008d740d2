//! A PostgreSQL next to the live server, for a copy or a replay. It has no port, and stops before its disk is full.

use std::env;
use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime};

use common::secret::Secret;
use host::remove_if_present;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::NamedTempFile;

use super::PASSWORD_VARIABLE;
use super::dump::ServerAccess;
use super::postgres::{major_of_data, program_for};
use super::space::Reserve;

/// The directory of a socket, for a process that runs in it. Its real path may be too long for a socket.
pub(super) const WORKING_DIRECTORY: &str = "/proc/self/cwd";
/// The number in the name of the socket.
pub(super) const PORT: &str = "5432";
/// The time between two looks at a server that is starting.
const START_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time between two looks at the disk. A reserve lasts several times as long on the fastest disks.
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The segments of log that a server may write to on a full disk. Reading writes a little log too.
const SEGMENTS_MAX: usize = 2;
/// The growth without log, as by temporary files, with which a server counts as writing.
const GROWTH_MAX_BYTES: u64 = 32 << 20;
/// The settings of every side server.
const SETTINGS: &[&str] = &[
    "listen_addresses=",
    "port=5432",
    "autovacuum=off",
    // A subscription of a copy would take the changes that are meant for the live server.
    "max_logical_replication_workers=0",
    // A dump locks every table, so this server needs at least as many locks as a live one with the highest
    // `max_connections`.
    "max_locks_per_transaction=1024",
    "max_wal_size=256MB",
    "restart_after_crash=off",
    "lc_messages=C",
    "log_line_prefix=",
    "log_min_error_statement=panic",
    "logging_collector=off",
];
/// The setting for files that count as incomplete until they are flushed as a whole.
pub(super) const UNFLUSHED: &str = "fsync=off";

/// The clients that a side server admits.
#[derive(Clone, Copy, Debug)]
pub(super) enum Clients<'a> {
    /// The administrator, at a socket in the data directory.
    Administrator,
    /// The owner of this database, at a socket in the locked directory.
    Owner(&'a str),
}

/// The data, clients and settings of a side server.
#[derive(Debug)]
pub(super) struct SideServerSpec<'a> {
    pub(super) data: &'a Path,
    /// The open directory whose lock keeps other servers away. All processes of this server hold it too.
    pub(super) lock: &'a File,
    pub(super) clients: Clients<'a>,
    pub(super) reserve: Reserve,
    pub(super) settings: Vec<String>,
}

/// A running side server. Dropping it ends it as in a crash.
#[derive(Debug)]
pub(super) struct SideServer {
    process: Child,
    program: PathBuf,
    data: PathBuf,
    log: File,
    _access_rules: NamedTempFile,
    /// None once the watch has ended.
    disk_watch: Option<(mpsc::Sender<()>, JoinHandle<io::Result<()>>)>,
}

impl SideServer {
    /// Starts a server without waiting for it.
    pub(super) fn spawn(spec: &SideServerSpec<'_>) -> io::Result<Self> {
        let data = spec.data;
        let program = program_for(major_of_data(data)?)?;
        let (rule, sockets) = match spec.clients {
            Clients::Administrator => ("local all all trust\n".to_owned(), WORKING_DIRECTORY),
            Clients::Owner(name) => (format!("local \"{name}\" \"{name}\" trust\n"), "/proc/self/fd/0"),
        };
        let access_rules = NamedTempFile::new()?;
        fs::write(&access_rules, rule)?;

        // We hold the lock, so no server uses the data: these files were left by a kill.
        remove_if_present(&data.join("postmaster.pid"))?;
        remove_socket(data)?;

        let own = [format!("hba_file={}", access_rules.path().display()), format!("unix_socket_directories={sockets}")];
        let mut command = Command::new(&program);
        command.arg("-D").arg(data).env_remove(PASSWORD_VARIABLE).env_remove("PM_SERVICES");
        for setting in SETTINGS.iter().copied().chain(own.iter().chain(&spec.settings).map(String::as_str)) {
            command.args(["-c", setting]);
        }

        let log = tempfile::tempfile_in(env::temp_dir())?;
        let process = command.stdin(spec.lock.try_clone()?).stdout(Stdio::null()).stderr(log.try_clone()?).spawn()?;
        let disk_watch = Some(watch_disk(spec, Pid::from_child(&process)));
        Ok(Self { process, program, data: data.to_owned(), log, _access_rules: access_rules, disk_watch })
    }

    /// Starts a server, and waits until it accepts writes.
    pub(super) fn start(spec: &SideServerSpec<'_>) -> io::Result<Self> {
        let mut server = Self::spawn(spec)?;
        loop {
            server.check_running()?;
            // The file does not exist at first.
            let status = fs::read_to_string(server.data.join("postmaster.pid")).unwrap_or_default();
            if status.lines().any(|line| line.trim() == "ready") {
                return Ok(server);
            }
            thread::park_timeout(START_POLL_INTERVAL);
        }
    }

    /// Does the administrator's work, and then shuts the server down.
    pub(super) fn administer<T>(mut self, work: impl FnOnce(&ServerAccess<'_>) -> io::Result<T>) -> io::Result<T> {
        let outcome = work(&ServerAccess {
            program: &self.program,
            directory: &self.data,
            host: WORKING_DIRECTORY,
            port: PORT,
            password: &Secret::new(String::new()),
        });

        match outcome {
            Ok(value) => self.stop().map(|()| value),
            // A lack of space is the cause of whatever the client has noticed.
            Err(error) => self.end_disk_watch().and(Err(error)),
        }
    }

    /// Fails with the cause if the server has ended.
    pub(super) fn check_running(&mut self) -> io::Result<()> {
        match self.process.try_wait()? {
            Some(_) => self.end_disk_watch().and_then(|()| Err(self.failure())),
            None => Ok(()),
        }
    }

    /// True while a client is connected.
    pub(super) fn has_clients(&self) -> io::Result<bool> {
        let id = self.process.id().to_string();
        let is_session = |process: &Path| {
            // Processes may end meanwhile.
            let status = fs::read_to_string(process.join("status")).unwrap_or_default();
            let is_child = status.lines().any(|line| line.strip_prefix("PPid:").is_some_and(|rest| rest.trim() == id));
            is_child && fs::read_to_string(process.join("cmdline")).is_ok_and(|title| title.contains("[local]"))
        };
        Ok(fs::read_dir("/proc")?.flatten().any(|entry| is_session(&entry.path())))
    }

    /// Shuts the server down cleanly.
    pub(super) fn stop(mut self) -> io::Result<()> {
        self.check_running()?;
        kill_process(Pid::from_child(&self.process), Signal::INT)?;
        self.wait()
    }

    /// Waits until the server has shut down by itself.
    pub(super) fn wait(mut self) -> io::Result<()> {
        let status: ExitStatus = self.process.wait()?;
        self.end_disk_watch()?;
        if status.success() { Ok(()) } else { Err(self.failure()) }
    }

    /// Fails if the watch has ended the server.
    fn end_disk_watch(&mut self) -> io::Result<()> {
        let Some((keep_watching, thread)) = self.disk_watch.take() else {
            return Ok(());
        };
        drop(keep_watching);
        thread.join().map_err(|_| io::Error::other("could not watch the disk"))?
    }

    /// The reason in the log of a server that has ended.
    fn failure(&self) -> io::Error {
        let mut log = &self.log;
        let mut bytes = Vec::new();
        if let Err(error) = log.rewind().and_then(|()| log.read_to_end(&mut bytes)) {
            return error;
        }

        let log = String::from_utf8_lossy(&bytes);
        let fatal = log.lines().find_map(|line| line.strip_prefix("FATAL:").or_else(|| line.strip_prefix("PANIC:")));
        let reason = fatal.or_else(|| log.lines().next_back()).unwrap_or_default();
        io::Error::other(format!("PostgreSQL stopped: {}", reason.trim()))
    }
}

impl Drop for SideServer {
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None)) {
            // If this fails, the server ends with its sandbox.
            kill_process(Pid::from_child(&self.process), Signal::QUIT).unwrap_or_default();
            self.process.wait().map(drop).unwrap_or_default();
        }
    }
}

/// Removes the socket and its lock file from a directory in which no server listens.
pub(super) fn remove_socket(directory: &Path) -> io::Result<()> {
    remove_if_present(&directory.join(format!(".s.PGSQL.{PORT}")))?;
    remove_if_present(&directory.join(format!(".s.PGSQL.{PORT}.lock")))
}

/// Ends a server that writes while its disk is down to the reserve, until the sender is dropped. A copy that is only
/// read keeps running, whoever has filled the disk.
fn watch_disk(spec: &SideServerSpec<'_>, server: Pid) -> (mpsc::Sender<()>, JoinHandle<io::Result<()>>) {
    let (keep_watching, ended) = mpsc::channel();
    let data = spec.data.to_owned();
    let reserve = spec.reserve;
    let may_only_read = matches!(spec.clients, Clients::Owner(_)) && !spec.settings.iter().any(|own| own == UNFLUSHED);

    let thread = thread::spawn(move || {
        let mut had_space_at = SystemTime::now();
        let initial_bytes = if may_only_read { host::directory_size(&data) } else { 0 };
        while ended.recv_timeout(DISK_POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let Err(shortage) = reserve.check(&data, 0) else {
                had_space_at = SystemTime::now();
                continue;
            };

            let is_logging = segments_written_since(&data, had_space_at) > SEGMENTS_MAX;
            if !may_only_read || is_logging || host::directory_size(&data) > initial_bytes + GROWTH_MAX_BYTES {
                kill_process(server, Signal::QUIT)?;
                return Err(shortage);
            }
        }
        Ok(())
    });
    (keep_watching, thread)
}

fn segments_written_since(data: &Path, time: SystemTime) -> usize {
    let files = fs::read_dir(data.join("pg_wal")).into_iter().flatten().flatten();
    let segments = files.filter_map(|file| file.metadata().ok()).filter(fs::Metadata::is_file);
    segments.filter(|segment| segment.modified().is_ok_and(|modified| modified > time)).count()
}
