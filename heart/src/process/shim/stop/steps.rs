//! Decides which processes get the stop signal next. Pure: the process tree is an argument.

use super::programs::ProgramKind;

/// Identifies a process during one boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ProcessId {
    pub(super) pid: u32,
    pub(super) start_time_ticks: u64,
}

/// The running processes of a run.
#[derive(Debug)]
pub(super) struct ProcessTree {
    /// The main process; none once it has ended.
    pub(super) main: Option<Process>,
    /// The processes whose parents have ended.
    pub(super) orphans: Vec<Process>,
}

/// A running process with its descendants.
#[derive(Debug)]
pub(super) struct Process {
    pub(super) id: ProcessId,
    pub(super) kind: ProgramKind,
    pub(super) reaction: Reaction,
    pub(super) position: Position,
    pub(super) progress: Progress,
    pub(super) children: Vec<Self>,
}

/// How a process reacts to the stop signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reaction {
    /// It ends at once.
    Ends,
    /// It has a handler, or waits for the signal.
    Handles,
    /// It has chosen to ignore the signal.
    Ignores,
    /// It is process 1 and has no handler, so the kernel drops the signal.
    Unreachable,
}

/// How a shell has started a process. The children of other programs are in the foreground.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Position {
    /// The shell waits for the process.
    Foreground,
    /// The process was started with `&`.
    Background,
    /// The process reads from a pipe, as `tee` does in `worker | tee`.
    PipeReader,
}

/// What the stop has done to a process so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// Nothing.
    Untouched,
    /// See [`Action::Pause`].
    Paused,
    /// See [`Action::AskToFinish`].
    Finishing,
    /// See [`Action::Signal`].
    Signalled,
}

/// The phase of a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The grace period is running.
    Waiting,
    /// A program has just finished, and the readers of pipes may still have its last output.
    Flushing,
    /// The grace period is almost over.
    LastCall,
}

/// What to do to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Send the stop signal, and spare its children and the processes in front of it until it has ended.
    AskToFinish,
    /// Send the stop signal.
    Signal,
    /// Suspend a shell while its programs finish. Otherwise it would start its next command, or exit when the first
    /// program has ended, and the exit of process 1 kills all others.
    Pause,
    /// Let a suspended process continue, so that it receives the stop signal.
    Resume,
    /// Kill process 1, which the stop signal cannot reach.
    KillInit,
}

type Steps = Vec<(ProcessId, Action)>;

/// Lists what to do now, in order.
pub(super) fn next_steps(tree: &ProcessTree, phase: Phase) -> Steps {
    let mut steps = Steps::new();
    if phase == Phase::LastCall {
        for root in tree.roots() {
            signal_remaining(root, &mut steps);
        }
        return steps;
    }

    // The main program may need a daemon that it has started, so orphans come second.
    let is_waiting = ask_each(&tree.main, phase, &mut steps)
        || ask_each(&tree.orphans, phase, &mut steps)
        || tree.roots().any(Process::contains_finishing);
    if !is_waiting {
        for root in tree.roots() {
            signal_all(root, &mut steps);
        }
    }
    steps
}

/// Asks the topmost programs that handle the signal to finish. Returns true if there is a process to wait for.
fn ask(process: &Process, phase: Phase, steps: &mut Steps) -> bool {
    match process.progress {
        Progress::Finishing => return true,
        Progress::Signalled => return false,
        Progress::Untouched | Progress::Paused => {}
    }

    match (process.reaction, process.kind) {
        (Reaction::Handles, ProgramKind::Shell) => {
            ask_shell_with_trap(process, phase, steps);
            true
        }
        (Reaction::Handles, ProgramKind::Idle | ProgramKind::Other) => {
            send(process, Action::AskToFinish, steps);
            true
        }
        _ => ask_behind_wrapper(process, phase, steps),
    }
}

fn ask_each<'a>(processes: impl IntoIterator<Item = &'a Process>, phase: Phase, steps: &mut Steps) -> bool {
    let mut is_waiting = false;
    for process in processes {
        is_waiting |= ask(process, phase, steps);
    }
    is_waiting
}

/// A trap decides how the shell's background programs end. But it runs only after the command in the foreground.
fn ask_shell_with_trap(shell: &Process, phase: Phase, steps: &mut Steps) {
    if ask_each(shell.children_at(Position::Foreground), phase, steps) {
        pause(shell, steps);
        return;
    }

    send(shell, Action::AskToFinish, steps);
    for child in shell.children_at(Position::Foreground) {
        if child.kind == ProgramKind::Idle {
            send(child, Action::Signal, steps);
        }
    }
}

/// Looks behind a process that cannot be relied on to stop its children.
fn ask_behind_wrapper(wrapper: &Process, phase: Phase, steps: &mut Steps) -> bool {
    let writers = wrapper.children.iter().filter(|child| child.position != Position::PipeReader);
    let is_flushing = phase == Phase::Flushing && wrapper.children_at(Position::PipeReader).next().is_some();

    let is_waiting = ask_each(writers, phase, steps)
        || is_flushing
        || ask_each(wrapper.children_at(Position::PipeReader), phase, steps);
    if is_waiting {
        pause(wrapper, steps);
    }
    is_waiting
}

/// Signals a process and its descendants. Parents come first, so that a shell does not start its next command.
fn signal_all(process: &Process, steps: &mut Steps) {
    // Its children had the signal at the same time. Any new children are part of its cleanup.
    if process.progress == Progress::Signalled {
        return;
    }

    match process.reaction {
        Reaction::Unreachable if process.children.is_empty() => steps.push((process.id, Action::KillInit)),
        Reaction::Unreachable => pause(process, steps),
        Reaction::Ends | Reaction::Handles | Reaction::Ignores => send(process, Action::Signal, steps),
    }
    for child in &process.children {
        signal_all(child, steps);
    }
}

/// Signals all processes that have not had the signal, except those in front of a program that is finishing.
fn signal_remaining(process: &Process, steps: &mut Steps) {
    if process.progress != Progress::Signalled && !process.contains_finishing() {
        send(process, Action::Signal, steps);
    }
    for child in &process.children {
        signal_remaining(child, steps);
    }
}

fn send(process: &Process, action: Action, steps: &mut Steps) {
    steps.push((process.id, action));
    // `su` suspends itself when its shell is suspended.
    if process.progress == Progress::Paused || process.kind == ProgramKind::Launcher {
        steps.push((process.id, Action::Resume));
    }
}

/// Pauses a shell, unless its script is meant to continue. Other wrappers may have to pass on their program's output.
fn pause(process: &Process, steps: &mut Steps) {
    let is_running_shell = process.kind == ProgramKind::Shell && process.progress == Progress::Untouched;
    if is_running_shell && process.reaction != Reaction::Ignores {
        steps.push((process.id, Action::Pause));
    }
}

impl ProcessTree {
    fn roots(&self) -> impl Iterator<Item = &Process> {
        self.main.iter().chain(&self.orphans)
    }
}

impl Process {
    fn children_at(&self, position: Position) -> impl Iterator<Item = &Self> {
        self.children.iter().filter(move |child| child.position == position)
    }

    /// True if this process or one of its descendants is finishing.
    fn contains_finishing(&self) -> bool {
        self.progress == Progress::Finishing || self.children.iter().any(Self::contains_finishing)
    }
}

#[cfg(test)]
mod tests;
