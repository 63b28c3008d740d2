//! Other work takes the processors, and no node is declared dead because of it.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{NamespaceCluster, eventually};

use super::{CHANGES_MAX, THREE, lasts, placements, servers};

/// How long the machine is starved.
const STARVED: Duration = Duration::from_secs(12);

/// Busy loops, two for each core; they end when this value is dropped.
struct BusyLoops(Vec<Child>);

impl BusyLoops {
    fn start() -> Result<Self> {
        let cores = std::thread::available_parallelism()?.get();
        let mut loops = Self(Vec::new());
        for _ in 0..cores * 2 {
            let child = Command::new("sh").args(["-c", "while :; do :; done"]).stdin(Stdio::null()).spawn()?;
            loops.0.push(child);
        }
        Ok(loops)
    }
}

impl Drop for BusyLoops {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // `drop` cannot report an error, and the remaining loops must still be stopped.
            child.kill().ok();
            child.wait().ok();
        }
    }
}

#[tokio::test]
async fn starved_machine_causes_no_election_and_no_lost_node() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    cluster.deploy(&servers(3)?).await?;
    let leader = cluster.leader().await?;
    let term = cluster.term(leader).await?;
    let before = placements(&cluster).await?;

    let loops = BusyLoops::start()?;
    lasts(STARVED).await;
    drop(loops);

    let current_leader = cluster.leader().await?;
    let changes = cluster.term(current_leader).await?.saturating_sub(term);
    println!("machine {leader} led, and {current_leader} does after {changes} further terms");
    ensure!(changes <= CHANGES_MAX, "{changes} terms went by");
    let after = eventually("the instances are read", || async { placements(&cluster).await.ok() }).await?;
    ensure!(before == after, "{before:?} became {after:?}");
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}
