//! The leader dies between an event and its message.

use anyhow::{Result, ensure};
use integration::{NamespaceCluster, TestApp};
use testing::{need, require};

use super::THREE;
use crate::notifications::{Receivers, broken};

#[tokio::test]
async fn the_next_leader_sends_each_message_once_and_reports_the_dead_machine() -> Result<()> {
    require(&[need::AIOSMTPD]);
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let receivers = Receivers::start(&cluster.network.observer().to_string()).await?;
    receivers
        .add(&cluster.logins(), "/all", &["webhook"])
        .await?
        .success()?;
    cluster
        .pm(&["deploy", broken("blog")?.argument()?])
        .await?
        .failure()?;
    receivers.wait_for("/all", "blog: the deployment").await?;
    cluster.deploy(&TestApp::site("shop", "one")?).await?;
    std::fs::write(receivers.closed(), "")?;
    cluster
        .pm(&["deploy", broken("shop")?.argument()?])
        .await?
        .failure()?;
    let leader = cluster.leader().await?;
    cluster
        .reports(leader, &["Notifications to", "responded with 503"])
        .await?;

    cluster.cut_power(&[leader])?;
    std::fs::remove_file(receivers.closed())?;

    receivers
        .wait_for("/all", "shop: the deployment of version 2 failed")
        .await?;
    let dead = format!("There is a problem with node {} ", cluster.node(leader)?);
    let message = receivers.wait_for("/all", &dead).await?.body;
    ensure!(
        message.contains("is down") && message.contains("Only 2 of 3"),
        "{message}"
    );
    let all = receivers.at("/all");
    ensure!(all.len() == 3, "{all:?}");
    cluster.passed();
    Ok(())
}
