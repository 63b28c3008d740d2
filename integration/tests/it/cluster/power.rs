//! All machines lose power at once, and come back in any order.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use integration::{History, HistoryOptions, NamespaceCluster};
use testing::rounds;

use super::pacemakers::clients;
use super::{THREE, lasts, servers};

/// How long the first machine is alone when power comes back gradually.
const HEAD_START: Duration = Duration::from_secs(4);
/// The writes of all rounds together, which must fit the number of workspaces that a cluster can hold.
const TOTAL_WRITES: usize = 800;
/// How many writes of a round are acknowledged before the power is cut, while further writes are under way.
const WRITES_BEFORE_THE_CUT: usize = 16;
/// The orders in which the machines get their power back.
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

        let restored_at = Instant::now();
        for (step, machine) in order.into_iter().enumerate() {
            cluster.restore_power(machine)?;
            // In the second cycle the other machines start long after the first machine.
            if round == 1 && step == 0 {
                lasts(HEAD_START).await;
                cluster.all_agents_run_of(&[machine])?;
            }
        }

        cluster
            .answers_through(&[1, 2, 3], "web")
            .await
            .with_context(|| format!("round {round}, started in the order {order:?}"))?;
        println!("round {round}: it serves {:?} after the power", restored_at.elapsed());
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
