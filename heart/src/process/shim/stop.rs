//! Stops the processes of a run in the order that their authors expect.
//!
//! ```text
//! npm start ──► sh -c ──► worker ──► task
//!   spared      paused    signal     spared until the worker has ended, or until shortly before the deadline
//! ```
//! A program that handles the stop signal gets it alone, because it must be able to finish its work with the help of
//! its children. The processes in front of it get the signal afterwards: they would end at once, or pass the signal on
//! a second time. If no program handles the signal, all processes get it. None gets it twice.
//!
//! A worker's long grace period lasts only while such a program is running. So a process that ignores the signal, or
//! that a finished program has left behind, is killed after 30 seconds.
//!
//! `snapshot` reads the process tree, `programs` recognizes shells and package managers, `steps` decides, and [`Stop`]
//! acts. It repeats this whenever a process has ended.

mod programs;
mod snapshot;
mod steps;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use common::grace::{SHORT_GRACE, ShorteningReason};
use common::time::Span;
use rustix::process::Signal;

use self::snapshot::Scope;
use self::steps::{Action, Phase, ProcessId, Progress, next_steps};
use super::specification::Specification;
use super::tree;
use crate::machine::processes::{ProcessIdentity, ProcessStat};
use crate::sandbox::Sandbox;

/// How often to check whether a process has ended. Most are not the shim's children, so it is not notified.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often to read the whole tree while no process ends, to find new processes.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(1);

/// How long the reader of a pipe may take to pass on the last output of a program that has ended.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// How long before the deadline the remaining children get the signal: enough to clean up, and little of a task's time.
const LAST_CALL_MAX: Duration = Duration::from_secs(2);

/// The last call takes at most one part in this many of a short grace period.
const LAST_CALL_DIVISOR: u32 = 10;

/// A stop in progress.
#[derive(Debug)]
pub(super) struct Stop {
    scope: Scope,
    started: Instant,
    /// The end of the grace period.
    deadline: Instant,
    /// How far the deadline may move while a program is finishing; none if it never moves.
    task_deadline: Option<Instant>,
    /// Why the grace period was shortened on request, if it was.
    pub(super) shortened: Option<ShorteningReason>,
    /// When the remaining children get the signal; none once they have.
    last_call: Option<Instant>,
    /// What has been done to each process that is still running.
    progress: BTreeMap<ProcessId, Progress>,
    next_snapshot: Instant,
    /// Until when the readers of pipes are left alone.
    flush_until: Instant,
    /// True if the children of a program got the signal because it was still finishing at the last call.
    pub(super) has_interrupted_work: bool,
    /// True if process 1 was killed because the stop signal cannot reach it.
    pub(super) has_killed_init: bool,
}

impl Stop {
    /// Starts the grace period. [`Self::advance`] sends the signals.
    pub(super) fn begin(specification: &Specification, main: &ProcessIdentity, signal: Signal) -> Self {
        let sandbox = specification.sandbox.as_ref();
        let scope = Scope {
            main: ProcessId { pid: main.pid, start_time_ticks: main.start_time_ticks },
            signal,
            is_init: sandbox.is_some_and(Sandbox::runs_init),
            is_beside_instance: sandbox.is_some_and(|sandbox| sandbox.beside.is_some()),
        };

        let now = Instant::now();
        let grace = if signal == Signal::KILL { Duration::ZERO } else { specification.grace.duration() };
        let task_grace = if signal == Signal::KILL { None } else { specification.task_grace };
        Self {
            scope,
            started: now,
            deadline: now + grace,
            task_deadline: task_grace.map(|task_grace| now + task_grace.duration()),
            shortened: None,
            last_call: Some(last_call_before(now + grace)),
            progress: BTreeMap::new(),
            next_snapshot: now,
            flush_until: now,
            has_interrupted_work: false,
            has_killed_init: false,
        }
    }

    /// The end of the grace period.
    pub(super) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The length of the grace period. One that has moved is rounded to seconds, because users read it.
    pub(super) fn grace(&self) -> Span {
        let grace = self.deadline.saturating_duration_since(self.started);
        let millis = u64::try_from(grace.as_millis()).unwrap_or(u64::MAX);
        let has_moved = self.task_deadline.is_some() || self.shortened.is_some();
        if has_moved && millis > SHORT_GRACE.0 { Span(millis - millis % 1_000) } else { Span(millis) }
    }

