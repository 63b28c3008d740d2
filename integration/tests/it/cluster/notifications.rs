//! The leader dies between an event and its message, or no leader is left.

use anyhow::{Result, ensure};
use integration::{NamespaceCluster, TestApp, eventually};
use testing::{need, require};

use super::THREE;
use crate::notifications::{Receivers, broken_app};

#[tokio::test]
async fn the_next_leader_sends_each_message_once_and_reports_the_dead_machine() -> Result<()> {
    require(&[need::AIOSMTPD]);
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let receivers = Receivers::start(&cluster.network.observer().to_string()).await?;
    receivers.add(&cluster.logins(), "/all", &["webhook"]).await?.success()?;

    cluster.pm(&["deploy", broken_app("blog")?.argument()?]).await?.failure()?;
    receivers.wait_for("/all", "blog: the deployment").await?;

    cluster.deploy(&TestApp::site("shop", "one")?).await?;
    std::fs::write(receivers.outage_file(), "")?;
    cluster.pm(&["deploy", broken_app("shop")?.argument()?]).await?.failure()?;
    let leader = cluster.leader().await?;
    cluster.reports(leader, &["Notifications to", "responded with 503"]).await?;

    cluster.cut_power(&[leader])?;
    std::fs::remove_file(receivers.outage_file())?;

    receivers.wait_for("/all", "shop: the deployment of release 2 failed").await?;

    let dead_node_problem = format!("There is a problem with node {} ", cluster.node(leader)?);
    let message = receivers.wait_for("/all", &dead_node_problem).await?.body;
    ensure!(message.contains("is down") && message.contains("Only 2 of 3"), "{message}");
    let messages = receivers.received_at("/all");
    ensure!(messages.len() == 3, "{messages:?}");
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn the_last_pacemaker_reports_the_lost_majority_and_the_heartbeat_stops() -> Result<()> {
    require(&[need::AIOSMTPD]);
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let receivers = Receivers::start(&cluster.network.observer().to_string()).await?;
    receivers.add(&cluster.logins(), "/all", &["webhook"]).await?.success()?;
    cluster.pm(&["notify", "heartbeat", "monitor.test/ping"]).await?.failure()?;
    cluster.pm(&["notify", "heartbeat", &format!("{}/beat", receivers.http)]).await?.success()?;

    let more_beats_than = |count| {
        let receivers = &receivers;
        eventually("the monitor is called", move || async move {
            (receivers.received_at("/beat").len() > count).then_some(())
        })
    };
    more_beats_than(1).await?;
    let others = cluster.pacemakers_except(&[cluster.leader().await?]);

    cluster.cut_power(&others)?;

    let before = receivers.received_at("/beat").len();
    receivers.wait_for("/all", "finds no leader").await?;
    ensure!(receivers.received_at("/beat").len() == before);

    cluster.restore_power(others[0])?;
    receivers.wait_for("/all", "has a leader again").await?;
    more_beats_than(before).await?;
    cluster.mark_passed();
    Ok(())
}
