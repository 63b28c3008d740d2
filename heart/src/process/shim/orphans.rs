//! Kills what is left of a run after its shim was killed.
//!
//! Without the shim, there is no tree of processes any more, because orphans become children of the machine's first
//! process. They are recognized by the marks of their run: the recorded session, the run's marker in the environment,
//! the run's output pipe, or a marked ancestor.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io};

use common::id::InstanceId;
use rustix::process::{Signal, pidfd_send_signal};

use super::record::ProcessRecord;
use super::specification::{self, RUN_VARIABLE, StoredSpecification};
use super::tree::signal;
use crate::machine::processes::{ProcessIdentity, ProcessStat, all_processes, boot_id, sleep};

/// How many searches to make before killing; a search that finds no new process ends the round earlier.
const SCANS_MAX: usize = 64;

/// The time limit for everything. It takes only a moment, unless a process replaces itself faster than it is found.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// Kills everything that is left of the run of `instance` in `run_directory` after its shim was killed.
///
/// This also kills a shim that is still alive. It never touches unrelated processes: a mark must contain the run's own
/// unguessable marker, and a session must provably be the recorded one. It cannot find a process that left the
/// session, replaced its environment, closed the output pipe and lost all marked ancestors before the shim died.
///
/// # Errors
/// If `/proc` or the records are unreadable; `TimedOut` if a process does not end.
pub fn kill_tree(run_directory: &Path, instance: InstanceId) -> io::Result<()> {
    let marker = marker_of(run_directory, instance)?;
    kill_recorded(run_directory, marker.as_deref())?;
    if let Ok(stored) = StoredSpecification::read(run_directory)
        && let Some(sandbox) = stored.specification.sandbox
    {
        sandbox.clean_up();
    }
    Ok(())
}

/// Kills what is left of the run of `process`, like [`kill_tree`], but not another run that has started in the
/// directory meanwhile.
///
/// # Errors
/// The same as [`kill_tree`].
pub fn kill_tree_of(run_directory: &Path, instance: InstanceId, process: &ProcessRecord) -> io::Result<()> {
    // The record is removed before the specification is replaced. So if it still exists, the marker that was read
    // before it belongs to this run.
    let marker = marker_of(run_directory, instance)?;
    let marker = match ProcessRecord::read(run_directory)? {
        Some(record) if record == *process => marker,
        _ => None,
    };

    let is_from_this_boot = process.shim.boot_id == boot_id()?;
    let record = if is_from_this_boot { Some(process) } else { None };
    kill_run(record, marker.as_deref())
}

/// Sends a signal to a process, unless it has already exited.
pub(super) fn signal_process(process: &ProcessIdentity, signal: Signal) -> io::Result<()> {
    let Some(descriptor) = process.open_pidfd()? else {
        return Ok(());
    };
    match pidfd_send_signal(descriptor, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// Cancels a requested run that has not been answered: kills what exists of it, and makes a shim that has not started
/// yet end what it starts.
///
/// # Errors
/// The same as [`kill_tree`]. The specification may then still exist, and the caller can try again.
pub fn cancel(run_directory: &Path, instance: InstanceId) -> io::Result<()> {
    let marker = marker_of(run_directory, instance)?;
    kill_recorded(run_directory, marker.as_deref())?;
    specification::remove(run_directory)?;
    // A shim writes its record before it checks for its specification again. So if it still saw the specification, it
    // is in the record by now; otherwise, it ends on its own.
    kill_recorded(run_directory, marker.as_deref())
}

/// The marker of the run in a directory; `None` without a specification.
fn marker_of(run_directory: &Path, instance: InstanceId) -> io::Result<Option<String>> {
    let stored = match StoredSpecification::read(run_directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        stored => stored?,
    };
    if stored.specification.instance != instance {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            format!("the run belongs to instance {}, not to {instance}", stored.specification.instance),
        ));
    }
    Ok(Some(stored.marker))
}

/// Kills the recorded run of a directory, and all processes with this marker.
pub(super) fn kill_recorded(run_directory: &Path, marker: Option<&str>) -> io::Result<()> {
    let boot = boot_id()?;
    let record = ProcessRecord::read(run_directory)?.filter(|record| record.shim.boot_id == boot);
    kill_run(record.as_ref(), marker)
}

