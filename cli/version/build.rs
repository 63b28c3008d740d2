//! Determines the version that `pm --version` prints: `0.1.0+20261226.0603.52448c35`, with the time (UTC) and the ID of
//! the commit. Later versions sort after earlier ones, also for `dpkg`.
//!
//! An unoptimized build is `0.1.0+dev`, because every commit would otherwise compile it again.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is_optimized = env::var("OPT_LEVEL").is_ok_and(|level| level != "0");
    let commit = if is_optimized { commit() } else { None };

    let version = env!("CARGO_PKG_VERSION");
    let build = commit.as_deref().unwrap_or("dev");
    println!("cargo::rustc-env=PM_VERSION={version}+{build}");
}

/// The time and ID of the current commit; none outside a repository.
fn commit() -> Option<String> {
    let history = git(&["rev-parse", "--path-format=absolute", "--git-path", "logs/HEAD"])?;
    println!("cargo::rerun-if-changed={history}");
    git(&["log", "-1", "--abbrev=8", "--date=format-local:%Y%m%d.%H%M", "--format=%cd.%h"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).env("TZ", "UTC").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
