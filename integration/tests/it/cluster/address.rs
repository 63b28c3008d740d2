//! Healthy machines that requests cannot reach, because of a new address or a closed port range.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration::{ALL_ROLES, NamespaceCluster, eventually};
use testing::check_speed;

use super::{THREE, placements, servers};

/// Added to the last number of the address of a machine that moves.
const ADDRESS_OFFSET: u8 = 100;
/// The number of requests that must be answered before and after a fault.
const REQUESTS: u64 = 50;

/// Three machines, of which only the first has a configured address.
async fn start_autodetecting() -> Result<NamespaceCluster> {
    let mut cluster = NamespaceCluster::start_with_spares(&[ALL_ROLES], 2).await?;
    for machine in [2, 3] {
        let token = cluster.make_token(ALL_ROLES).await?;
        cluster.join_unaddressed(machine, ALL_ROLES, &token)?;
    }
    cluster.wait_all_joined().await?;
    Ok(cluster)
}

/// Waits until `pm cluster status` says that instances of a node cannot or could not be reached, and returns the text.
async fn wait_unreachable(cluster: &NamespaceCluster, machine: u8) -> Result<String> {
    let needle = format!(" on node {} ", cluster.node(machine)?);
    let other = cluster.pacemakers_except(&[machine])[0];
    cluster.reports(other, &[&needle, "cannot be reached from"]).await
}

#[tokio::test]
async fn machine_whose_address_changes_is_found_without_a_restart() -> Result<()> {
    let mut cluster = start_autodetecting().await?;
    // Make sure that the leader is a machine without a configured address.
    while cluster.leader().await? == 1 {
        cluster.end_agent(1).await?;
        cluster.leader_among(&[2, 3]).await?;
        cluster.start_agent(1)?;
        cluster.wait_all_joined().await?;
    }

    // Deploy only now: if that restart takes longer than a node may be silent, its instances are replaced.
    cluster.deploy(&servers(3)?).await?;
    let before = placements(&cluster).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let leader = cluster.leader().await?;
    let follower = 5 - leader;
    for machine in [follower, leader] {
        let load = cluster.load(1, "web", 4);
        load.wait_for(REQUESTS).await?;

        let moved = Instant::now();
        cluster.network.readdress(machine, machine + ADDRESS_OFFSET)?;

        cluster.answers_through(&[machine], "web").await?;
        let served = moved.elapsed();
        let address = cluster.network.address(machine);
        let client = cluster.client_of(1)?;
        let node = cluster.node(machine)?;
        eventually("the cluster knows the address", || async {
            let view = client.node(node).await.ok()?;
            (view.node.description.address == address).then_some(())
        })
        .await?;

        let known_after = moved.elapsed();
        load.wait_for(REQUESTS).await?;
        let tally = load.stop().await;
        println!(
            "machine {machine} moved: its router served after {served:?}, the cluster knew after {known_after:?}; \
             of {} requests {} failed: {:?}",
            tally.answered + tally.failed,
            tally.failed,
            tally.failures
        );

        tally.all_answered()?;
        cluster.answers_through(&[1, 2, 3], "web").await?;
        cluster.leader().await?;
        cluster.wait_healthy().await?;
        println!("all was well after {:?}", moved.elapsed());
    }
    ensure!(before == placements(&cluster).await?, "something was restarted");

    // The next start begins with the address that was detected last.
    cluster.end_agent(follower).await?;
    cluster.start_agent(follower)?;
    cluster.wait_all_joined().await?;
    cluster.wait_healthy().await?;
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn wrong_configured_address_is_reported_and_can_be_corrected() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let leader = cluster.leader().await?;
    let machine = cluster.pacemakers_except(&[leader])[0];
    let load = cluster.load(leader, "web", 4);
    load.wait_for(REQUESTS).await?;

    let moved = Instant::now();
    cluster.network.readdress(machine, machine + ADDRESS_OFFSET)?;
    let output = wait_unreachable(&cluster, machine).await?;
    println!("after {:?}: {output}", moved.elapsed());
    cluster.wait_for_exactly("web", 3, &[machine]).await?;
    println!("replaced after {:?}", moved.elapsed());
    load.wait_for(REQUESTS).await?;
    load.stop().await.all_answered()?;

    cluster.end_agent(machine).await?;
    cluster.start_agent(machine)?;
    cluster.wait_all_joined().await?;
    cluster.wait_healthy().await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn instances_behind_a_closed_port_range_are_replaced() -> Result<()> {
    let cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(1)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let node = cluster.instances("web").await?[0].node;
    let machine = cluster.machine_of(node)?;
    let others = cluster.pacemakers_except(&[machine]);

    // Requests go through one router only.
    let cut_at = Instant::now();
    cluster.network.block_instances(machine)?;
    let load = cluster.load(others[0], "web", 1);
    // The commands name the cause only until the instance is replaced, so all are watched at once.
    let explains = async |verb| {
        eventually(&format!("`pm {verb}` names the cause"), || async {
            let output = cluster.pm(&[verb, "web"]).await.ok()?.success().ok()?;
            output.stdout.contains("cannot be reached from").then_some(())
        })
        .await
    };
    let (text, (), ()) = tokio::try_join!(wait_unreachable(&cluster, machine), explains("status"), explains("why"))?;
    println!("after {:?}: {text}", cut_at.elapsed());
    cluster.wait_for_exactly("web", 1, &[machine]).await?;
    cluster.answers_through(&others, "web").await?;
    let answered = cut_at.elapsed();
    load.wait_for(REQUESTS).await?;
    let tally = load.stop().await;

    println!("answered again after {answered:?}; {} requests failed meanwhile: {:?}", tally.failed, tally.failures);
    check_speed("the replacement", answered, Duration::from_secs(60));
    cluster.wait_healthy().await?;
    // The blocked machine is the emptiest, but is avoided. A leader that does not know of the block finds out.
    cluster.deploy(&servers(1)?).await?;
    cluster.answers_through(&others, "web").await?;
    cluster.wait_for_exactly("web", 1, &[machine]).await?;
    cluster.mark_passed();
    Ok(())
}
