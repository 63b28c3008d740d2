//! Logs of past releases: each must give the very states that it gave then, for ever, because some
//! pacemakers of a group may still have that release.

use common::digest::Digest;
use pacemaker_core::State;
use pacemaker_core::command::{ApplyContext, Command};
use proptest::strategy::{Strategy as _, ValueTree as _};
use proptest::test_runner::TestRunner;

use crate::generators::ops;
use crate::machine::Machine;

/// Of the first release.
const LOG_1: &[u8] = include_bytes!("log-1.msgpack");
/// What happens in a log that is written: enough that every kind of command has an effect.
const OPS: usize = 400;

/// A command, when it was applied, and the SHA-256 of the state after it.
type Entry = (Command, ApplyContext, Digest);

#[test]
fn log_from_the_first_pm_version_replays_to_the_same_states() {
    write_if_requested();

    let log: Vec<Entry> = rmp_serde::from_slice(LOG_1).unwrap();

    let mut state = State::default();
    for (command, ctx, expected) in &log {
        let outcome = state.apply(command, ctx);
        let index = ctx.index;
        assert_eq!(
            digest_of(&state),
            *expected,
            "entry {index} gives another state: {command:?} was answered with {outcome:?}"
        );
    }
    // What that release could say is written as it wrote it.
    assert!(rmp_serde::to_vec_named(&log).unwrap() == LOG_1);
}

fn digest_of(state: &State) -> Digest {
    Digest::of(&rmp_serde::to_vec_named(state).unwrap())
}

/// Much of what can happen, as this release does it.
fn sample_log() -> Vec<Entry> {
    let mut runner = TestRunner::deterministic();
    let ops = loop {
        let ops = ops(2 * OPS).new_tree(&mut runner).unwrap().current();
        if ops.len() >= OPS {
            break ops;
        }
    };
    let mut machine = Machine::new();
    for op in &ops {
        if let Some(command) = machine.command(op) {
            let outcome = machine.apply(&command);
            assert!(outcome.is_ok() || outcome.is_err());
        }
    }
    let mut state = State::default();
    let entries = machine.log.into_iter().map(|(command, ctx)| {
        let outcome = state.apply(&command, &ctx);
        assert!(outcome.is_ok() || outcome.is_err());
        let digest = digest_of(&state);
        (command, ctx, digest)
    });
    entries.collect()
}

#[expect(
    clippy::disallowed_methods,
    reason = "the one file that a person asks this test to write"
)]
fn write_if_requested() {
    if std::env::var("GOLDEN_WRITE").is_ok() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/it/golden/log-of-this-release.msgpack"
        );
        let bytes = rmp_serde::to_vec_named(&sample_log()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
}
