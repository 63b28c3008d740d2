//! Slots over ten years in five zones, against a program that finds them by brute force.
//!
//! The reference is `cron_reference.py` beside this file: it shares no code with us, not even the
//! time zones, which it takes from Python's `zoneinfo` and the system's `tzdata`. The years lie in
//! the past, so that all versions of the database agree on them.

#![expect(clippy::disallowed_types, reason = "the reference is another program, which this test starts")]

use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Output, Stdio};

use common::cron::{Schedule, Zone};
use common::time::Timestamp;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use testing::need;

use crate::generators::expression;

/// Two zones with an hour of daylight saving, under the rules of different continents; a zone with half an hour; a zone
/// without daylight saving that is 5:45 ahead; and a zone that has winter time only in the weeks of Ramadan.
const ZONES: [&str; 5] =
    ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kathmandu", "Africa/Casablanca"];

/// How many expressions are compared in each zone.
const EXPRESSIONS: usize = 200;

/// How many searches begin in each window, in addition to the searches that begin at its slots.
const PROBES: u64 = 50;

/// The exit code of the reference when it has no time zones.
const NO_ZONES: i32 = 77;

const MINUTE_MS: u64 = 60_000;

/// The same expressions every time.
fn expressions() -> Vec<String> {
    let mut runner = TestRunner::deterministic();
    let expression = expression();
    let mut expressions: Vec<String> =
        ["* * * * *", "30 2 * * *", "0,15,30,45 1-3 * * *", "%90 * * * *"].map(str::to_owned).into();
    while expressions.len() < EXPRESSIONS {
        let text = expression.new_tree(&mut runner).unwrap().current();
        if Schedule::parse(&text).is_ok() {
            expressions.push(text);
        }
    }
    expressions
}

fn run_reference(queries: &str) -> Output {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/cron_reference.py");
    let mut reference =
        Command::new("python3").arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();

    // The reference reads all queries before it answers. If it exits early, the write may fail; its status says why.
    let written = reference.stdin.take().unwrap().write_all(queries.as_bytes());
    let output = reference.wait_with_output().unwrap();
    assert!(written.is_ok() || !output.status.success(), "{written:?}");
    output
}

/// Compares the slots of `FROM:TO:SLOT SLOT …`, in minutes, and returns their number.
fn compare(query: &str, schedule: &Schedule, zone: &Zone, window: &str) -> usize {
    let mut parts = window.splitn(3, ':');
    let mut part = || parts.next().unwrap();
    let from: u64 = part().parse().unwrap();
    let to: u64 = part().parse().unwrap();
    let expected: Vec<Timestamp> =
        part().split_ascii_whitespace().map(|minute| Timestamp(minute.parse::<u64>().unwrap() * MINUTE_MS)).collect();
    let end = Timestamp(to * MINUTE_MS);

    let mut after = Timestamp(from * MINUTE_MS);
    let mut remaining = expected.iter();
    loop {
        let next = schedule.next_after(after, zone).filter(|slot| *slot <= end);
        assert_eq!(next, remaining.next().copied(), "{query} after {after}");
        let Some(slot) = next else {
            break;
        };
        after = slot;
    }

    let step = (to - from) * MINUTE_MS / PROBES;
    for probe in 0..PROBES {
        let after = Timestamp(from * MINUTE_MS + probe * step + probe);
        let next = expected.partition_point(|slot| *slot <= after);
        assert_eq!(
            schedule.next_after(after, zone).filter(|slot| *slot <= end),
            expected.get(next).copied(),
            "{query} after {after}"
        );
    }

    expected.len()
}

mod gate {
    use super::*;

    #[test]
    fn ten_years_of_slots_match_the_reference() {
        let expressions = expressions();
        let mut queries = String::new();
        for zone in ZONES {
            for expression in &expressions {
                writeln!(queries, "{zone}|{expression}").unwrap();
            }
        }

        let output = run_reference(&queries);
        if output.status.code() == Some(NO_ZONES) {
            need::TIME_ZONES.skip();
        }
        assert!(output.status.success(), "{}", output.status);
        let answers = String::from_utf8(output.stdout).unwrap();

        let mut compared = 0;
        assert_eq!(answers.lines().count(), queries.lines().count());
        for (query, answer) in queries.lines().zip(answers.lines()) {
            let (zone, expression) = query.split_once('|').unwrap();
            let zone = Zone::parse(zone).unwrap();
            let schedule = Schedule::parse(expression).unwrap();
            for window in answer.split(';') {
                compared += compare(query, &schedule, &zone, window);
            }
        }
        assert!(compared > 100_000, "only {compared} slots were compared");
        println!("compared {compared} slots");
    }
}
