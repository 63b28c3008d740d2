//! The parts of `scripts/test`: builds of single crates, the tests that settings name, and the summaries.

use std::collections::BTreeSet;
use std::process::Command;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn output(command: &mut Command) -> String {
    let output = command.current_dir(REPOSITORY).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The libraries of a selection of crates, each with its features.
fn libraries(selection: &str) -> BTreeSet<String> {
    let tree = output(
        Command::new(env!("CARGO"))
            .args(["tree", "--frozen", "--prefix=none", "--format={p} {f}"])
            .args(selection.split(' ')),
    );
    tree.lines()
        .filter(|line| !line.is_empty() && !line.contains("(/"))
        .map(|line| line.replace("(*)", "").trim().to_owned())
        .collect()
}

#[test]
fn the_sample_and_the_tests_of_each_crate_share_their_libraries() {
    let all = libraries("--workspace");
    let selected = libraries("--package=workspace-features --edges=no-dev");

    let different: Vec<_> = all.symmetric_difference(&selected).collect();

    assert!(different.is_empty(), "update integration/features/Cargo.toml: {different:#?}");
}

#[test]
fn every_test_that_the_tiers_name_exists() {
    let tiers = std::fs::read_to_string(format!("{REPOSITORY}/.config/nextest.toml")).unwrap();
    let tests = output(Command::new(std::env::current_exe().unwrap()).arg("--list"));

    let names = tiers.split("test(#").skip(1).map(|rest| rest.split(['*', ')']).next().unwrap());
    let missing: Vec<_> = names.filter(|name| !tests.lines().any(|test| test.starts_with(name))).collect();

    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn gate_has_a_test_of_each_promise() {
    let manual = std::fs::read_to_string(format!("{REPOSITORY}/docs/development/testing.md")).unwrap();
    let tests = output(Command::new(std::env::current_exe().unwrap()).arg("--list"));

    let mut promises = BTreeSet::new();
    for row in manual.lines() {
        let ["|", promise, "|", name, "|", "gate", ..] = row.split(' ').collect::<Vec<_>>()[..] else {
            continue;
        };
        let listed = format!("gate::{}: test", name.trim_matches('`'));
        assert!(tests.contains(&listed), "{name} is not in the gate");
        promises.insert(promise);
    }

    assert_eq!(promises, ["1", "2", "3", "4", "5"].into());
}

#[test]
fn the_summary_counts_skips_and_explains_retries_and_failures() {
    let report = tempfile::NamedTempFile::new().unwrap();
    let cases = r#"<testsuites><testsuite>
        <testcase classname="c" name="good"/>
        <testcase classname="c" name="bad"><failure/><system-err>a log&#10;Error: no tea&#10;Stack backtrace:&#10;0: main</system-err></testcase>
        <testcase classname="c" name="lucky"><flakyFailure message="timed out"/></testcase>
        <testcase classname="c" name="idle"><system-err>SKIPPED: needs tea: boil water</system-err></testcase>
    </testsuite></testsuites>"#;
    std::fs::write(&report, cases).unwrap();

    let summary = output(Command::new("python3").arg("scripts/test.d/summary.py").arg(report.path()));

    assert!(summary.contains("1  tea: boil water"), "{summary}");
    assert!(summary.contains("c bad\n      Error: no tea\n\n"), "{summary}");
    assert!(summary.contains("c lucky: timed out"), "{summary}");
    assert!(summary.ends_with("2 passed, 1 failed, 1 skipped\n"), "{summary}");
}

/// A2
#[tokio::test]
async fn cluster_ends_with_the_thread_of_its_test_even_without_a_destructor() -> anyhow::Result<()> {
    let runtime = tokio::runtime::Handle::current();
    let test = std::thread::spawn(move || runtime.block_on(integration::DevProcess::start()));

    let mut dev = tokio::task::spawn_blocking(|| test.join().unwrap()).await??;

    assert_eq!(dev.ended().await?, Some(0));
    dev.mark_passed();
    Ok(())
}

#[test]
fn smoke_tier_fails_unless_every_listed_test_has_reported() {
    let summary = |listed: u32| {
        let lines = r"['test result: ok. 2 passed; 0 failed\n', 'running 1 test\n']";
        let program = format!("import smoke; print(smoke.summarize({listed}, {lines}))");
        output(Command::new("python3").args(["-Bc", &program]).env("PYTHONPATH", "scripts/test.d"))
    };

    assert!(summary(2).ends_with("2 passed, 0 failed\nTrue\n"));
    assert!(summary(3).ends_with("2 passed, 1 failed\nFalse\n"));
}