/// Kills the shim in a record of this boot, and all processes with the marks of its run.
fn kill_run(record: Option<&ProcessRecord>, marker: Option<&str>) -> io::Result<()> {
    if record.is_none() && marker.is_none() {
        return Ok(());
    }

    if let Some(record) = record {
        signal_process(&record.shim, Signal::KILL)?;
    }
    kill_marked(&RunMarkers {
        variable: marker.map(|marker| format!("{RUN_VARIABLE}={marker}").into_bytes()),
        application: record.map(|record| record.application.clone()),
        output_pipe: record.map_or(0, |record| record.output_pipe),
    })
}

fn kill_marked(markers: &RunMarkers) -> io::Result<()> {
    let deadline = Instant::now() + TIME_LIMIT;
    loop {
        let mut stopped = BTreeMap::new();
        for _ in 0..SCANS_MAX {
            let unstopped: Vec<(u32, ProcessStat)> =
                markers.find_marked()?.into_iter().filter(|(pid, _)| !stopped.contains_key(pid)).collect();
            if unstopped.is_empty() {
                break;
            }
            for (pid, stat) in unstopped {
                signal(pid, stat.start_time_ticks, Signal::STOP);
                stopped.insert(pid, stat);
            }
        }

        if stopped.is_empty() {
            return Ok(());
        }

        for (pid, stat) in &stopped {
            signal(*pid, stat.start_time_ticks, Signal::KILL);
        }
        if Instant::now() > deadline {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("{} killed processes have not ended", stopped.len()),
            ));
        }
        sleep();
    }
}

/// Running processes. Zombies are excluded, because they cannot fork and need not be killed.
type Processes = BTreeMap<u32, ProcessStat>;

/// The marks by which the processes of a run are recognized.
struct RunMarkers {
    /// `PM_RUN` with the run's marker, if known.
    variable: Option<Vec<u8>>,
    application: Option<ProcessIdentity>,
    output_pipe: u64,
}

impl RunMarkers {
    fn find_marked(&self) -> io::Result<Processes> {
        let mut processes: Processes = all_processes()?.into_iter().filter(|(_, stat)| !stat.is_dead()).collect();
        let own_pid = std::process::id();
        let mut marked: BTreeSet<u32> =
            processes.keys().copied().filter(|pid| self.in_environment(*pid) || self.holds_pipe(*pid)).collect();
        if let Some(application) = &self.application {
            marked.extend(session_of(application, &processes, &marked));
        }
        add_descendants(&processes, &mut marked);

        processes.retain(|pid, _| marked.contains(pid) && *pid != own_pid);
        Ok(processes)
    }

    fn in_environment(&self, pid: u32) -> bool {
        let Some(wanted) = &self.variable else {
            return false;
        };
        fs::read(format!("/proc/{pid}/environ"))
            .is_ok_and(|environment| environment.split(|byte| *byte == 0).any(|variable| variable == wanted))
    }

    /// Checks only standard output and error, because the application got the pipe there.
    fn holds_pipe(&self, pid: u32) -> bool {
        if self.output_pipe == 0 {
            return false;
        }

        let wanted = format!("pipe:[{}]", self.output_pipe);
        [1, 2].into_iter().any(|descriptor| {
            fs::read_link(format!("/proc/{pid}/fd/{descriptor}"))
                .is_ok_and(|target| target.as_os_str().as_bytes() == wanted.as_bytes())
        })
    }
}

/// The members of the application's session, if the session is still the recorded one.
///
/// The kernel does not reuse a session's number while it has members. It is the recorded session if its leader still
/// has the recorded identity, or if a member is marked.
fn session_of(application: &ProcessIdentity, processes: &Processes, marked: &BTreeSet<u32>) -> Vec<u32> {
    let members: Vec<u32> =
        processes.iter().filter(|(_, stat)| stat.session == application.pid).map(|(pid, _)| *pid).collect();
    let is_leader_alive =
        processes.get(&application.pid).is_some_and(|stat| stat.start_time_ticks == application.start_time_ticks);
    if is_leader_alive || members.iter().any(|member| marked.contains(member)) { members } else { Vec::new() }
}

fn add_descendants(processes: &Processes, marked: &mut BTreeSet<u32>) {
    let mut children: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for (pid, stat) in processes {
        children.entry(stat.parent).or_default().push(*pid);
    }

    let mut unvisited: Vec<u32> = marked.iter().copied().collect();
    while let Some(parent) = unvisited.pop() {
        for child in children.get(&parent).into_iter().flatten() {
            if marked.insert(*child) {
                unvisited.push(*child);
            }
        }
    }
}
