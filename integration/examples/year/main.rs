//! Simulates a year of a small company's cluster in a few minutes: the events that break clusters, and what an
//! administrator does about them according to the manual. It is run by `scripts/year`.
//!
//! For each event, it reports how requests fared, how long a change had to wait, and how long it took until
//! `pm cluster status` reported no problem. To run only some events, pass their names as arguments.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a report is the program's result")]

mod admin;
mod changes;
mod event;
mod figures;
mod instances;
mod machines;
mod network;
mod pacemakers;
mod storage;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};

use self::admin::Admin;
use self::event::Event;
use self::figures::table;

#[tokio::main]
async fn main() -> Result<ExitCode> {
    let events = Event::select(std::env::args().skip(1))?;
    let mut admin = Admin::with_new_cluster().await?;

    let mut results = Vec::new();
    let mut has_passed = true;
    for event in events {
        println!("\n{event}: {}", event.description());
        let stats = admin.run_event(event).await;
        println!("  {stats}");
        let has_failed = stats.failure.is_some();
        has_passed &= !has_failed;
        results.push((event, stats));
        if has_failed && let Err(error) = admin.clean_up().await {
            println!("  it does not recover: {error:#}");
            print_log_dir(admin.finish(false));
            admin = Admin::with_new_cluster().await.context("making a new cluster after a failure")?;
            has_passed = true;
        }
    }

    println!("\n{}", table(&results));
    print_log_dir(admin.finish(has_passed));

    let failed: Vec<String> =
        results.iter().filter(|(_, stats)| stats.failure.is_some()).map(|(event, _)| event.to_string()).collect();
    if failed.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    eprintln!("not as it should be: {}", failed.join(", "));
    Ok(ExitCode::FAILURE)
}

fn print_log_dir(directory: Option<PathBuf>) {
    if let Some(directory) = directory {
        println!("the logs of all machines are in {}", directory.display());
    }
}
