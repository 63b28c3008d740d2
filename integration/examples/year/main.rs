//! A year of a small company's cluster in some minutes: what breaks clusters, and what an admin does
//! then, by the manual; run by `scripts/year`.
//!
//! Each event says what became of the requests meanwhile, how long a change had to wait, and how long it
//! took until `pm cluster status` called all well. Names of events as arguments choose some of them.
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
    let mut all = Vec::new();
    let mut is_content = true;
    for event in events {
        println!("\n{event}: {}", event.description());
        let stats = admin.run_event(event).await;
        println!("  {stats}");
        let has_failed = stats.failure.is_some();
        is_content &= !has_failed;
        all.push((event, stats));
        if has_failed && let Err(error) = admin.clean_up().await {
            println!("  it does not recover: {error:#}");
            print_log_dir(admin.finish(false));
            let next = Admin::with_new_cluster().await;
            admin = next.context("making a new cluster after a failure")?;
            is_content = true;
        }
    }
    println!("\n{}", table(&all));
    print_log_dir(admin.finish(is_content));
    let failed: Vec<String> =
        all.iter().filter(|(_, stats)| stats.failure.is_some()).map(|(event, _)| event.to_string()).collect();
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
