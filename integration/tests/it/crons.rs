//! Crons: they fire at minutes of the wall clock, and the application records each call.

mod by_hand;
mod commands;
mod death;
mod metacharacters;
mod minute;
mod sleep;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::api::{CronRunState, CronRunView, CronView};
use integration::{Call, DevOptions, DevProcess, PmOutput, Receiver, Slot, eventually};

/// The application of all these tests.
const APP: &str = "chores";
/// A schedule that fires once a year, for crons that the test starts itself.
const MANUAL: &str = "59 23 31 12 *";
/// Longer than a test needs to prepare for its scheduled minute, even on two busy cores.
const PREPARATION: Duration = Duration::from_secs(35);

/// Starts a cluster whose clock is set for a slot.
async fn start_before(slot: Slot) -> Result<DevProcess> {
    DevProcess::start_with(DevOptions { seconds_ahead: slot.seconds_ahead(), ..DevOptions::default() }).await
}

/// Runs a command and reads its JSON.
async fn pm_json<T: serde::de::DeserializeOwned>(dev: &DevProcess, arguments: &[&str]) -> Result<T> {
    let arguments = [arguments, &["--format", "json"]].concat();
    dev.pm(&arguments).await?.success()?.json()
}

async fn history(dev: &DevProcess, cron: &str) -> Result<Vec<CronRunView>> {
    pm_json(dev, &["cron", "history", APP, cron, "-n", "50"]).await
}

async fn list(dev: &DevProcess) -> Result<Vec<CronView>> {
    pm_json(dev, &["cron", "list", APP]).await
}

async fn cron_run(dev: &DevProcess, cron: &str) -> Result<PmOutput> {
    dev.pm(&["cron", "run", APP, cron]).await
}

/// The newest record of a cron once it will not change any more.
async fn finished_run(dev: &DevProcess, cron: &str) -> Result<CronRunView> {
    eventually(&format!("the newest run of {cron} has ended"), || async {
        let newest = history(dev, cron).await.ok()?.into_iter().next()?;
        newest.state.is_final().then_some(newest)
    })
    .await
}

/// Waits until a URI has been called at least `times` times.
async fn wait_for_calls(receiver: &Receiver, uri: &str, times: usize) -> Result<Vec<Call>> {
    eventually(&format!("{uri} is called {times} times"), || async {
        let calls = receiver.calls_of(uri).ok()?;
        (calls.len() >= times).then_some(calls)
    })
    .await
}

/// Checks that the cluster's record of a run matches the calls that the application received.
fn check_matches(run: &CronRunView, calls: &[Call]) -> Result<()> {
    let calls: Vec<&Call> = calls.iter().filter(|call| call.run == run.id.0).collect();
    let attempts: Vec<u32> = calls.iter().map(|call| call.attempt).collect();
    let expected: Vec<u32> = (1..=run.attempts).collect();
    ensure!(attempts == expected, "{run:?} was recorded, and {calls:?} arrived");

    for call in &calls {
        ensure!(call.is_signed, "not signed: {call:?}");
        ensure!(call.scheduled == run.scheduled.to_string(), "{call:?}");
    }

    if run.state == CronRunState::Succeeded {
        let last = calls.last().context("what succeeded was called")?;
        ensure!(last.status == Some(200), "{run:?}, {last:?}");
        ensure!(run.status == Some(200), "{run:?}");
        ensure!(run.instance.map(|instance| instance.0) == Some(last.instance), "{run:?}, {last:?}");
        ensure!(run.version.map(|version| version.0) == Some(last.version), "{run:?}, {last:?}");
    }
    Ok(())
}
