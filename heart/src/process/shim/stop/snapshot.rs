//! Reads the process tree of a run from `/proc`, with everything that a stop depends on.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use rustix::process::Signal;

use super::programs::ProgramKind;
use super::running_stat;
use super::steps::{Position, Process, ProcessId, ProcessTree, Progress, Reaction};
use crate::machine::processes::{ProcessStat, all_processes, children};

/// The most processes in a snapshot, so that a fork bomb cannot delay the deadline. The others are killed at the end.
const PROCESSES_MAX: usize = 4096;

/// The kernel function of `sigwait`, which unblocks the signals that it waits for.
const SIGNAL_WAIT: &str = "sigtimedwait";

/// The run to read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) main: ProcessId,
    /// The stop signal.
    pub(super) signal: Signal,
    /// True if the main process is process 1 of its PID namespace.
    pub(super) is_init: bool,
    /// True for a command in the sandbox of a running instance, which adopts the command's orphans.
    pub(super) is_beside_instance: bool,
}

/// Reads the tree. The caller must be the run's shim.
pub(super) fn read(scope: Scope, progress: &BTreeMap<ProcessId, Progress>) -> ProcessTree {
    let mut reader = TreeReader { scope, progress, seen: BTreeSet::new() };
    let main = reader.read_known(scope.main);

    let adopted = if scope.is_beside_instance { session_members(scope.main.pid) } else { adopted_processes() };
    let mut orphans: Vec<Process> = adopted.into_iter().filter_map(|id| reader.read_known(id)).collect();
    // The walk can miss a process whose parent ends meanwhile, which must not be mistaken for its end.
    orphans.extend(progress.keys().filter_map(|id| reader.read_known(*id)));

    ProcessTree { main, orphans }
}

/// The application's processes that are children of the shim or of its keeper.
fn adopted_processes() -> Vec<ProcessId> {
    let shim = std::process::id();
    let mut adopted = Vec::new();
    let mut parents = vec![shim];

    while let Some(parent) = parents.pop() {
        for (id, stat) in children_of(parent) {
            // The keeper and the forwarder are in the shim's session, which no process of the application can join.
            if stat.session == shim {
                parents.push(id.pid);
            } else {
                adopted.push(id);
            }
        }
    }
    adopted
}

/// The processes of a session, oldest first, so that parents come before their children.
fn session_members(session: u32) -> Vec<ProcessId> {
    let mut members: Vec<ProcessId> = all_processes()
        .unwrap_or_default()
        .into_iter()
        .filter(|(_, stat)| stat.session == session)
        .map(|(pid, stat)| ProcessId { pid, start_time_ticks: stat.start_time_ticks })
        .collect();
    members.sort_by_key(|id| id.start_time_ticks);
    members
}

/// The children of a process. Each one's parent is checked, because an unrelated process may have got a listed PID.
fn children_of(parent: u32) -> Vec<(ProcessId, ProcessStat)> {
    children(parent)
        .into_iter()
        .filter_map(|pid| {
            let stat = ProcessStat::read(pid).ok().filter(|stat| stat.parent == parent)?;
            Some((ProcessId { pid, start_time_ticks: stat.start_time_ticks }, stat))
        })
        .collect()
}

struct TreeReader<'a> {
    scope: Scope,
    progress: &'a BTreeMap<ProcessId, Progress>,
    seen: BTreeSet<ProcessId>,
}

impl TreeReader<'_> {
    fn read_known(&mut self, id: ProcessId) -> Option<Process> {
        self.read_process(id, running_stat(id)?)
    }

    /// Reads a process with its descendants; none if it has ended, or is already in the snapshot.
    fn read_process(&mut self, id: ProcessId, stat: ProcessStat) -> Option<Process> {
        if stat.is_dead() || self.seen.len() >= PROCESSES_MAX || !self.seen.insert(id) {
            return None;
        }

        let kind = ProgramKind::of(&read_proc(id.pid, "cmdline"));
        let mut children: Vec<Process> =
            children_of(id.pid).into_iter().filter_map(|(child, stat)| self.read_process(child, stat)).collect();
        if kind == ProgramKind::Shell {
            let shell_input = Input::of(id.pid);
            for child in &mut children {
                child.position = position(Input::of(child.id.pid), shell_input.as_ref());
            }
        }

        Some(Process {
            id,
            kind,
            reaction: self.reaction(id, kind, stat),
            position: Position::Foreground,
            progress: self.progress.get(&id).copied().unwrap_or(Progress::Untouched),
            children,
        })
    }

    fn reaction(&self, id: ProcessId, kind: ProgramKind, stat: ProcessStat) -> Reaction {
        let signal = self.scope.signal;
        let is_init = self.scope.is_init && id == self.scope.main;
        let status = read_proc(id.pid, "status");
        let call = read_proc(id.pid, "wchan");
        let is_in = |field| has_signal(&status, field, signal);

        let is_shell = kind == ProgramKind::Shell;
        let is_handled = if is_shell {
            // Shells catch SIGINT without a trap too, and block all signals while they start a command.
            is_in("SigCgt:") && (signal != Signal::INT || is_init)
        } else {
            is_in("SigCgt:") || is_in("SigBlk:") || call.contains(SIGNAL_WAIT)
        };
        // Another thread may wait for the signal, or a running process may have just returned from `sigwait`.
        let may_wait_for_signal = !is_shell && (stat.threads > 1 || call == "0");

        if is_handled {
            Reaction::Handles
        } else if is_in("SigIgn:") {
            Reaction::Ignores
        } else if is_init && !may_wait_for_signal {
            Reaction::Unreachable
        } else {
            Reaction::Ends
        }
    }
}

/// The standard input of a process.
#[derive(PartialEq, Eq)]
struct Input {
    file: PathBuf,
    /// Whether the file was opened for reading, writing or both. Programs such as Node.js change its other flags.
    access_mode: i32,
}

impl Input {
    fn of(pid: u32) -> Option<Self> {
        let file = fs::read_link(format!("/proc/{pid}/fd/0")).ok()?;
        let details = read_proc(pid, "fdinfo/0");
        let octal_flags = details.lines().find_map(|line| line.strip_prefix("flags:"))?;
        let flags = i32::from_str_radix(octal_flags.trim(), 8).ok()?;
        Some(Self { file, access_mode: flags & libc::O_ACCMODE })
    }
}

/// How a shell has started a child, which only the child's input shows.
///
/// A command in the foreground shares the shell's input. For a command in the background, the shell opens `/dev/null`
/// for reading, whereas the shim has opened it for reading and writing.
fn position(input: Option<Input>, shell_input: Option<&Input>) -> Position {
    match input {
        Some(input) if Some(&input) == shell_input => Position::Foreground,
        Some(input) if input.file.to_string_lossy().starts_with("pipe:") => Position::PipeReader,
        Some(_) => Position::Background,
        None => Position::Foreground,
    }
}

/// A file of a process in `/proc`; empty if the process is gone.
fn read_proc(pid: u32, name: &str) -> String {
    let bytes = fs::read(format!("/proc/{pid}/{name}")).unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

/// True if a mask in the status of a process has a signal.
fn has_signal(status: &str, field: &str, signal: Signal) -> bool {
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix(field)?.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal.as_raw() - 1) & 1 == 1)
}
