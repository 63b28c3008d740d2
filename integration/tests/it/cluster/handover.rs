//! A leader that the others cannot reach, although it reaches them.

use std::time::Instant;

use anyhow::{Result, ensure};
use integration::{NamespaceCluster, eventually};

use super::{THREE, placements, servers};

/// How many requests must be answered before and after a handover.
const REQUESTS: u64 = 50;

/// Waits until a machine other than `old` leads and accepts a change.
async fn wait_new_leader(cluster: &NamespaceCluster, old: u8) -> Result<u8> {
    let started = Instant::now();
    let leader = cluster.leader_among(&cluster.pacemakers_except(&[old])).await?;
    println!("machine {leader} leads after {:?}", started.elapsed());

    let former_leader = cluster.client_of(old)?;
    eventually("the former leader refuses requests", || async {
        let refusal = former_leader.cluster().await.err()?;
        (refusal.problem()?.code == "unreachable_pacemaker").then_some(())
    })
    .await?;

    cluster.pm(&["workspace", "create", "after"]).await?.success()?;
    Ok(leader)
}

#[tokio::test]
async fn a_leader_behind_a_firewall_hands_over_and_nothing_moves() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let old = cluster.leader().await?;
    let before = placements(&cluster).await?;
    let loads = [1, 2, 3].map(|machine| cluster.load(machine, "web", 1));

    cluster.network.block_api(old)?;

    let leader = wait_new_leader(&cluster, old).await?;
    let node = cluster.node(old)?;
    let api_problem = format!("The API of node {node} ");
    cluster.reports(leader, &[&api_problem, "ufw allow 4250/tcp"]).await?;
    let status = cluster.client_of(leader)?.cluster_status().await?;
    let mut other_members = status.members.iter().filter(|member| member.node != node);
    ensure!(other_members.all(|member| member.cannot_reach == Some(vec![node])), "{status:?}");
    ensure!(before == placements(&cluster).await?, "something was moved");

    // A deployment needs the heart and the router of the former leader, which have to ask another pacemaker.
    cluster.deploy(&servers(3)?).await?;

    cluster.network.heal()?;
    cluster.wait_healthy().await?;
    for load in loads {
        load.wait_for(REQUESTS).await?;
        load.stop().await.all_answered()?;
    }

    // The former leader is elected last, although it has the lowest number.
    let third = cluster.pacemakers_except(&[old, leader])[0];
    cluster.wait_caught_up(third).await?;
    cluster.kill_agent(leader)?;
    ensure!(cluster.leader_among(&[old, third]).await? == third);

    // But it is still eligible: it alone has the entries of the last leader.
    cluster.pm(&["workspace", "create", "later"]).await?.success()?;
    cluster.kill_agent(third)?;
    cluster.start_agent(leader)?;
    ensure!(cluster.leader_among(&[old, leader]).await? == old);
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn a_leader_whose_advertised_address_is_gone_does_not_stay_leader() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let old = cluster.leader().await?;
    let load = cluster.load(cluster.pacemakers_except(&[old])[0], "web", 2);
    load.wait_for(REQUESTS).await?;

    cluster.network.readdress(old, old + 100)?;

    let leader = wait_new_leader(&cluster, old).await?;
    let api_problem = format!("The API of node {} ", cluster.node(old)?);
    cluster.reports(leader, &[&api_problem, "correct `advertise`"]).await?;

    cluster.wait_for_exactly("web", 3, &[old]).await?;
    load.wait_for(REQUESTS).await?;
    load.stop().await.all_answered()?;
    cluster.mark_passed();
    Ok(())
}
