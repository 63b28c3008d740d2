//! Stops the processes of runs for a moment, and makes sure that they continue.
//!
//! This uses SIGSTOP instead of the freezer of control groups, which ordinary users and many containers lack. Parents
//! stop first and continue last, so none sees a stopped child. A guard, `pm shim thaw`, learns of each process before
//! it is stopped, and lets all continue if the agent dies or hangs.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Instant;

use common::freeze::FREEZE_LIMIT;
use rustix::process::Signal;

use super::record::ProcessRecord;
use super::tree::signal;
use crate::machine::processes::{ProcessStat, children, sleep};

/// The argument of `pm shim` that starts the guard.
pub(super) const GUARD_ARGUMENT: &str = "thaw";
/// The children of a shim that are not the application's.
const OWN_PROCESSES: [&str; 2] = ["pm-keeper\n", "pm-forwarder\n"];

/// A process, which its start time tells apart from a later process with the same PID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Process {
    pid: u32,
    start_time_ticks: u64,
}

/// Stopped processes, which continue when this is dropped.
pub(crate) struct FrozenProcesses {
    stopped: Vec<Process>,
    seen: BTreeSet<Process>,
    guard: Child,
}

impl FrozenProcesses {
    /// Blocks until all processes of these runs have stopped.
    pub(crate) fn stop(runs: &[ProcessRecord], pm: &Path, deadline: Instant) -> io::Result<Self> {
        let guard = Command::new(pm).args(["shim", GUARD_ARGUMENT]).stdin(Stdio::piped()).process_group(0).spawn()?;
        let mut frozen = Self { stopped: Vec::new(), seen: BTreeSet::new(), guard };

        // Orphans move to a parent that the walk has passed, so it is repeated until it finds nothing new.
        loop {
            let seen_before = frozen.seen.len();
            let mut generation: Vec<u32> = runs.iter().flat_map(first_processes).collect();
            while !generation.is_empty() {
                generation.iter().try_for_each(|pid| frozen.stop_one(*pid))?;
                while Instant::now() < deadline && generation.iter().copied().any(is_running) {
                    sleep();
                }
                if Instant::now() >= deadline {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                generation = generation.into_iter().flat_map(children).collect();
            }
            if frozen.seen.len() == seen_before {
                return Ok(frozen);
            }
        }
    }

    fn stop_one(&mut self, pid: u32) -> io::Result<()> {
        let start_time_ticks = ProcessStat::read(pid).map_or(0, |stat| stat.start_time_ticks);
        let process = Process { pid, start_time_ticks };

        // A process that a user has stopped stays stopped afterwards.
        if self.seen.insert(process) && is_running(pid) {
            let guard = self.guard.stdin.as_mut().ok_or(io::ErrorKind::BrokenPipe)?;
            guard.write_all(format!("{pid} {start_time_ticks}\n").as_bytes())?;
            self.stopped.push(process);
            signal(pid, start_time_ticks, Signal::STOP);
        }
        Ok(())
    }
}

impl Drop for FrozenProcesses {
    fn drop(&mut self) {
        resume(&self.stopped);
        if let Err(error) = self.guard.kill().and_then(|()| self.guard.wait()) {
            tracing::warn!(%error, "could not end the guard of a freeze");
        }
    }
}

/// The body of the guard: lets the processes on standard input continue when the input ends, or at the limit.
pub(super) fn guard() {
    let deadline = Instant::now() + FREEZE_LIMIT;
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));

    let lines = std::iter::from_fn(|| receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())).ok());
    let processes = lines.filter_map(|line| {
        let (pid, start) = line.split_once(' ')?;
        Some(Process { pid: pid.parse().ok()?, start_time_ticks: start.parse().ok()? })
    });
    resume(&processes.collect::<Vec<_>>());
}

fn resume(processes: &[Process]) {
    for process in processes.iter().rev() {
        signal(process.pid, process.start_time_ticks, Signal::CONT);
    }
}

/// The processes of a run whose parents are ours.
fn first_processes(run: &ProcessRecord) -> Vec<u32> {
    if !run.shim.is_alive() {
        return Vec::new();
    }
    let is_own = |pid: u32| {
        fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| OWN_PROCESSES.contains(&name.as_str()))
    };
    children(run.shim.pid).into_iter().flat_map(|pid| if is_own(pid) { children(pid) } else { vec![pid] }).collect()
}

/// True if a thread of the process has neither stopped nor ended. A thread only stops after the write that it is in.
fn is_running(pid: u32) -> bool {
    fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|thread| ProcessStat::read(thread.file_name().to_str()?.parse().ok()?).ok())
        .any(|stat| !b"TtZXx".contains(&stat.state))
}
