//! Pacemakers that cannot reach each other.

use std::time::Duration;

use anyhow::{Result, ensure};
use common::api::CreateWorkspace;
use common::id::WorkspaceStub;
use integration::{History, HistoryOptions, NamespaceCluster, Network};
use testing::check_speed;
use tokio::time::Instant;

use super::pacemakers::clients;
use super::{PACEMAKERS, lasts};

/// How long an isolated leader is asked to write.
const WRITE_WINDOW: Duration = Duration::from_secs(4);
/// How long a fault lasts that must not disturb the cluster: several election timeouts.
const QUIET: Duration = Duration::from_secs(4);
/// The delay after a link is blocked or unblocked: less than an election takes.
const BLOCKED_FOR: Duration = Duration::from_millis(300);
/// How soon writes must be acknowledged again after the last link is unblocked.
const HEALS_WITHIN: Duration = Duration::from_secs(5);
/// How many times all links are blocked and unblocked.
const ROUNDS: u64 = 4;
/// Each write creates a workspace, and a cluster holds at most 1,000.
const WRITES_PER_ROUND: usize = 200;

#[tokio::test]
async fn isolated_leader_acknowledges_no_writes() -> Result<()> {
    let cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let others = cluster.pacemakers_except(&[leader]);
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;

    let cut_at = Instant::now();
    cluster.network.isolate(leader)?;
    let acknowledged = try_writes(&cluster, leader).await?;
    ensure!(acknowledged == 0, "{acknowledged} writes were acknowledged by one of three");
    cluster.leader_among(&others).await?;
    history.wait_for(10).await?;

    cluster.network.heal()?;
    let healed_at = Instant::now();
    cluster.leader().await?;

    println!("one leader {:?} after the cable was mended", healed_at.elapsed());
    history.wait_for(10).await?;
    let record = history.stop().await;
    println!("the first write after the cut took {:?}", record.first_after(cut_at));
    record.check(&clients).await?;
    cluster.mark_passed();
    Ok(())
}

/// Asks an isolated pacemaker to write again and again, and returns how many writes it acknowledges.
async fn try_writes(cluster: &NamespaceCluster, machine: u8) -> Result<usize> {
    let client = cluster.client_of(machine)?;
    let mut acknowledged = 0;
    let mut number = 0;
    let attempts = async {
        loop {
            number += 1;
            let name = format!("tempted-{number}");
            let body = CreateWorkspace { stub: WorkspaceStub::parse(&name)?, name: name.clone(), tags: [].into() };
            // Without a timeout of its own, one attempt could wait for a majority during the whole window.
            let response = tokio::time::timeout(WRITE_WINDOW / 4, client.create_workspace(&body, &name)).await;
            if matches!(response, Ok(Ok(_))) {
                acknowledged += 1;
            }
            tokio::task::yield_now().await;
        }
        #[expect(unreachable_code, reason = "it gives the loop's errors a type")]
        anyhow::Ok(())
    };

    // The attempts never end by themselves, so the timeout is the normal outcome.
    tokio::time::timeout(WRITE_WINDOW, attempts).await.unwrap_or(Ok(()))?;
    Ok(acknowledged)
}

#[tokio::test]
async fn leader_that_cannot_send_or_cannot_receive_is_replaced() -> Result<()> {
    let cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;

    let mut fault_times = Vec::new();
    for (name, fault) in [("deaf", Network::drop_inbound as fn(&Network, u8) -> Result<()>), ("mute", Network::mute)] {
        let leader = cluster.leader().await?;
        let others = cluster.pacemakers_except(&[leader]);

        fault_times.push((name, Instant::now()));
        fault(&cluster.network, leader)?;
        cluster.leader_among(&others).await?;
        history.wait_for(10).await?;
        cluster.network.heal()?;
        cluster.leader().await?;
    }

    let record = history.stop().await;
    for (name, started_at) in fault_times {
        println!("{name}: the first write took {:?}", record.first_after(started_at));
    }
    record.check(&clients).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn partition_between_two_pacemakers_changes_the_leader_at_most_once() -> Result<()> {
    let cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;

    for is_leader_cut_off in [true, false] {
        let leader = cluster.leader().await?;
        let others = cluster.pacemakers_except(&[leader]);
        let seen_by_both = if is_leader_cut_off { others[1] } else { leader };
        let parted = if is_leader_cut_off { leader } else { others[1] };
        let before = cluster.term(leader).await?;

        cluster.network.part(parted, others[0])?;
        lasts(QUIET).await;
        history.wait_for(20).await?;

        // Several terms can pass in one change of leader, when votes are split.
        let during = cluster.client_of(seen_by_both)?.cluster().await?;
        println!(
            "leader parted: {is_leader_cut_off}; term {before} before and {} during; \
             leader {leader} before and {:?} during",
            during.term, during.leader
        );
        ensure!(during.term <= before + 2, "terms go by: {before} to {}", during.term);
        cluster.network.heal()?;
        cluster.leader().await?;
    }

    history.stop().await.check(&clients).await?;
    cluster.mark_passed();
    Ok(())
}

/// The links of three machines as (from, to), in an order that depends on the seed.
fn shuffled_links(mut seed: u64) -> Vec<(u8, u8)> {
    let mut links: Vec<(u8, u8)> =
        (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))).filter(|(from, to)| from != to).collect();
    let mut order = Vec::new();
    while !links.is_empty() {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let count = u64::try_from(links.len()).unwrap_or(1);
        let index = usize::try_from((seed >> 33) % count).unwrap_or_default();
        order.push(links.swap_remove(index));
    }
    order
}

/// The records of all rounds are checked at the end: every pacemaker has every acknowledged write exactly once.
#[tokio::test]
async fn cluster_recovers_when_stalled_links_clear_in_any_order() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let mut records = Vec::new();

    for round in 0..ROUNDS {
        let options = HistoryOptions::burst(&format!("round-{round}"), WRITES_PER_ROUND);
        let history = History::start(&clients, &options);
        history.wait_for(10).await?;

        let mut blocked_links = Vec::new();
        for link in shuffled_links(2 * round) {
            blocked_links.push(link);
            cluster.network.block_links(&blocked_links)?;
            lasts(BLOCKED_FOR).await;
        }
        for link in shuffled_links(2 * round + 1) {
            blocked_links.retain(|blocked| *blocked != link);
            cluster.network.block_links(&blocked_links)?;
            lasts(BLOCKED_FOR).await;
        }

        let cleared_at = Instant::now();
        let probe_options = HistoryOptions::burst(&format!("healed-{round}"), 20);
        let probe = History::start(&clients, &probe_options);
        probe.wait_for(1).await?;
        check_speed("the first write after healing", cleared_at.elapsed(), HEALS_WITHIN);
        probe.wait_done().await?;
        history.wait_done().await?;
        cluster.leader().await?;
        records.extend([history.stop().await, probe.stop().await]);
    }

    for record in records {
        record.check(&clients).await?;
    }
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}
