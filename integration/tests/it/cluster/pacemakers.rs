//! Pacemakers that die.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{History, HistoryOptions, NamespaceCluster, Record, eventually};
use nix::sys::signal::Signal;
use testing::rounds;
use tokio::time::Instant;

use super::{PACEMAKERS, lasts};

/// Each write creates a workspace, and a cluster holds at most 1,000.
const TOTAL_WRITES: usize = 900;
/// Longer than any failure detector waits.
const LONG: Duration = Duration::from_secs(5);

#[tokio::test]
async fn killing_all_pacemakers_during_a_burst_loses_no_acknowledged_write() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let mut records = Vec::new();

    for (round, order) in [[1, 2, 3], [3, 1, 2], [2, 3, 1]].into_iter().enumerate() {
        let options = HistoryOptions::burst(&format!("round-{round}"), TOTAL_WRITES / 3);
        let history = History::start(&clients, &options);
        eventually("the burst is under way", || async {
            (history.acknowledged() * 3 >= options.max_writes).then_some(())
        })
        .await?;

        cluster.kill_agents(&[1, 2, 3])?;
        let record = history.stop().await;
        let started = Instant::now();
        for machine in order {
            cluster.start_agent(machine)?;
        }
        cluster.wait_all_joined().await?;

        println!("round {round}: {} writes; all took part {:?} after their start", record.count(), started.elapsed());
        records.push(record);
        for record in &records {
            record.check(&clients).await?;
        }
    }

    let mut first_state = None;
    for client in &clients {
        let state = (client.workspaces().await?, client.nodes().await?);
        ensure!(*first_state.get_or_insert_with(|| state.clone()) == state, "states differ");
    }
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn paused_leader_resumes_as_a_follower_and_serves_no_stale_data() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let others = cluster.pacemakers_except(&[leader]);
    let history = History::start(&clients, &HistoryOptions::steady("paused"));
    history.wait_for(10).await?;
    let term_before = cluster.term(leader).await?;

    cluster.signal_agent(leader, Signal::SIGSTOP)?;
    cluster.leader_among(&others).await?;
    history.wait_for(20).await?;
    lasts(LONG).await;
    let record = history.stop().await;
    cluster.signal_agent(leader, Signal::SIGCONT)?;

    // Immediately after resuming, the former leader must respond with all writes or with an error.
    let former_leader = cluster.client_of(leader)?;
    record.check(std::slice::from_ref(&former_leader)).await.context("the paused leader answers what is stale")?;
    let current_leader = cluster.leader().await?;
    ensure!(current_leader != leader || cluster.term(leader).await? > term_before);
    cluster.all_agents_run()?;
    record.check(&clients).await?;
    cluster.mark_passed();
    Ok(())
}

/// A client for each pacemaker.
pub(super) fn clients(cluster: &NamespaceCluster) -> Result<Vec<pacemaker_client::Client>> {
    cluster.with_role("pacemaker").into_iter().map(|machine| cluster.client_of(machine)).collect()
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn killing_leaders_loses_no_acknowledged_write() -> Result<()> {
        let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
        let rounds = rounds::<usize>(2, 5, 50);
        let clients = clients(&cluster)?;
        let mut records: Vec<Record> = Vec::new();

        for round in 1..=rounds {
            let leader = cluster.leader().await?;
            let max_writes = TOTAL_WRITES / rounds;
            // The number of writers is limited so that even in a short round, some writes begin after the kill.
            let options = HistoryOptions {
                writers: (max_writes / 4).clamp(1, 50),
                ..HistoryOptions::burst(&format!("round-{round}"), max_writes)
            };
            let history = History::start(&clients, &options);
            eventually("the burst is under way", || async {
                (history.acknowledged() * 4 >= options.max_writes).then_some(())
            })
            .await?;

            let killed_at = Instant::now();
            cluster.kill_agent(leader)?;
            history.wait_done().await?;
            cluster.leader_among(&cluster.pacemakers_except(&[leader])).await?;
            cluster.start_agent(leader)?;
            cluster.wait_all_joined().await?;

            let record = history.stop().await;
            println!("round {round}: the first write after the kill took {:?}", record.first_after(killed_at));
            records.push(record);
        }

        for record in records {
            record.check(&clients).await?;
        }
        cluster.mark_passed();
        Ok(())
    }
}
