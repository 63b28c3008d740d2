//! Kills all descendants of the shim, whatever they do to escape.
//!
//! The shim is a subreaper: orphans become its children, so no process can leave the tree. The tree is walked from the
//! top, and every process is stopped before its children are listed, so that it cannot create more behind the walk.
//! When a walk finds no new process, all are killed. Processes that constantly replace themselves race with the walk,
//! so the walk runs at high priority, and is repeated until it wins.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags, Signal, getpid, getsid, pidfd_open, pidfd_send_signal, setpriority_process};

use crate::machine::processes::{ProcessStat, children, sleep};

/// How many walks to make before killing; a walk that finds no new process ends the round earlier.
const WALKS_MAX: usize = 64;

/// How long killed processes may take to end once no new ones appear. Only processes in uninterruptible sleep take
/// longer than a moment, and they die when they wake up.
pub(crate) const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The kernel runs a process with this priority before all ordinary ones.
const HIGHEST_PRIORITY: i32 = -20;

/// Kills all descendants of the calling process. `reap` must reap all children that have ended, and return whether
/// there are others.
///
/// # Errors
/// `TimedOut` if a killed process does not end.
pub(crate) fn kill_descendants(mut reap: impl FnMut() -> bool) -> io::Result<()> {
    raise_priority();
    let mut tree = Tree::default();
    let mut deadline = Instant::now() + EXIT_TIMEOUT;

    while reap() {
        let mut stopped_in_round = 0;
        for _ in 0..WALKS_MAX {
            let stopped_in_walk = tree.stop_all();
            stopped_in_round += stopped_in_walk;
            if stopped_in_walk == 0 {
                break;
            }
        }
        tree.kill_all();

        let now = Instant::now();
        if stopped_in_round > 0 {
            deadline = now + EXIT_TIMEOUT;
        } else if now > deadline {
            return Err(io::ErrorKind::TimedOut.into());
        } else {
            sleep();
        }
    }
    Ok(())
}

/// Gets ahead of the descendants. Without the privilege, the race takes longer.
fn raise_priority() {
    setpriority_process(None, HIGHEST_PRIORITY).ok();
    // Many kernels share the processors among sessions first, and a descendant can create any number of sessions.
    if getsid(None) == Ok(getpid()) {
        std::fs::write("/proc/self/autogroup", HIGHEST_PRIORITY.to_string()).ok();
    }
}

/// The stopped processes, by PID and start time.
#[derive(Default)]
struct Tree {
    stopped: BTreeSet<(u32, u64)>,
}

impl Tree {
    /// Walks the tree once, and stops all running processes. Returns how many were new.
    fn stop_all(&mut self) -> usize {
        let own_pid = std::process::id();
        let mut newly_stopped = 0;
        let mut unvisited = vec![own_pid];
        let mut seen = BTreeSet::from([own_pid]);

        while let Some(parent) = unvisited.pop() {
            for child in children(parent) {
                if !seen.insert(child) {
                    continue;
                }
                let Some((descriptor, stat)) = descendant(child, parent) else {
                    continue;
                };
                if !stat.is_dead() && self.stopped.insert((child, stat.start_time_ticks)) {
                    newly_stopped += 1;
                    // This fails only if the process has ended, which is fine too.
                    pidfd_send_signal(descriptor, Signal::STOP).ok();
                }
                unvisited.push(child);
            }
        }

        newly_stopped
    }

    /// Kills all stopped processes.
    fn kill_all(&self) {
        for (pid, start_time_ticks) in &self.stopped {
            signal(*pid, *start_time_ticks, Signal::KILL);
        }
    }
}

/// Opens `pid`, which was listed as a child of `parent`, if it still is, or if it has become the shim's child.
///
/// The parent is read after opening, so it proves that the pidfd refers to a descendant, not to an unrelated process
/// that has got the PID meanwhile.
fn descendant(pid: u32, parent: u32) -> Option<(OwnedFd, ProcessStat)> {
    let descriptor = open(pid)?;
    let stat = ProcessStat::read(pid).ok()?;
    let is_descendant = stat.parent == parent || stat.parent == std::process::id();
    is_descendant.then_some((descriptor, stat))
}

/// Sends a signal to `pid` if it is still the process that started at that time.
pub(super) fn signal(pid: u32, start_time_ticks: u64, signal: Signal) {
    let Some(descriptor) = open(pid) else { return };
    if ProcessStat::read(pid).is_ok_and(|stat| stat.start_time_ticks == start_time_ticks) {
        // This fails only if the process has ended, which is fine too.
        pidfd_send_signal(descriptor, signal).ok();
    }
}

fn open(pid: u32) -> Option<OwnedFd> {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw)?;
    pidfd_open(pid, PidfdFlags::empty()).ok()
}
