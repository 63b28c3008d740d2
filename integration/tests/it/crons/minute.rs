//! One minute of the wall clock, and everything that can be due at it.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::api::{CronRunState, CronTrigger};
use integration::{CREDENTIALS, DevProcess, Receiver, Slot};
use serde_json::json;

use super::{APP, PREPARATION, check_matches, finished_run, history, list, start_before, wait_for_calls};
use crate::support::deploy;

/// How long after the minute nothing more is expected: longer than a pass of the leader's loop.
const QUIET: Duration = Duration::from_secs(2);

/// The application whose crons are all due at the slot.
fn cron_app(slot: Slot) -> Result<Receiver> {
    let (username, password) = CREDENTIALS;
    let runspec = slot.runspec();
    let mut receiver = Receiver::new(APP)?;
    receiver
        .cron("tick", &runspec, "/ok?tick", &json!({ "timezone": "UTC" }))?
        .cron(
            "guarded",
            &runspec,
            "/auth?a=1&b=%20z",
            &json!({ "method": "POST", "username": username, "password": password }),
        )?
        .cron("asleep", &runspec, "/ok?asleep", &json!({}))?
        .cron("forbids", &runspec, "/hold?forbids", &json!({}))?
        .cron("replaces", &runspec, "/hold?replaces", &json!({ "overlap": "replace" }))?
        .cron("allows", &runspec, "/hold?allows", &json!({ "overlap": "allow" }))?;
    Ok(receiver)
}

#[tokio::test]
async fn crons_due_in_the_same_minute_all_run_as_configured() -> Result<()> {
    let slot = Slot::after(PREPARATION)?;
    let dev = start_before(slot).await?;
    let receiver = cron_app(slot)?;
    deploy(&dev, receiver.application()).await?;
    ensure!(list(&dev).await?.iter().all(|cron| cron.next == Some(slot.time())), "{:?}", list(&dev).await);

    // Three requests are under way when a new version takes over.
    receiver.hold()?;
    for cron in ["forbids", "replaces", "allows"] {
        dev.pm(&["cron", "run", APP, cron, "--detach"]).await?.success()?;
        wait_for_calls(&receiver, &format!("/hold?{cron}"), 1).await?;
    }
    let output = dev.pm(&["cron", "run", APP, "forbids", "--detach"]).await?.failure()?.stderr;
    ensure!(output.contains("pm cron history chores forbids"), "{output}");
    dev.pm(&["cron", "suspend", APP, "asleep"]).await?.success()?;
    deploy(&dev, receiver.application()).await?;

    slot.wait_before(Duration::ZERO).await?;
    wait_for_calls(&receiver, "/ok?tick", 1).await?;
    wait_for_calls(&receiver, "/auth?a=1&b=%20z", 1).await?;
    wait_for_calls(&receiver, "/hold?replaces", 2).await?;
    wait_for_calls(&receiver, "/hold?allows", 2).await?;
    slot.wait_past(QUIET).await?;
    receiver.release()?;

    due_crons_are_called_once(&dev, &receiver, slot).await?;
    overlap_policies_are_applied(&dev, &receiver, slot).await?;

    dev.pm(&["cron", "resume", APP, "asleep"]).await?.success()?;
    let crons = list(&dev).await?;
    let asleep = crons.iter().find(|cron| cron.name == "asleep");
    let next = asleep.and_then(|cron| cron.next).context("it is due again")?;
    ensure!(next > slot.time(), "{asleep:?}");
    ensure!(receiver.calls_of("/ok?asleep")?.is_empty());
    secrets_are_never_shown(&dev).await?;
    dev.mark_passed();
    Ok(())
}

/// The password is in no log and in no answer of the API.
async fn secrets_are_never_shown(dev: &DevProcess) -> Result<()> {
    let canary = CREDENTIALS.1.rsplit('"').next().unwrap_or_default();
    let mut output = std::fs::read_to_string(dev.data().join("pm.log"))?;
    for arguments in [
        &["cron", "list", APP, "--format", "json"] as &[_],
        &["cron", "history", APP, "--format", "json"],
        &["status", APP, "--format", "json"],
        &["why", APP],
    ] {
        output.push_str(&dev.pm(arguments).await?.success()?.stdout);
    }

    let line = output.lines().find(|line| line.contains(canary));
    ensure!(line.is_none(), "{line:?}");
    Ok(())
}

async fn due_crons_are_called_once(dev: &DevProcess, receiver: &Receiver, slot: Slot) -> Result<()> {
    let (username, password) = CREDENTIALS;
    for (cron, uri, method, credentials) in [
        ("tick", "/ok?tick", "GET", None),
        ("guarded", "/auth?a=1&b=%20z", "POST", Some(format!("{username}:{password}"))),
    ] {
        let run = finished_run(dev, cron).await?;
        ensure!(run.state == CronRunState::Succeeded, "{run:?}");
        ensure!(run.trigger == CronTrigger::Schedule, "{run:?}");
        ensure!(run.scheduled == slot.time(), "{run:?}");

        let calls = receiver.calls_of(uri)?;
        ensure!(calls.len() == 1 && history(dev, cron).await?.len() == 1, "{calls:?}");
        check_matches(&run, &calls)?;

        let call = &calls[0];
        ensure!(call.started >= slot.real_ms(), "it came too early: {call:?}");
        ensure!(call.version == 2, "the version before was called: {call:?}");
        ensure!(call.method == method && call.credentials == credentials, "{call:?}");
        ensure!(call.agent == "paasmaker-cron/1", "{call:?}");
        ensure!(call.host.starts_with("web.chores.default."), "{call:?}");
        println!("{cron} began {} ms after its slot", call.started - slot.real_ms());
    }
    Ok(())
}

async fn overlap_policies_are_applied(dev: &DevProcess, receiver: &Receiver, slot: Slot) -> Result<()> {
    let calls = receiver.calls()?;
    for (cron, manual_state, scheduled_state, requests) in [
        ("forbids", CronRunState::Succeeded, CronRunState::Skipped, 1),
        ("replaces", CronRunState::Replaced, CronRunState::Succeeded, 2),
        ("allows", CronRunState::Succeeded, CronRunState::Succeeded, 2),
    ] {
        finished_run(dev, cron).await?;
        let manual_run = integration::eventually("the run before has ended", || async {
            let runs = history(dev, cron).await.ok()?;
            let run = runs.into_iter().find(|run| run.trigger == CronTrigger::Manual)?;
            run.state.is_final().then_some(run)
        })
        .await?;

        let runs = history(dev, cron).await?;
        ensure!(runs.len() == 2, "{runs:?}");
        ensure!(manual_run.state == manual_state, "{manual_run:?}");
        let version = manual_run.version.map(|version| version.0);
        ensure!(version == Some(1), "{manual_run:?}");

        let run = runs.iter().find(|run| run.trigger == CronTrigger::Schedule).with_context(|| format!("{runs:?}"))?;
        ensure!(run.state == scheduled_state && run.scheduled == slot.time(), "{run:?}");

        let uri = format!("/hold?{cron}");
        let call_count = calls.iter().filter(|call| call.uri == uri).count();
        ensure!(call_count == requests, "{call_count} requests of {cron} arrived");
        if scheduled_state == CronRunState::Skipped {
            ensure!(!run.outcome.is_empty(), "{run:?}");
        }
    }
    Ok(())
}
