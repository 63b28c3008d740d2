//! Which processes get the stop signal, with real shells and package managers.

use std::fs;

use common::application::StopSignal;
use common::time::Span;
use heart::process::shim::{ExitRecord, Specification};
use testing::{need, require};

use super::world::{Run, write_script};

/// Runs a task in a child process, and ends after it. The task lasts until the worker has had a signal and a moment
/// has passed, in which a signal to the task or a second signal would arrive.
const WORKER: &str = r#"
const task = require("child_process").spawn("sh", ["-c", "echo task began; read line; sleep 0.3"]);
task.stdout.pipe(process.stdout);
task.on("exit", (code, signal) => console.log(`task ended with ${signal ?? code}`));
for (const signal of ["SIGTERM", "SIGINT"]) {
    process.on(signal, () => {
        console.log("worker got the signal");
        if (process.argv[2] != "endless") task.stdin.end();
    });
}
"#;

/// What [`WORKER`] prints when it is stopped as it expects.
const FINISHED: &str = "task began\nworker got the signal\ntask ended with 0\n";

/// A run whose directory has the worker, and the specification of a script that starts it.
fn worker_run(script: &str) -> (Run, Specification) {
    require(&[need::NODE]);
    let run = Run::new();
    fs::write(run.directory().join("worker.js"), WORKER).unwrap();
    let mut specification = run.shell(script);
    specification.environment.insert("PATH".to_owned(), std::env::var("PATH").unwrap());
    specification.environment.insert("HOME".to_owned(), run.directory().display().to_string());
    (run, specification)
}

/// Starts a run, stops it during its task, and waits for its end.
fn stop_during_task(run: &Run, specification: &Specification) -> ExitRecord {
    run.start(specification);
    run.wait_output("task began");
    run.stop();
    run.wait_exit()
}

#[test]
fn worker_finishes_its_task_behind_any_shell() {
    for script in [
        "exec node worker.js",
        "node worker.js; echo next command",
        "exec bash -c 'true && node worker.js && echo next command'",
        "./wrapper",
        "while :; do node worker.js; done",
        "node worker.js & sleep 1000",
        "node worker.js | tee copy",
        "exec timeout 1000 node worker.js",
    ] {
        let (run, specification) = worker_run(script);
        write_script(&run.directory(), "wrapper", "node worker.js\necho next command\n");

        let record = stop_during_task(&run, &specification);

        assert_eq!(run.output(), FINISHED, "{script}");
        assert!(!record.exceeded_grace, "{script}");
        assert_eq!(run.leftovers(), Vec::<String>::new(), "{script}");
    }
}

#[test]
fn worker_finishes_its_task_behind_npm() {
    require(&[need::NPM]);
    let (run, specification) = worker_run("exec npm start --silent --no-update-notifier");
    fs::write(run.directory().join("package.json"), r#"{"scripts": {"start": "node worker.js"}}"#).unwrap();

    let record = stop_during_task(&run, &specification);

    assert_eq!(run.output(), FINISHED);
    assert!(!record.exceeded_grace);
}

#[test]
fn shell_does_not_keep_sigint_from_the_worker() {
    let (run, mut specification) = worker_run("node worker.js; echo next command");
    specification.stop_signal = StopSignal::Int;

    stop_during_task(&run, &specification);

    assert_eq!(run.output(), FINISHED);
}

#[test]
fn trap_runs_once_and_the_worker_gets_one_signal() {
    for shell in ["sh", "bash"] {
        for script in [
            "trap 'kill $!; wait; echo trap ran; exit' TERM; node worker.js & wait",
            "trap 'echo trap ran; exit' TERM; node worker.js; echo next command",
        ] {
            let (run, mut specification) = worker_run(script);
            shell.clone_into(&mut specification.arguments[0]);

            stop_during_task(&run, &specification);

            assert_eq!(run.output(), format!("{FINISHED}trap ran\n"), "{shell}: {script}");
        }
    }
}

#[test]
fn child_gets_the_signal_when_its_parent_has_ended() {
    let (run, specification) = worker_run("trap 'echo parent ended; exit' TERM; setsid node worker.js & wait");

    let record = stop_during_task(&run, &specification);

    assert_eq!(run.output(), "task began\nparent ended\nworker got the signal\ntask ended with 0\n");
    assert!(!record.exceeded_grace);
}

#[test]
fn task_that_is_too_long_gets_the_signal_before_the_deadline() {
    let (run, mut specification) = worker_run("exec node worker.js endless");
    specification.grace = Span::seconds(5);

    let record = stop_during_task(&run, &specification);

    assert_eq!(run.output(), "task began\nworker got the signal\ntask ended with SIGTERM\n");
    assert!(record.exceeded_grace);
}

#[test]
fn repeated_request_sends_no_second_signal() {
    let (run, specification) = worker_run("exec node worker.js");
    run.start(&specification);
    run.wait_output("task began");

    run.stop();
    run.wait_output("worker got the signal");
    run.stop();

    run.wait_exit();
    assert_eq!(run.output(), FINISHED);
}

#[test]
fn processes_without_a_handler_all_end_at_once() {
    let run = Run::new();
    let mut specification = run.shell("sleep 1000 & echo up; sleep 1000 | cat; echo next command");
    specification.grace = Span::seconds(3600);
    run.start(&specification);
    run.wait_output("up");

    run.stop();

    assert!(!run.wait_exit().exceeded_grace);
    assert_eq!(run.output(), "up\n");
}

/// A run with the short and the long grace period of a worker, whose script has printed `up`.
fn run_with_task_grace(script: &str) -> Run {
    let run = Run::new();
    let mut specification = run.shell(script);
    specification.grace = Span(300);
    specification.task_grace = Some(Span::seconds(3600));
    run.start(&specification);
    run.wait_output("up");
    run
}

#[test]
fn worker_that_handles_the_signal_outlasts_the_short_grace_period() {
    // A child that is forked with the trap would swallow a signal that arrives before its `exec`.
    let run = run_with_task_grace("sleep 1000 & trap 'sleep 1; echo done; exit' TERM; echo up; wait");

    run.stop();

    assert!(!run.wait_exit().exceeded_grace);
    assert!(run.output().contains("done"), "{}", run.output());
}

#[test]
fn worker_that_ignores_the_signal_gets_only_the_short_grace_period() {
    let run = run_with_task_grace("trap '' TERM; echo up; sleep 1000");

    run.stop();

    let exit = run.wait_exit();
    assert!(exit.exceeded_grace);
    assert_eq!(exit.grace, Some(Span(300)));
}
