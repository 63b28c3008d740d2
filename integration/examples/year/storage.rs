//! Disks that are slow, or full to the last byte, with everything of a machine on them.

use anyhow::{Context as _, Result, ensure};
use integration::{TestApp, lasts};

use crate::admin::{Admin, FAULT_DURATION};

/// A pacemaker that follows has no room.
pub(crate) async fn follower_disk(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let follower = admin.cluster.pacemakers_except(&[leader])[0];
    fill_disk(admin, follower).await
}

/// The pacemaker that leads has no room.
pub(crate) async fn leader_disk(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    fill_disk(admin, leader).await
}

/// A pacemaker that follows takes two seconds for each flush.
pub(crate) async fn slow_disk(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let follower = admin.cluster.pacemakers_except(&[leader])[0];
    admin.cluster.slow_down_flushes(follower, 2)?;
    admin.cluster.reports(leader, &["The disk of", "for a write"]).await?;
    lasts(FAULT_DURATION).await;
    admin.cluster.slow_down_flushes(follower, 0)?;
    admin.wait_healthy().await
}

/// Work continues while one machine of several has a full disk, and the machine recovers once there is space again.
async fn fill_disk(admin: &mut Admin, machine: u8) -> Result<()> {
    admin.cluster.fill_disk(machine, 0)?;
    // Until its next report, the node would still get instances.
    integration::eventually("the node reports its full disk", || async {
        let node = admin.pm(&["node", "show", &format!("machine-{machine}")]).await.ok()?;
        (node["load"]["disk_available"].as_u64()? < 16 << 20).then_some(())
    })
    .await?;

    let outcome = daily_work(admin).await;
    admin.cluster.empty_disk(machine)?;
    admin.wait_healthy().await?;
    outcome
}

/// Runs the commands that developers use every day.
async fn daily_work(admin: &Admin) -> Result<()> {
    admin.release().await.context("releasing a new version")?;

    let site = TestApp::site("leaflet", "hello")?;
    admin.pm(&["deploy", site.argument()?]).await?;

    let mut endless = TestApp::site("endless", "never")?;
    endless.prepare(&["sleep 1000"])?;
    let started = admin.pm(&["deploy", "--detach", endless.argument()?]).await?;
    let job = started["job"].as_u64().with_context(|| format!("there is a job in {started}"))?;
    let ended = admin.pm(&["job", "abort", &job.to_string()]).await?;
    ensure!(!ended.is_null(), "nothing is said about the aborted job");

    admin.pm(&["delete", "leaflet", "--yes"]).await?;
    Ok(())
}
