//! `pm dev` is killed around a scheduled minute. A run that has begun is never repeated, unless the manifest asks for
//! that, and a run that became due in the meantime still happens.

use std::time::Duration;

use anyhow::{Result, ensure};
use common::api::CronRunState;
use integration::{DevProcess, Receiver, Slot};
use serde_json::json;

use super::{APP, PREPARATION, check_matches, finished_run, history, start_before, wait_for_calls};
use crate::support::deploy;

/// How long before the scheduled minute `pm dev` is killed, so that it is offline when the minute begins.
const BEFORE: Duration = Duration::from_millis(1500);
/// How long after the scheduled minute `pm dev` is started again.
const AFTER: Duration = Duration::from_millis(200);

#[tokio::test]
async fn kill_near_a_scheduled_minute_neither_repeats_nor_loses_cron_runs() -> Result<()> {
    let slot = Slot::after(PREPARATION)?;
    let mut killed_case = start_before(slot).await?;
    let mut offline_case = start_before(slot).await?;

    tokio::try_join!(
        killed_with_requests_in_flight(&mut killed_case, slot),
        offline_when_slot_starts(&mut offline_case, slot),
    )?;

    killed_case.mark_passed();
    offline_case.mark_passed();
    Ok(())
}

async fn killed_with_requests_in_flight(dev: &mut DevProcess, slot: Slot) -> Result<()> {
    let runspec = slot.runspec();
    let mut receiver = Receiver::new(APP)?;
    receiver.cron("quick", &runspec, "/ok?quick", &json!({}))?.cron("once", &runspec, "/hold?once", &json!({}))?.cron(
        "again",
        &runspec,
        "/hold?again",
        // Otherwise the retry would wait until the lost request can no longer be answered.
        &json!({ "retries": 1, "overlap": "allow" }),
    )?;
    deploy(dev, receiver.application()).await?;

    receiver.hold()?;
    slot.wait_before(Duration::ZERO).await?;
    wait_for_calls(&receiver, "/hold?once", 1).await?;
    wait_for_calls(&receiver, "/hold?again", 1).await?;
    wait_for_calls(&receiver, "/ok?quick", 1).await?;

    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await?;
    wait_for_calls(&receiver, "/hold?again", 2).await?;
    receiver.release()?;

    let again = finished_run(dev, "again").await?;
    ensure!(again.state == CronRunState::Succeeded, "{again:?}");
    ensure!(again.attempts == 2, "{again:?}");
    let once = finished_run(dev, "once").await?;
    ensure!(once.state == CronRunState::Lost, "{once:?}");
    let quick = finished_run(dev, "quick").await?;
    // The response may have arrived just before the kill, too late to reach the disk.
    let is_expected = [CronRunState::Succeeded, CronRunState::Lost].contains(&quick.state);
    ensure!(is_expected, "{quick:?}");

    let calls = receiver.calls()?;
    for run in [&again, &once, &quick] {
        ensure!(run.scheduled == slot.time(), "{run:?}");
        check_matches(run, &calls)?;
    }
    ensure!(calls.len() == 4, "{calls:?}");
    Ok(())
}

async fn offline_when_slot_starts(dev: &mut DevProcess, slot: Slot) -> Result<()> {
    let runspec = slot.runspec();
    let mut receiver = Receiver::new(APP)?;
    receiver.cron("skips", &runspec, "/ok?skips", &json!({}))?.cron(
        "once",
        &runspec,
        "/ok?once",
        &json!({ "missed": "once" }),
    )?;
    deploy(dev, receiver.application()).await?;

    slot.wait_before(BEFORE).await?;
    dev.kill().await?;
    slot.wait_past(AFTER).await?;
    dev.spawn()?;
    dev.ready().await?;

    for cron in ["skips", "once"] {
        let calls = wait_for_calls(&receiver, &format!("/ok?{cron}"), 1).await?;
        let run = finished_run(dev, cron).await?;
        ensure!(run.state == CronRunState::Succeeded, "{run:?}");
        ensure!(run.scheduled == slot.time(), "{run:?}");
        check_matches(&run, &calls)?;
        ensure!(history(dev, cron).await?.len() == 1);
        println!("{cron} began {} ms late", calls[0].started - slot.real_ms());
    }
    let calls = receiver.calls()?;
    ensure!(calls.len() == 2, "{calls:?}");
    Ok(())
}
