//! Who gets the stop signal, for the trees that real applications have.

use super::Action::{AskToFinish, KillInit, Pause, Resume, Signal};
use super::*;

fn process(pid: u32, kind: ProgramKind, reaction: Reaction, children: Vec<Process>) -> Process {
    let id = ProcessId { pid, start_time_ticks: 0 };
    Process { id, kind, reaction, position: Position::Foreground, progress: Progress::Untouched, children }
}

/// A program that does not handle the signal.
fn plain(pid: u32) -> Process {
    process(pid, ProgramKind::Other, Reaction::Ends, Vec::new())
}

fn worker(pid: u32, children: Vec<Process>) -> Process {
    process(pid, ProgramKind::Other, Reaction::Handles, children)
}

fn shell(pid: u32, reaction: Reaction, children: Vec<Process>) -> Process {
    process(pid, ProgramKind::Shell, reaction, children)
}

fn npm(pid: u32, child: Process) -> Process {
    process(pid, ProgramKind::Launcher, Reaction::Handles, vec![child])
}

fn at(position: Position, process: Process) -> Process {
    Process { position, ..process }
}

fn with(progress: Progress, process: Process) -> Process {
    Process { progress, ..process }
}

fn steps_of(tree: &ProcessTree, phase: Phase) -> Vec<(u32, Action)> {
    next_steps(tree, phase).into_iter().map(|(id, action)| (id.pid, action)).collect()
}

fn steps(main: Process, phase: Phase) -> Vec<(u32, Action)> {
    steps_of(&ProcessTree { main: Some(main), orphans: Vec::new() }, phase)
}

#[test]
fn program_that_handles_the_signal_gets_it_alone() {
    let celery = worker(1, vec![worker(2, vec![plain(3)]), plain(4)]);

    assert_eq!(steps(celery, Phase::Waiting), [(1, AskToFinish)]);
}

#[test]
fn all_processes_get_the_signal_if_none_handles_it() {
    let main = npm(1, shell(2, Reaction::Ends, vec![plain(3), plain(4)]));

    assert_eq!(steps(main, Phase::Waiting), [(1, Signal), (1, Resume), (2, Signal), (3, Signal), (4, Signal)]);
}

#[test]
fn wrappers_get_the_signal_only_after_the_worker_has_ended() {
    let before = npm(1, shell(2, Reaction::Ends, vec![worker(3, vec![plain(4)])]));
    let paused = |children| npm(1, with(Progress::Paused, shell(2, Reaction::Ends, children)));
    let during = paused(vec![with(Progress::Finishing, worker(3, vec![plain(4)]))]);

    assert_eq!(steps(before, Phase::Waiting), [(3, AskToFinish), (2, Pause)]);
    assert_eq!(steps(during, Phase::Waiting), []);
    assert_eq!(steps(paused(Vec::new()), Phase::Flushing), [(1, Signal), (1, Resume), (2, Signal), (2, Resume)]);
}

#[test]
fn unknown_wrapper_without_a_handler_is_spared_but_not_paused() {
    let flock = process(1, ProgramKind::Other, Reaction::Ends, vec![worker(2, vec![plain(3)])]);

    assert_eq!(steps(flock, Phase::Waiting), [(2, AskToFinish)]);
}

#[test]
fn worker_that_has_removed_its_handler_is_still_waited_for() {
    let once = with(Progress::Finishing, process(1, ProgramKind::Other, Reaction::Ends, vec![plain(2)]));

    assert_eq!(steps(once, Phase::Waiting), []);
}

#[test]
fn every_worker_under_one_shell_gets_the_signal() {
    let children = vec![at(Position::Background, worker(2, Vec::new())), worker(3, Vec::new()), plain(4)];

    let main = shell(1, Reaction::Ends, children);

    assert_eq!(steps(main, Phase::Waiting), [(2, AskToFinish), (3, AskToFinish), (1, Pause)]);
}

#[test]
fn shell_that_ignores_the_signal_is_not_paused() {
    assert_eq!(steps(shell(1, Reaction::Ignores, vec![worker(2, Vec::new())]), Phase::Waiting), [(2, AskToFinish)]);
}

#[test]
fn trap_is_left_to_stop_the_background_programs() {
    let sleep = process(3, ProgramKind::Idle, Reaction::Ends, Vec::new());

    let main = shell(1, Reaction::Handles, vec![at(Position::Background, worker(2, Vec::new())), sleep]);

    assert_eq!(steps(main, Phase::Waiting), [(1, AskToFinish), (3, Signal)]);
}

#[test]
fn trap_comes_after_a_worker_in_the_foreground() {
    let before = shell(1, Reaction::Handles, vec![worker(2, Vec::new())]);
    let after = with(Progress::Paused, shell(1, Reaction::Handles, Vec::new()));

    assert_eq!(steps(before, Phase::Waiting), [(2, AskToFinish), (1, Pause)]);
    assert_eq!(steps(after, Phase::Flushing), [(1, AskToFinish), (1, Resume)]);
}

#[test]
fn script_with_a_trap_can_finish_its_command() {
    assert_eq!(steps(shell(1, Reaction::Handles, vec![plain(2)]), Phase::Waiting), [(1, AskToFinish)]);
}

#[test]
fn reader_of_a_pipe_outlives_the_worker() {
    let reader = || at(Position::PipeReader, worker(3, Vec::new()));
    let before = shell(1, Reaction::Ends, vec![worker(2, Vec::new()), reader()]);
    let after = || with(Progress::Paused, shell(1, Reaction::Ends, vec![reader()]));

    assert_eq!(steps(before, Phase::Waiting), [(2, AskToFinish), (1, Pause)]);
    assert_eq!(steps(after(), Phase::Flushing), []);
    assert_eq!(steps(after(), Phase::Waiting), [(3, AskToFinish)]);
}

#[test]
fn orphans_get_the_signal_after_the_main_program() {
    let orphans = || vec![worker(2, vec![plain(3)]), plain(4)];
    let before = ProcessTree { main: Some(worker(1, Vec::new())), orphans: orphans() };
    let after = ProcessTree { main: None, orphans: orphans() };
    let last = ProcessTree { main: None, orphans: vec![plain(4)] };

    assert_eq!(steps_of(&before, Phase::Waiting), [(1, AskToFinish)]);
    assert_eq!(steps_of(&after, Phase::Flushing), [(2, AskToFinish)]);
    assert_eq!(steps_of(&last, Phase::Flushing), [(4, Signal)]);
}

#[test]
fn last_call_reaches_the_children_but_neither_the_worker_nor_its_wrappers() {
    let finishing = with(Progress::Finishing, worker(3, vec![worker(4, vec![plain(5)])]));

    let main = npm(1, with(Progress::Paused, shell(2, Reaction::Ends, vec![finishing])));

    assert_eq!(steps(main, Phase::LastCall), [(4, Signal), (5, Signal)]);
}

#[test]
fn no_process_gets_the_signal_twice() {
    let stubborn = || with(Progress::Signalled, shell(1, Reaction::Ignores, Vec::new()));

    for phase in [Phase::Waiting, Phase::Flushing, Phase::LastCall] {
        assert_eq!(steps(stubborn(), phase), []);
    }
}

#[test]
fn process_1_without_a_handler_is_killed_when_its_children_have_ended() {
    let before = shell(1, Reaction::Unreachable, vec![plain(2)]);
    let after = with(Progress::Paused, shell(1, Reaction::Unreachable, Vec::new()));

    assert_eq!(steps(before, Phase::Waiting), [(1, Pause), (2, Signal)]);
    assert_eq!(steps(after, Phase::Waiting), [(1, KillInit)]);
}
