//! Runs a command under `ptrace`. A seccomp filter stops it only at the calls that matter.
#![expect(unsafe_code, reason = "the wrappers of nix fail for the real-time signals that C libraries use")]

use std::ffi::OsString;
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use libc::{c_int, c_long, pid_t};
use seccompiler::SeccompAction;

use super::accesses::{Accesses, Effect, Obstacle};
use super::calls::{self, Call};
use crate::sandbox::filter_calls;

/// The time to wait for child processes after the command has exited. esbuild, for example, exits shortly afterwards.
const HELPERS_TIMEOUT: Duration = Duration::from_millis(500);
/// Shells report the death by a signal as this number plus the signal.
const SIGNAL_STATUS: c_int = 128;
const OPTIONS: c_int = libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_EXITKILL;
/// The request `PTRACE_GET_SYSCALL_INFO`, which the C library's list lacks for some targets.
const GET_SYSCALL_INFO: c_long = 0x420e;

/// The kernel's `ptrace_syscall_info`, as it is at a stop for seccomp.
#[repr(C)]
#[derive(Default)]
struct CallInfo {
    header: [u64; 3],
    number: c_long,
    arguments: [u64; 6],
}

/// A running command, with all processes that it starts.
pub(super) struct TracedCommand {
    pid: pid_t,
}

impl TracedCommand {
    /// Starts a command. If this machine forbids tracing, the command runs anyway, and `accesses` gets the reason.
    pub(super) fn start(command: &[OsString], accesses: &mut Accesses<'_>) -> io::Result<Self> {
        let child = Command::new("/proc/self/exe")
            .args(env::args_os().nth(1))
            .arg("--")
            .args(command)
            .stdin(Stdio::null())
            .stdout(io::stderr().as_fd().try_clone_to_owned()?)
            .spawn()?;
        let pid = pid_t::try_from(child.id()).map_err(io::Error::other)?;

        wait(pid, libc::WUNTRACED)?;
        if let Err(error) = request(libc::PTRACE_SEIZE, pid, OPTIONS) {
            accesses.add_obstacle(Obstacle::Unobservable(error.to_string()));
        }
        // SAFETY: this call uses no memory.
        check(unsafe { libc::kill(pid, libc::SIGCONT) }.into())?;
        Ok(Self { pid })
    }

    /// Records what the command does, and returns its exit status.
    pub(super) fn wait(&mut self, accesses: &mut Accesses<'_>) -> io::Result<c_int> {
        let status = loop {
            let Some((thread, status)) = wait(-1, 0)? else { continue };
            if libc::WIFSTOPPED(status) {
                record_and_resume(thread, status, accesses);
            } else if thread == self.pid {
                break status;
            }
        };

        let deadline = Instant::now() + HELPERS_TIMEOUT;
        loop {
            match wait(-1, libc::WNOHANG) {
                Err(error) if error.raw_os_error() == Some(libc::ECHILD) => break,
                Err(error) => return Err(error),
                Ok(Some((thread, status))) if libc::WIFSTOPPED(status) => record_and_resume(thread, status, accesses),
                Ok(_) => thread::yield_now(),
            }
            if Instant::now() > deadline {
                accesses.add_obstacle(Obstacle::RemainingProcess);
                break;
            }
        }
        Ok(if libc::WIFEXITED(status) { libc::WEXITSTATUS(status) } else { SIGNAL_STATUS + libc::WTERMSIG(status) })
    }

    /// Lets the remaining processes run until they end. Their filter makes their calls fail without a tracer.
    pub(super) fn serve_remaining_processes(self) -> io::Result<()> {
        loop {
            match wait(-1, 0) {
                Err(error) if error.raw_os_error() == Some(libc::ECHILD) => return Ok(()),
                Err(error) => return Err(error),
                Ok(Some((thread, status))) if libc::WIFSTOPPED(status) => drop(resume(thread, status)),
                Ok(_) => {}
            }
        }
    }
}

/// Waits for the tracer, and replaces this process with the command. Returns only if that fails.
pub(super) fn become_command(command: &[OsString]) -> io::Error {
    let Some((program, arguments)) = command.split_first() else { return io::ErrorKind::InvalidInput.into() };
    match wait_for_tracer() {
        Ok(()) => Command::new(program).args(arguments).exec(),
        Err(error) => error,
    }
}

