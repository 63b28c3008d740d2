//! `pm server`: creates the data directory of a managed server if necessary, then runs the server.
//!
//! ```text
//! /data/data/lock        held by the server and all its processes: the same data never has two servers
//! /data/data/<kind>      the data; `<kind>.partial` until it is complete
//! ```
//! Each kind of server has a file here, which says how to find and start its programs. The administrator's password
//! comes in a variable, and is passed on without appearing in arguments or files.
//!
//! To read how PostgreSQL changes its major version, read `upgrade`, then `conversion`. For its standby, read
//! `supervisor`, and for its copies, `copies`. `sleep` stops a server while it has no clients.

mod abandoned;
mod conversion;
pub(crate) mod copies;
mod dump;
mod listening;
mod mariadb;
mod missing;
mod pause;
mod postgres;
mod redis;
mod replay;
mod side_server;
mod sleep;
mod space;
mod supervisor;
mod unpack;
mod upgrade;

use std::env;
use std::fs::{self, File};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use common::manifest::service::settings::{AssignedSettings, SETTINGS_VARIABLE};
use common::secret::Secret;
use common::server_copies::{EXIT_NEEDS_DUMP, EXIT_NO_SPACE};
use common::time::Timestamp;
use host::remove_if_present;
use rustix::fs::{FlockOperation, MemfdFlags, flock, memfd_create};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::Signal;
use serde_json::Value;

use super::Language;

pub(crate) use self::missing::watch_programs;
pub(crate) use self::postgres::icu_version;
pub(crate) use self::redis::valkey_version;
pub(crate) use self::sleep::links as sleep_links;
pub(crate) use self::supervisor::direct;
pub use self::supervisor::force::LeasedPrimary;
pub(crate) use self::supervisor::settings::pass_on as pass_settings_on;

/// The argument that makes the server listen only on this machine.
pub(crate) const LOCAL: &str = "local";
/// The variable with the administrator's password.
const PASSWORD_VARIABLE: &str = "SERVER_PASSWORD";
/// The variable with the address for a server whose parent has the allocated port.
const RELAYED_VARIABLE: &str = "SERVER_RELAYED";
/// The file that a server and all its processes lock.
const LOCK_FILE: &str = "lock";
/// The name of the data directory, as in the core.
const DATA: &str = "data";
/// A server may cache data in this fraction of the machine's memory, within these bounds. It is small, because each
/// application may have a server.
const MEMORY_PART: u64 = 32;
const MEMORY_MIN_BYTES: u64 = 32 << 20;
const MEMORY_MAX_BYTES: u64 = 2 << 30;

/// A kind of server.
#[derive(Debug)]
pub struct ServerKind {
    /// The name under which nodes offer it.
    pub runtime: &'static str,
    /// How to find its versions.
    pub programs: Language,
    /// Runs the server until it is stopped.
    run: fn(ServerSettings) -> io::Result<()>,
    /// The signal that stops it quickly and cleanly.
    stop_signal: Signal,
    /// Asks the server whether it still refuses queries. None if it answers no client before it is ready.
    is_loading: Option<fn(&TcpStream, &Secret) -> io::Result<bool>>,
    /// Reads the last change from the files of a stopped server. None if they do not show it.
    last_change: Option<fn(&Path) -> io::Result<Timestamp>>,
}

/// All kinds of servers.
pub(crate) const KINDS: &[&ServerKind] = &[&supervisor::POSTGRES, &mariadb::MARIADB, &redis::REDIS];

/// The settings of a server.
struct ServerSettings {
    /// The newest version that the node has.
    program: PathBuf,
    /// The directory for the server's data.
    data: PathBuf,
    port: u16,
    /// True if the server listens only on this machine.
    is_local: bool,
    /// The address at which the server listens instead, if it can sleep.
    relayed: Option<SocketAddr>,
    password: Secret,
    /// How much memory the server may use to cache data, in bytes.
    memory: u64,
    /// The settings that users had chosen when this process started. They replace our defaults.
    assigned: AssignedSettings,
    /// The lock of the data; none for a task.
    lock: Option<File>,
}

/// Executes the server that the arguments name, or runs a task on its data.
pub fn main() -> ExitCode {
    let words: Vec<String> = env::args_os().skip(2).map(|word| word.display().to_string()).collect();
    let (outcome, context) = match words.split_first().map(|(verb, rest)| (verb.as_str(), rest)) {
        Some(("copy", arguments)) => (copies::run(arguments), ""),
        Some(("dump", arguments)) => (dump::run(arguments), ""),
        Some(("end-abandoned", [port])) => (abandoned::end(port), ""),
        Some(("grow", arguments)) => (mariadb::growth::run(arguments), "could not watch the server's size: "),
        Some(("replay", arguments)) => (replay::run(arguments), "could not replay the archive: "),
        Some(("task", arguments)) => (upgrade::run(arguments), ""),
        _ => (start(), "could not run the server: "),
    };

    let Err(error) = outcome else {
        return ExitCode::SUCCESS;
    };
    // If stderr is closed, there is still the exit code.
    writeln!(io::stderr(), "{context}{error}").unwrap_or_default();
    match error.kind() {
        _ if host::is_full(&error) => EXIT_NO_SPACE.into(),
        io::ErrorKind::Unsupported => EXIT_NEEDS_DUMP.into(),
        _ => ExitCode::FAILURE,
    }
}

