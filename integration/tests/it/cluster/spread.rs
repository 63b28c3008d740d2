//! Instances spread out again after an incident, and move to a new machine on request.

use anyhow::{Result, ensure};
use common::api::moves::{InstanceMove, NodeLoss};
use integration::{NamespaceCluster, TestApp};

use super::{placements, servers};

const WORKER_ROLES: &str = "heart,router";

/// Checks `pm cluster what-if` while machine 2 has all instances, and machine 1 is the only pacemaker.
async fn explains_the_losses(cluster: &NamespaceCluster) -> Result<()> {
    let output = cluster.pm(&["what-if", "lose", "machine-2"]).await?.success()?.stdout;
    ensure!(output.contains("Type `web` of `web` would be down until"), "{output}");
    let loss: NodeLoss = cluster.pm(&["what-if", "lose", "1", "--format", "json"]).await?.success()?.json()?;
    ensure!(loss.stops[0].starts_with("Nothing could be changed"), "{loss:?}");
    Ok(())
}

#[tokio::test]
async fn instances_rebalance_after_an_outage_or_a_join_without_losing_requests() -> Result<()> {
    let roles = ["pacemaker,router", WORKER_ROLES, WORKER_ROLES];
    let mut cluster = NamespaceCluster::start_with_spares(&roles, 1).await?;
    cluster.deploy(&servers(3)?).await?;
    let mut single = TestApp::server("single", "body")?;
    single.set("/instances/0/exclusive", true.into())?;
    cluster.answers_through(&[1], "web").await?;
    let load = cluster.load(1, "web", 2);

    cluster.pm(&["node", "drain", "machine-3"]).await?.success()?;
    cluster.deploy(&single).await?;
    cluster.pm(&["node", "undrain", "machine-3"]).await?.success()?;

    cluster.reports(1, &["all its 3 instances on", "`pm cluster rebalance`"]).await?;
    explains_the_losses(&cluster).await?;
    cluster.runs_on("web", 2).await?;
    cluster.pm(&["cluster", "backup", "--accept-risk"]).await?.success()?;
    cluster.wait_healthy().await?;

    let token = cluster.make_token(WORKER_ROLES).await?;
    cluster.join(4, WORKER_ROLES, &token)?;
    cluster.wait_all_joined().await?;
    cluster.wait_for_contact(4).await?;

    let before = placements(&cluster).await?;
    let dry_run = ["cluster", "rebalance", "--dry-run", "--format", "json"];
    let planned: Vec<InstanceMove> = cluster.pm(&dry_run).await?.success()?.json()?;
    ensure!(planned.len() == 1 && planned[0].to == cluster.node(4)?, "{planned:?}");
    ensure!(before == placements(&cluster).await?, "a dry run has moved something");
    cluster.pm(&["cluster", "rebalance"]).await?.success()?;

    cluster.runs_on("web", 3).await?;
    let output = cluster.pm(&["cluster", "rebalance"]).await?.success()?.stdout;
    ensure!(output == "Nothing to move.\n", "{output}");
    ensure!(cluster.instances("single").await?[0].node == cluster.node(2)?);
    let audit = cluster.pm(&["audit"]).await?.success()?.stdout;
    ensure!(audit.matches("moved instance").count() == 2, "{audit}");

    // The machine that had everything can be lost now.
    cluster.cut_power(&[2])?;
    cluster.wait_for_exactly("web", 3, &[2]).await?;
    load.stop().await.all_answered()?;
    cluster.mark_passed();
    Ok(())
}