fn wait_for_tracer() -> io::Result<()> {
    // SAFETY: this call uses no memory.
    check(unsafe { libc::raise(libc::SIGSTOP) }.into())?;
    if fs::read_to_string("/proc/self/status")?.contains("\nTracerPid:\t0\n") {
        return Ok(());
    }

    // A ring could open files without a system call. Programs fall back to ordinary calls.
    filter_calls([libc::SYS_io_uring_setup], SeccompAction::Errno(libc::ENOSYS.unsigned_abs()))?;
    filter_calls(calls::numbers(), SeccompAction::Trace(0))
}

fn record_and_resume(thread: pid_t, status: c_int, accesses: &mut Accesses<'_>) {
    let recorded = match event(status) {
        _ if accesses.obstacle.is_some() => Ok(()),
        libc::PTRACE_EVENT_SECCOMP => record_call(thread, accesses),
        libc::PTRACE_EVENT_EXEC => record_program(thread, accesses),
        _ => Ok(()),
    };

    // A thread that cannot be resumed has been killed, so it will not make its call.
    if resume(thread, status).is_ok()
        && let Err(obstacle) = recorded
    {
        accesses.add_obstacle(obstacle);
    }
}

fn record_call(thread: pid_t, accesses: &mut Accesses<'_>) -> Result<(), Obstacle> {
    let mut info = CallInfo::default();
    let size = size_of::<CallInfo>();
    // SAFETY: the kernel writes at most `size` bytes, and `CallInfo` is valid with any bytes.
    check(unsafe { libc::syscall(libc::SYS_ptrace, GET_SYSCALL_INFO, c_long::from(thread), size, &raw mut info) })?;

    let read_memory = |address, length| read_memory(thread, address, length);
    Call { thread, number: info.number, arguments: info.arguments, read_memory: &read_memory }.record(accesses)
}

/// Records the program that has started. For a script, that is its interpreter, which the kernel has opened itself.
fn record_program(thread: pid_t, accesses: &mut Accesses<'_>) -> Result<(), Obstacle> {
    accesses.add(&fs::read_link(Path::new("/proc").join(thread.to_string()).join("exe"))?, Effect::Read)
}

fn resume(thread: pid_t, status: c_int) -> io::Result<()> {
    let signal = libc::WSTOPSIG(status);
    match event(status) {
        0 => request(libc::PTRACE_CONT, thread, signal),
        // A signal has stopped the process, which must stay stopped until another one continues it.
        libc::PTRACE_EVENT_STOP if signal != libc::SIGTRAP => request(libc::PTRACE_LISTEN, thread, 0),
        _ => request(libc::PTRACE_CONT, thread, 0),
    }
}

/// The reason for a stop; 0 for a signal.
const fn event(status: c_int) -> c_int {
    status >> 16
}

/// Makes a request of `ptrace` whose data is a number.
fn request(request: impl Into<c_long>, thread: pid_t, data: c_int) -> io::Result<()> {
    let no_address: c_long = 0;
    // SAFETY: the requests of this module that come here use no memory.
    let result = unsafe {
        libc::syscall(libc::SYS_ptrace, request.into(), c_long::from(thread), no_address, c_long::from(data))
    };
    check(result).map(drop)
}

/// Waits for a thread to stop or end, and returns it with its status; none if no thread has.
fn wait(pid: pid_t, flags: c_int) -> io::Result<Option<(pid_t, c_int)>> {
    let mut status = 0;
    // SAFETY: the pointer is valid for one integer.
    let thread = unsafe { libc::waitpid(pid, &raw mut status, flags | libc::__WALL) };
    check(thread.into())?;
    Ok((thread != 0).then_some((thread, status)))
}

fn read_memory(thread: pid_t, address: u64, length: u64) -> io::Result<Vec<u8>> {
    let address = usize::try_from(address).map_err(io::Error::other)?;
    let mut bytes = vec![0_u8; usize::try_from(length).map_err(io::Error::other)?];
    let local = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
    let remote = libc::iovec { iov_base: std::ptr::without_provenance_mut(address), iov_len: bytes.len() };

    // SAFETY: `local` describes `bytes`, and the kernel checks `remote`, which is in another process.
    let count = unsafe { libc::process_vm_readv(thread, &raw const local, 1, &raw const remote, 1, 0) };
    bytes.truncate(usize::try_from(count).map_err(|_| io::Error::last_os_error())?);
    Ok(bytes)
}

fn check(result: c_long) -> io::Result<c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}
