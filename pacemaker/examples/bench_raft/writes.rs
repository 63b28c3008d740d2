//! Writes per second, and how long each takes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crate::Fallible;
use crate::cluster::Cluster;
use crate::table::Table;

/// Clients at once, for each measurement.
const CLIENT_COUNTS: [usize; 3] = [1, 64, 1_000];

/// The results of one measurement.
struct Measurement {
    per_second: f64,
    p50: Duration,
    p99: Duration,
    /// The processor time of all three processes, per write.
    cpu_time: Duration,
}

async fn measure(cluster: &Arc<Cluster>, clients: usize, time: Duration) -> Fallible<Measurement> {
    let leader = cluster.leader().await?;
    let cpu_time = cluster.cpu_time()?;
    let numbers = Arc::new(AtomicU64::new(0));
    let started = Instant::now();

    let mut running = tokio::task::JoinSet::new();
    for _ in 0..clients {
        let cluster = Arc::clone(cluster);
        let numbers = Arc::clone(&numbers);
        running.spawn(async move {
            let mut times = Vec::new();
            let mut connection = cluster.connect(leader).await?;
            while started.elapsed() < time {
                let started_at = Instant::now();
                let number = numbers.fetch_add(1, Ordering::Relaxed);
                if connection.write(&cluster, number).await? {
                    times.push(started_at.elapsed());
                }
            }
            Fallible::Ok(times)
        });
    }

    let mut times = Vec::new();
    while let Some(samples) = running.join_next().await {
        times.extend(samples??);
    }
    let elapsed = started.elapsed();
    let cpu_time = cluster.cpu_time()?.saturating_sub(cpu_time);

    times.sort_unstable();
    let percentile = |share: usize| times.get(times.len() * share / 100).copied();
    let count = u32::try_from(times.len())?;
    Ok(Measurement {
        per_second: f64::from(count) / elapsed.as_secs_f64(),
        p50: percentile(50).ok_or("nothing was written")?,
        p99: percentile(99).ok_or("nothing was written")?,
        cpu_time: cpu_time / count.max(1),
    })
}

/// Prints the measurements for each number of clients.
pub(crate) async fn compare(clusters: &[Arc<Cluster>], rounds: u64, time: Duration, table: &Table) -> Fallible<()> {
    let filter = std::env::var("CLIENTS").map(|text| text.parse::<usize>()).ok().transpose()?;
    let is_selected = |clients: &usize| filter.is_none_or(|filter| filter == *clients);

    let mut measurements: BTreeMap<(usize, usize), Vec<Measurement>> = BTreeMap::new();
    for round in 0..rounds {
        let mut order: Vec<usize> = (0..clusters.len()).collect();
        if round % 2 == 1 {
            order.reverse();
        }
        for clients in CLIENT_COUNTS.into_iter().filter(is_selected) {
            for system in &order {
                let measured = measure(&clusters[*system], clients, time).await?;
                measurements.entry((clients, *system)).or_default().push(measured);
            }
        }
    }

    for clients in CLIENT_COUNTS.into_iter().filter(|clients| rounds > 0 && is_selected(clients)) {
        let row = |name: &str, value_of: &dyn Fn(&Measurement) -> f64| {
            let values = (0..clusters.len())
                .map(|system| measurements[&(clients, system)].iter().map(value_of).collect())
                .collect::<Vec<_>>();
            table.row(&format!("{name}, {clients} clients"), &values);
        };
        row("writes/s", &|measurement| measurement.per_second);
        row("p50 ms", &|measurement| measurement.p50.as_secs_f64() * 1e3);
        row("p99 ms", &|measurement| measurement.p99.as_secs_f64() * 1e3);
        row("cpu µs/write", &|measurement| measurement.cpu_time.as_secs_f64() * 1e6);
    }
    Ok(())
}
