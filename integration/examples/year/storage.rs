//! Disks that are slow, or full to the last byte, with everything of a machine on them.

use anyhow::{Context as _, Result, ensure};
use integration::{TestApp, lasts};

use crate::admin::{Admin, FAULT};

/// A pacemaker that follows has no room.
pub(crate) async fn follower_disk(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let follower = admin.cluster.pacemakers_but(&[leader])[0];
    full(admin, follower).await
}

/// The pacemaker that leads has no room.
pub(crate) async fn leader_disk(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    full(admin, leader).await
}

/// A pacemaker that follows takes two seconds for each flush.
pub(crate) async fn slow_disk(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let follower = admin.cluster.pacemakers_but(&[leader])[0];
    admin.cluster.slow_down_flushes(follower, 2)?;
    admin
        .cluster
        .reports(leader, &["The disk of", "for a write"])
        .await?;
    lasts(FAULT).await;
    admin.cluster.slow_down_flushes(follower, 0)?;
    admin.all_is_well().await
}

/// Work goes on while one machine of several has a full disk, and room is all that it needs.
async fn full(admin: &mut Admin, machine: u8) -> Result<()> {
    admin.cluster.fill_disk(machine, 0)?;
    let worked = work(admin).await;
    admin.cluster.empty_disk(machine)?;
    admin.all_is_well().await?;
    worked
}

/// What developers do on any day.
async fn work(admin: &Admin) -> Result<()> {
    admin.release().await.context("releasing a new version")?;

    let site = TestApp::site("leaflet", "hello")?;
    admin.pm(&["deploy", site.argument()?]).await?;

    let mut endless = TestApp::site("endless", "never")?;
    endless.prepare(&["sleep 1000"])?;
    let begun = admin
        .pm(&["deploy", "--detach", endless.argument()?])
        .await?;
    let job = begun["job"].as_u64();
    let job = job.with_context(|| format!("there is a job in {begun}"))?;
    let ended = admin.pm(&["job", "abort", &job.to_string()]).await?;
    ensure!(!ended.is_null(), "nothing is said about the aborted job");

    admin.pm(&["delete", "leaflet", "--yes"]).await?;
    Ok(())
}
