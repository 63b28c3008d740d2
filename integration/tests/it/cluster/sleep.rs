//! Instances sleep and wake while every pacemaker is dead.

use anyhow::Result;
use integration::NamespaceCluster;
use serde_json::json;

use super::servers;

#[tokio::test]
async fn a_request_wakes_an_instance_without_pacemakers_even_while_its_agent_restarts() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&["pacemaker", "heart", "router"]).await?;
    let mut web = servers(1)?;
    cluster.deploy(web.set("/instances/0/sleep", json!("5s"))?).await?;
    cluster.answers_through(&[3], "web").await?;
    cluster.kill_agent(1)?;

    cluster.has_servers(0).await?;
    let load = cluster.load(3, "web", 4);
    load.wait_for(100).await?;
    load.stop().await.all_answered()?;

    cluster.has_servers(0).await?;
    cluster.kill_agent(2)?;
    let load = cluster.load(3, "web", 4);
    cluster.start_agent(2)?;
    load.wait_for(100).await?;
    load.stop().await.all_answered()?;
    cluster.mark_passed();
    Ok(())
}
