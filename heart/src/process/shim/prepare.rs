//! The process settings of the server and each of its shims, made before anything is started.

use std::fs::{self, OpenOptions};
use std::io;

use nix::sys::signal::SigSet;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

use super::fork;

/// The out-of-memory killer should choose the shim last: it is small, and the application dies with it.
pub(super) const SHIM_OUT_OF_MEMORY_SCORE: &str = "-900";

/// Makes the application as likely to be killed as any ordinary process.
const APPLICATION_OUT_OF_MEMORY_SCORE: &str = "0";

/// The default limit of open files for an application, which may raise it up to the agent's limit. Old programs close,
/// or keep a table for, every possible file. With the agent's limit of a million, they take seconds to start and
/// gigabytes of memory, or crash. All programs can handle this number, and few need more.
const APPLICATION_FILES: u64 = 65_536;

/// Sets up the calling process as the server. Shims and applications inherit its settings: no leaked descriptors, no
/// new privileges, default signals, and ordinary limits for open files and the out-of-memory killer.
///
/// # Errors
/// If a system call fails.
pub(super) fn become_server() -> io::Result<()> {
    fork::close_leaked_descriptors();
    fork::reset_signals();
    // Blocked rather than ignored, because applications would inherit that it is ignored. Writing to a killed
    // spawner then only returns an error.
    SigSet::from(nix::sys::signal::SIGPIPE).thread_block()?;
    rustix::thread::set_no_new_privs(true)?;

    let files = getrlimit(Resource::Nofile);
    let max = files.maximum.unwrap_or(APPLICATION_FILES);
    setrlimit(Resource::Nofile, Rlimit { current: Some(max.min(APPLICATION_FILES)), ..files })?;
    // Containers may forbid this. Then all processes keep the inherited value.
    fs::write("/proc/self/oom_score_adj", APPLICATION_OUT_OF_MEMORY_SCORE).ok();

    // Ctrl-C in a terminal must end the heart first, not this process. This fails only for the leader of a process
    // group, which a terminal does not interrupt together with the heart.
    rustix::process::setsid().ok();
    rustix::thread::set_name(c"pm-shim-server")?;
    fork::let_kernel_reap();
    Ok(())
}

/// Sets up the calling process, which a server has forked, as a shim: with its own session, as a subreaper, with
/// readable signals, and without access to the server's requests.
///
/// # Errors
/// If a system call fails.
pub(super) fn become_shim() -> io::Result<SignalFd> {
    let dev_null = OpenOptions::new().read(true).write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdin(&dev_null)?;
    fork::reap_manually();

    let events = SigSet::from_iter([
        nix::sys::signal::SIGTERM,
        nix::sys::signal::SIGINT,
        nix::sys::signal::SIGHUP,
        nix::sys::signal::SIGCHLD,
    ]);
    events.thread_block()?;

    rustix::process::setsid()?;
    rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
    rustix::thread::set_name(c"pm-shim")?;
    Ok(SignalFd::with_flags(&events, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?)
}

/// Makes the calling process die with the shim, for processes without a keeper.
pub(super) fn die_with_parent(shim: u32) -> io::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    let parent = rustix::process::getppid();
    if parent.map(|pid| pid.as_raw_nonzero().get().unsigned_abs()) != Some(shim) {
        // The shim died before the death signal took effect, so nothing would ever stop this process.
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(())
}
