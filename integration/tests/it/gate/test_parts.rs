//! `scripts/test --all` in parts, with the real nextest and a crate of three tests.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use integration::{PmOutput, eventually};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

const PARTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/test.d/parts.py");

/// Each test is a part of its own. It leaves a line in `runs`.
const TESTS: &str = r#"
fn note(name: &str) {
    let mut runs = std::fs::OpenOptions::new().create(true).append(true).open("runs").unwrap();
    std::io::Write::write_all(&mut runs, format!("{name}\n").as_bytes()).unwrap();
}
#[test]
fn a_fails() { note("a"); panic!("no tea") }
#[test]
fn b_waits() { note("b"); while !std::fs::exists("go").unwrap() { std::thread::park_timeout(std::time::Duration::from_millis(20)) } }
#[test]
fn c_is_skipped() { note("c"); eprintln!("SKIPPED: needs tea") }
"#;

fn write_crate(directory: &Path) -> Result<()> {
    let manifest = "[package]\nname = 'sample'\nedition = '2024'\n[lib]\npath = 'lib.rs'\n[workspace]\n";
    let settings = "[profile.default.junit]\npath = 'junit.xml'\nstore-success-output = true\n";
    fs::create_dir(directory.join(".config"))?;
    fs::write(directory.join(".config/nextest.toml"), settings)?;
    fs::write(directory.join("Cargo.toml"), manifest)?;
    Ok(fs::write(directory.join("lib.rs"), TESTS)?)
}

fn parts(directory: &Path, choice: &str) -> Command {
    let mut command = Command::new("python3");
    command.args(["-B", PARTS, "target/nextest/default", choice, "--", "--test-threads=1", "--no-fail-fast"]);
    command.current_dir(directory).env("CARGO_TARGET_DIR", directory.join("target"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("NEXTEST")) {
        command.env_remove(name);
    }
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

#[tokio::test]
async fn interrupted_run_continues_and_repeats_no_test_that_has_a_result() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let directory = directory.path();
    write_crate(directory)?;
    let runs = || fs::read_to_string(directory.join("runs")).ok();

    let first = parts(directory, "new").spawn()?;
    eventually("the second test runs", async || runs().filter(|runs| runs.ends_with("b\n"))).await?;
    let pid = first.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    kill_process(pid.context("it runs")?, Signal::INT)?;
    let interrupted = PmOutput::from(first.wait_with_output().await?);

    fs::write(directory.join("go"), "")?;
    let one_part = PmOutput::from(parts(directory, "3").output().await?);
    let continued = PmOutput::from(parts(directory, "continue").output().await?);

    for (output, code, counts) in [
        (&interrupted, 1, "0 passed, 1 failed, 0 skipped, 2 without a result\n"),
        (&one_part, 0, "0 passed, 1 failed, 1 skipped, 1 without a result\n"),
        (&continued, 1, "1 passed, 1 failed, 1 skipped, 0 without a result\n"),
    ] {
        assert!(output.code == Some(code) && output.stdout.ends_with(counts), "{output:?}");
    }
    assert!(continued.stdout.contains("no tea"), "{continued:?}");
    assert_eq!(runs().as_deref(), Some("a\nb\nc\nb\n"));
    Ok(())
}