    /// Leaves only [`SHORT_GRACE`] of the grace period.
    pub(super) fn shorten_for(&mut self, reason: ShorteningReason) {
        let limit = Instant::now() + SHORT_GRACE.duration();
        if limit < self.task_deadline.unwrap_or(self.deadline) {
            self.shortened = Some(reason);
            self.shorten(limit);
        }
    }

    /// Ends the grace period no later than `limit`.
    pub(super) fn shorten(&mut self, limit: Instant) {
        self.task_deadline = self.task_deadline.map(|task_deadline| task_deadline.min(limit));
        if limit < self.deadline {
            self.deadline = limit;
            self.last_call = self.last_call.map(|last_call| last_call.min(last_call_before(limit)));
        }
    }

    /// True while a program that handles the signal has got it and is still running.
    pub(super) fn is_finishing(&self) -> bool {
        self.progress.values().any(|progress| *progress == Progress::Finishing)
    }

    /// Sends the signals that are due. Call it at least every [`POLL_INTERVAL`].
    pub(super) fn advance(&mut self) {
        let now = Instant::now();
        self.forget_ended(now);

        let is_flushing = now < self.flush_until;
        if is_flushing {
            self.take_steps(Phase::Flushing);
            self.next_snapshot = now;
        } else if self.next_snapshot <= now {
            self.take_steps(Phase::Waiting);
            self.next_snapshot = now + SNAPSHOT_INTERVAL;
        }

        self.extend_for_tasks(now);
        if self.last_call.take_if(|last_call| *last_call <= now).is_some() {
            let has_signalled = self.take_steps(Phase::LastCall);
            self.has_interrupted_work = has_signalled && self.is_finishing();
        }
    }

    /// Keeps the deadline [`SHORT_GRACE`] ahead while a program is finishing, up to the limit for tasks.
    fn extend_for_tasks(&mut self, now: Instant) {
        let Some(task_deadline) = self.task_deadline else { return };

        let deadline = task_deadline.min(now + SHORT_GRACE.duration());
        if deadline > self.deadline && self.is_finishing() {
            self.deadline = deadline;
            self.last_call = self.last_call.map(|_| last_call_before(deadline));
        }
    }

    /// Forgets the processes that have ended, and schedules a snapshot if there are any.
    fn forget_ended(&mut self, now: Instant) {
        self.progress.retain(|id, progress| {
            if running_stat(*id).is_some() {
                return true;
            }

            self.next_snapshot = now;
            if *progress == Progress::Finishing {
                self.flush_until = now + FLUSH_TIMEOUT;
            }
            false
        });
    }

    /// Reads the tree, and acts on it. Returns false if there was nothing to do.
    fn take_steps(&mut self, phase: Phase) -> bool {
        let tree = snapshot::read(self.scope, &self.progress);
        // If a process has ended meanwhile, the snapshot may lack its children. Its end causes another snapshot.
        let is_outdated = self.progress.keys().any(|id| running_stat(*id).is_none());
        if is_outdated && phase != Phase::LastCall {
            return false;
        }

        let steps = next_steps(&tree, phase);
        for (id, action) in &steps {
            let (signal, progress) = match action {
                Action::AskToFinish => (self.scope.signal, Some(Progress::Finishing)),
                Action::Signal => (self.scope.signal, Some(Progress::Signalled)),
                Action::Pause => (Signal::STOP, Some(Progress::Paused)),
                Action::Resume => (Signal::CONT, None),
                Action::KillInit => (Signal::KILL, Some(Progress::Signalled)),
            };

            tree::signal(id.pid, id.start_time_ticks, signal);
            if let Some(progress) = progress {
                self.progress.insert(*id, progress);
            }
            self.has_killed_init |= *action == Action::KillInit;
        }
        !steps.is_empty()
    }
}

/// When the remaining children get the signal, for a grace period that starts now.
fn last_call_before(deadline: Instant) -> Instant {
    let grace = deadline.saturating_duration_since(Instant::now());
    deadline - LAST_CALL_MAX.min(grace / LAST_CALL_DIVISOR)
}

/// The state of a process; none if it has ended.
fn running_stat(id: ProcessId) -> Option<ProcessStat> {
    ProcessStat::read(id.pid).ok().filter(|stat| stat.start_time_ticks == id.start_time_ticks && !stat.is_dead())
}
