//! From the death of the leader to the next accepted write.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::cluster::{Cluster, TRIES, delay};
use crate::table::Table;

/// Measures the time from the death of the leader to the next accepted write. A write is tried every few
/// milliseconds, through each of the other processes in turn, without waiting for the earlier writes.
async fn fail_over(cluster: &mut Arc<Cluster>) -> Fallible<Duration> {
    let leader = cluster.leader().await?;
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    for index in &others {
        cluster.write(*index, 0).await;
    }

    let exclusive = Arc::get_mut(cluster).ok_or("a client is still running")?;
    let mut process = exclusive.processes.remove(&leader).ok_or("it is not running")?;
    process.kill()?;
    let started = Instant::now();

    let mut tries = tokio::task::JoinSet::new();
    let mut targets = others.iter().cycle();
    let elapsed = loop {
        let index = *targets.next().ok_or("there are two others")?;
        let shared_cluster = Arc::clone(cluster);
        tries.spawn(async move { shared_cluster.write(index, 1).await });
        delay().await;
        let mut is_accepted = false;
        while let Some(tried) = tries.try_join_next() {
            is_accepted |= tried?;
        }
        if is_accepted {
            break started.elapsed();
        }
    };

    tries.shutdown().await;
    process.wait()?;
    let exclusive = Arc::get_mut(cluster).ok_or("a client is still running")?;
    exclusive.spawn(leader)?;
    for _ in 0..TRIES {
        if cluster.write(leader, 2).await {
            return Ok(elapsed);
        }
        delay().await;
    }
    Err("the one that was killed does not come back".into())
}

/// Prints the median and the worst time of a failover.
pub(crate) async fn compare(clusters: &mut [Arc<Cluster>], kills: u64, table: &Table) -> Fallible<()> {
    let mut times: Vec<Vec<f64>> = Vec::new();
    for cluster in &mut *clusters {
        let mut samples = Vec::new();
        for _ in 0..kills {
            samples.push(fail_over(cluster).await?.as_secs_f64() * 1e3);
        }
        times.push(samples);
    }

    if kills > 0 {
        table.row("kill -9 to write, p50 ms", &times);
        let worst = times.iter().map(|times| vec![times.iter().copied().fold(0.0, f64::max)]);
        table.row("kill -9 to write, worst ms", &worst.collect::<Vec<_>>());
    }
    Ok(())
}