fn start() -> io::Result<()> {
    let mut args = env::args_os().skip(2);
    let usage = || io::Error::other("`pm server` is started by the heart: KIND PROGRAM");
    let name = args.next().ok_or_else(usage)?;
    let program = args.next().ok_or_else(usage)?;
    let kind = KINDS.iter().find(|kind| name == kind.runtime).ok_or_else(usage)?;

    let is_local = args.next().is_some_and(|arg| arg == LOCAL);
    let port = variable("PORT")?.parse().map_err(io::Error::other)?;
    let settings = ServerSettings::from_environment(program.into(), port, is_local)?;
    if let Some(idle_limit) = sleep::idle_limit()? {
        return sleep::run(kind, &settings, idle_limit);
    }

    let lock = lock(&settings.data, FlockOperation::NonBlockingLockExclusive)?;
    if settings.relayed.is_none() {
        sleep::links::withdraw_status()?;
    }
    (kind.run)(ServerSettings { lock: Some(lock.try_clone()?), ..settings })
}

/// Replaces this process with a server.
fn execute(mut command: Command) -> io::Result<()> {
    let error = command.env_remove(PASSWORD_VARIABLE).env_remove("PM_SERVICES").exec();
    let program = command.get_program().display().to_string();
    Err(io::Error::new(error.kind(), format!("{program}: {error}")))
}

/// A command for this program, whose file may have been replaced since it started.
fn this_program() -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("pm");
    command
}

/// Gives a link this target, without a moment in which it is missing.
fn replace_link(link: &Path, target: &str) -> io::Result<()> {
    if fs::read_link(link).is_ok_and(|present| present == Path::new(target)) {
        return Ok(());
    }

    let partial = link.with_extension("partial");
    remove_if_present(&partial)?;
    symlink(target, &partial)?;
    fs::rename(partial, link)
}

/// Takes a lock that this process and all its descendants hold.
fn lock(data: &Path, operation: FlockOperation) -> io::Result<File> {
    let lock = File::create(data.join(LOCK_FILE))?;
    flock(&lock, operation).map_err(|_| io::Error::other("another server or an upgrade still uses its data"))?;
    fcntl_setfd(&lock, FdFlags::empty())?;
    Ok(lock)
}

fn variable(name: &str) -> io::Result<String> {
    env::var(name).map_err(|_| io::Error::other(format!("the variable {name} is not set")))
}

/// Writes a line to the server's log.
fn log(line: &str) {
    // There is no other place to report a failure.
    writeln!(io::stderr(), "paasmaker: {line}").unwrap_or_default();
}

/// The memory of this machine, in bytes.
fn machine_memory() -> u64 {
    let machine = rustix::system::sysinfo();
    u64::from(machine.mem_unit) * machine.totalram
}

impl ServerSettings {
    fn from_environment(program: PathBuf, port: u16, is_local: bool) -> io::Result<Self> {
        let services: Value = serde_json::from_str(&variable("PM_SERVICES")?)?;
        let data = services[DATA]["directory"]
            .as_str()
            .ok_or_else(|| io::Error::other("PM_SERVICES has no directory for its data"))?;

        let assigned = match env::var(SETTINGS_VARIABLE) {
            Ok(json) => serde_json::from_str(&json)?,
            Err(_) => AssignedSettings::default(),
        };
        let relayed = env::var(RELAYED_VARIABLE).ok().map(|address| address.parse());
        Ok(Self {
            program,
            data: data.into(),
            port,
            is_local,
            relayed: relayed.transpose().map_err(io::Error::other)?,
            password: Secret::new(variable(PASSWORD_VARIABLE)?),
            memory: (machine_memory() / MEMORY_PART).clamp(MEMORY_MIN_BYTES, MEMORY_MAX_BYTES),
            assigned,
            lock: None,
        })
    }

    /// The address at which this sandbox reaches the server itself.
    fn own_address(&self) -> SocketAddr {
        self.relayed.unwrap_or_else(|| (Ipv4Addr::LOCALHOST, self.port).into())
    }

    /// The server's data directory. If it does not exist, `create` creates it under another name, and it is renamed
    /// when it is complete.
    fn directory(&self, name: &str, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<PathBuf> {
        let path = self.data.join(name);
        if !path.exists() {
            let partial = self.data.join(format!("{name}.partial"));
            remove_if_present(&partial)?;
            create(&partial)?;
            fs::rename(&partial, &path)?;
            File::open(&self.data)?.sync_all()?;
        }
        Ok(path)
    }
}

/// Standard input with this text, which is never written to a readable file.
fn input(text: &str) -> io::Result<Stdio> {
    let mut file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all(text.as_bytes())?;
    file.seek(SeekFrom::Start(0))?;
    Ok(file.into())
}

/// Runs a program to its end. If it fails, the error contains its output.
fn run(command: &mut Command) -> io::Result<()> {
    output_of(command).map(drop)
}

/// Like [`run`], but returns what the program has printed.
fn output_of(command: &mut Command) -> io::Result<String> {
    let name = command.get_program().display().to_string();
    let ended = command
        .env_remove(PASSWORD_VARIABLE)
        .output()
        .map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
    if ended.status.success() {
        return Ok(String::from_utf8_lossy(&ended.stdout).into_owned());
    }

    let output = [ended.stdout, ended.stderr].concat();
    let output = String::from_utf8_lossy(&output).trim().to_owned();
    Err(io::Error::other(format!("{name} failed with {}: {output}", ended.status)))
}
