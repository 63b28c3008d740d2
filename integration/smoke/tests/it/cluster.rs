//! Three agents on this machine, of which the leader dies.

use anyhow::{Context as _, Result};
use integration::{DevCluster, Load, TestApp, eventually};
use serde_json::Value;

/// The leader's node, once three pacemakers vote.
async fn wait_for_leader(cluster: &DevCluster) -> Result<u16> {
    let leader = eventually("three pacemakers have a leader", async || {
        let status: Value = cluster.pm(&["cluster", "status", "--format", "json"]).await.ok()?.json().ok()?;
        let voters = status["members"].as_array()?.iter().filter(|member| member["part"] == "voter").count();
        (voters == 3).then_some(status["leader"].as_u64()?)
    });
    Ok(leader.await.with_context(|| cluster.output())?.try_into()?)
}

#[tokio::test]
async fn cluster_serves_and_deploys_after_its_leader_is_killed() -> Result<()> {
    let cluster = DevCluster::start("scripts/dev-cluster 3 --combined").await?;
    let mut site = TestApp::site("hello", "one")?;
    site.set("/instances/0/quantity", 3.into())?;
    cluster.pm(&["deploy", site.argument()?]).await?.success()?;
    let killed = wait_for_leader(&cluster).await?;
    let load = Load::start(cluster.router(killed % 3 + 1), "web.hello.default.localhost", 2);
    load.wait_for(20).await?;

    cluster.kill(&format!("machine-{killed}"))?;
    eventually("another pacemaker leads", async || (wait_for_leader(&cluster).await.ok()? != killed).then_some(()))
        .await?;
    site.file("site/index.html", "two")?;
    cluster.pm(&["deploy", site.argument()?]).await?.success()?;

    load.wait_for(20).await?;
    let tally = load.stop().await;
    tally.all_answered()?;
    assert_eq!(Vec::from_iter(tally.bodies.keys()), ["one", "two"]);
    Ok(())
}
