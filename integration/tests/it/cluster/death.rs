//! Machines that disappear and come back: the death of a node.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use integration::NamespaceCluster;

use super::{THREE, lasts, placements, servers};

/// A cut that is over before a node counts as down.
const SHORT: Duration = Duration::from_millis(1_500);

#[tokio::test]
async fn short_network_outage_moves_no_instances() -> Result<()> {
    let cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    let before = placements(&cluster).await?;
    let leader = cluster.leader().await?;
    let cut = cluster.pacemakers_except(&[leader])[0];

    cluster.network.unplug(cut)?;
    lasts(SHORT).await;
    cluster.network.plug(cut)?;

    cluster.answers_through(&[1, 2, 3], "web").await?;
    cluster.wait_for_contact(cut).await?;
    let after = placements(&cluster).await?;
    ensure!(before == after, "{before:?} became {after:?}");
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn instance_count_is_correct_after_a_paused_machine_resumes() -> Result<()> {
    let cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    let leader = cluster.leader().await?;
    let paused = cluster.pacemakers_except(&[leader])[0];

    cluster.pause_machine(paused)?;
    cluster.wait_for_exactly("web", 3, &[paused]).await?;
    let resumed = Instant::now();
    cluster.resume_machine(paused)?;
    cluster.has_servers(3).await.context("after the return")?;

    println!("exactly three {:?} after the return", resumed.elapsed());
    cluster.answers_through(&[1, 2, 3], "web").await?;
    cluster.mark_passed();
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn instances_of_a_disconnected_machine_are_replaced_and_get_traffic() -> Result<()> {
        let cluster = NamespaceCluster::start(&THREE).await?;
        cluster.deploy(&servers(3)?).await?;

        // First a follower is disconnected, and then the leader.
        for round in 0..2 {
            let leader = cluster.leader().await?;
            let dead = if round == 0 { cluster.pacemakers_except(&[leader])[0] } else { leader };
            let alive = cluster.pacemakers_except(&[dead]);
            cluster.answers_through(&alive, "web").await?;
            let load = cluster.load(alive[0], "web", 2);
            load.wait_for(50).await?;

            let cut = Instant::now();
            cluster.network.unplug(dead)?;
            cluster.wait_for_exactly("web", 3, &[dead]).await?;
            let replaced = cut.elapsed();
            let tally = load.stop().await;
            println!(
                "round {round}: replaced after {replaced:?}; of {} requests meanwhile {} failed: {:?}",
                tally.answered, tally.failed, tally.failures
            );
            // Requests in flight to the dead machine were sent to another once it had left the routing table.
            tally.all_answered()?;
            let load = cluster.load(alive[0], "web", 2);
            load.wait_for(200).await?;
            load.stop().await.all_answered()?;

            let reconnected = Instant::now();
            cluster.network.plug(dead)?;
            cluster.has_servers(3).await?;
            println!("round {round}: exactly three {:?} after the return", reconnected.elapsed());
            cluster.answers_through(&[1, 2, 3], "web").await?;
        }
        cluster.mark_passed();
        Ok(())
    }
}
