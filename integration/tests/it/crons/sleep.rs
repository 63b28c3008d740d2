//! A cron with `wake: false`.

use std::time::Duration;

use anyhow::Result;
use common::api::CronRunState;
use integration::{Receiver, Slot, eventually};
use serde_json::json;

use super::{APP, PREPARATION, cron_run, finished_run, start_before};
use crate::support::deploy;

#[tokio::test]
async fn cron_that_does_not_wake_is_skipped_while_its_type_sleeps_but_runs_by_hand() -> Result<()> {
    let slot = Slot::after(PREPARATION)?;
    let dev = start_before(slot).await?;
    let mut receiver = Receiver::new(APP)?;
    receiver.cron("tidy", &slot.runspec(), "/ok?tidy", &json!({ "wake": false }))?;
    receiver.application_mut().set("/instances/0/sleep", json!("5s"))?;
    deploy(&dev, receiver.application()).await?;
    let is_asleep = async || dev.instances(APP).await.ok()?.first()?.is_asleep.then_some(());
    eventually("it sleeps", is_asleep).await?;

    slot.wait_before(Duration::ZERO).await?;

    assert_eq!(finished_run(&dev, "tidy").await?.state, CronRunState::Skipped);
    assert_eq!(receiver.calls()?.len(), 0);
    cron_run(&dev, "tidy").await?.success()?;
    assert_eq!(receiver.calls_of("/ok?tidy")?.len(), 1);
    dev.mark_passed();
    Ok(())
}
