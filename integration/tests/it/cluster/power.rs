//! Power that goes everywhere at once, and comes back in any order.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use integration::{History, HistoryOptions, NamespaceCluster};
use testing::rounds;

use super::pacemakers::clients;
use super::{THREE, lasts, servers};

/// How long the first machine is alone when power comes back bit by bit.
const HEAD_START: Duration = Duration::from_secs(4);
/// What a cluster keeps, shared by the rounds.
const TOTAL_WRITES: usize = 800;
/// Of those of a round, how many are acknowledged when others are under way.
const WRITES_BEFORE_THE_CUT: usize = 16;
/// In this order power comes back, one after the other.
const ORDERS: [[u8; 3]; 3] = [[1, 2, 3], [3, 2, 1], [2, 3, 1]];

#[tokio::test]
async fn cluster_serves_again_after_repeated_power_cuts() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let clients = clients(&cluster)?;
    let mut records = Vec::new();
    let cycles = rounds::<usize>(3, 3, 10);
    for (round, order) in ORDERS.into_iter().cycle().take(cycles).enumerate() {
        let load = cluster.load(2, "web", 2);
        load.wait_for(20).await?;
        let options =
            HistoryOptions { max_writes: TOTAL_WRITES / cycles, ..HistoryOptions::steady(&format!("round-{round}")) };
        let history = History::start(&clients, &options);
        history.wait_for(WRITES_BEFORE_THE_CUT).await?;

        cluster.cut_power(&[1, 2, 3])?;
        let record = history.stop().await;
        load.stop().await;
        let restored = Instant::now();
        for (step, machine) in order.into_iter().enumerate() {
            cluster.restore_power(machine)?;
            // In the second cycle the others come when the first has long been waiting.
            if round == 1 && step == 0 {
                lasts(HEAD_START).await;
                cluster.all_agents_run_of(&[machine])?;
            }
        }
        cluster
            .answers_through(&[1, 2, 3], "web")
            .await
            .with_context(|| format!("round {round}, started in the order {order:?}"))?;
        println!("round {round}: it serves {:?} after the power", restored.elapsed());
        cluster.wait_all_joined().await?;
        cluster.wait_for_exactly("web", 3, &[]).await?;
        cluster.has_servers(3).await?;
        records.push(record);
        for record in &records {
            record.check(&clients).await?;
        }
    }
    cluster.mark_passed();
    Ok(())
}
