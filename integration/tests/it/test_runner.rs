//! The parts of `scripts/test` and the gate: builds of single crates, the choice of tests, the deadline and the summary.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn output(command: &mut Command) -> String {
    let output = command.current_dir(REPOSITORY).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The libraries of a selection of crates, each with its features.
fn libraries(selection: &str) -> BTreeSet<String> {
    let tree = output(Command::new(env!("CARGO")).args([
        "tree",
        "--frozen",
        "--prefix=none",
        "--format={p} {f}",
        selection,
    ]));
    let lines = tree
        .lines()
        .filter(|line| !line.is_empty() && !line.contains("(/"));
    lines
        .map(|line| line.replace("(*)", "").trim().to_owned())
        .collect()
}

#[test]
fn a_build_of_one_crate_reuses_the_libraries_of_the_whole_build() {
    let (all, selected) = (
        libraries("--workspace"),
        libraries("--package=workspace-features"),
    );

    let different: Vec<_> = all.symmetric_difference(&selected).collect();

    assert!(
        different.is_empty(),
        "update integration/features/Cargo.toml: {different:#?}"
    );
}

#[test]
fn every_test_that_the_tiers_name_exists() {
    let tiers = std::fs::read_to_string(format!("{REPOSITORY}/.config/nextest.toml")).unwrap();
    let tests = output(Command::new(std::env::current_exe().unwrap()).arg("--list"));

    let names = tiers
        .split("test(#")
        .skip(1)
        .map(|rest| rest.split(['*', ')']).next().unwrap());
    let missing: Vec<_> = names
        .filter(|name| !tests.lines().any(|test| test.starts_with(name)))
        .collect();

    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn the_summary_counts_skips_and_explains_retries_and_failures() {
    let report = tempfile::NamedTempFile::new().unwrap();
    let cases = r#"<testsuites><testsuite>
        <testcase classname="c" name="good"/>
        <testcase classname="c" name="bad"><failure/><system-err>a log&#10;Error: no tea&#10;Stack backtrace:&#10;0: main</system-err></testcase>
        <testcase classname="c" name="lucky"><flakyFailure message="timed out"/></testcase>
        <testcase classname="c" name="idle"><system-err>SKIPPED: needs tea: boil water</system-err></testcase>
        <testcase classname="c" name="late"><system-err>LEFT OUT: no time</system-err></testcase>
    </testsuite></testsuites>"#;
    std::fs::write(&report, cases).unwrap();

    let summary = output(
        Command::new("python3")
            .arg("scripts/test.d/summary.py")
            .arg(report.path()),
    );

    assert!(summary.contains("1  tea: boil water"), "{summary}");
    assert!(
        summary.contains("c bad\n      Error: no tea\n\n"),
        "{summary}"
    );
    assert!(summary.contains("c lucky: timed out"), "{summary}");
    assert!(
        summary.ends_with("2 passed, 1 failed, 1 skipped\n"),
        "{summary}"
    );
}

#[test]
fn gate_runs_compatibility_and_changed_tests_always_and_each_other_test_in_one_of_three_turns() {
    let program = "
import gate, json
tests = ['cluster_admin::releases::old', 'keep::a', 'catalog::b', 'keep::more::c'] + [f'logs::{n}' for n in range(9)]
files = ['integration/tests/it/keep.rs', 'integration/tests/it/catalog/gitea.py', 'docs/logs.rs']
print(json.dumps([gate.choose(tests, files, turn) for turn in range(3)]))";

    let mut python = Command::new("python3");
    let printed = output(
        python
            .args(["-Bc", program])
            .env("PYTHONPATH", "scripts/test.d"),
    );

    let turns: Vec<BTreeMap<String, Vec<String>>> = serde_json::from_str(&printed).unwrap();
    for turn in &turns {
        assert_eq!(turn["compatibility"], ["cluster_admin::releases::old"]);
        assert_eq!(turn["changed"], ["catalog::b", "keep::a"]);
    }
    let rotated: Vec<_> = turns.iter().flat_map(|turn| &turn["rotation"]).collect();
    assert_eq!(
        (rotated.len(), BTreeSet::from_iter(rotated).len()),
        (10, 10)
    );
}

#[test]
fn no_test_starts_after_the_deadline_except_for_a_retry() {
    let runs = |deadline, attempt| {
        let mut wrapper = Command::new(format!("{REPOSITORY}/scripts/test.d/before-deadline"));
        wrapper.envs([("PM_TEST_DEADLINE", deadline), ("NEXTEST_ATTEMPT", attempt)]);
        output(wrapper.args(["echo", "ran"])) == "ran\n"
    };

    assert!(runs("", "1") && runs("99999999999", "1"));
    assert!(!runs("1", "1"));
    assert!(runs("1", "2"));
}
