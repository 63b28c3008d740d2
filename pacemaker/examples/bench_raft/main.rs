//! Three pacemakers against three etcd on this machine: latency, throughput, and the time from the
//! death of the leader to the next accepted write. Run by `scripts/bench-raft`.
//!
//! `bench_raft [ROUNDS [KILLS [SECONDS_EACH [PLACEMENTS]]]]`; with `FORMER` in the environment, the
//! path of an older build of this program, its pacemakers take part too.
//!
//! The same client asks all systems through their HTTP APIs, always at the leader, except after the leader's death.
//! A write to etcd is a put of 256 bytes. A write to a pacemaker is a node that describes itself again, with 256 bytes
//! of tags. Both are one entry of the log, on the disks of a majority. For placements, applications are deployed to
//! hearts that do nothing, so the benchmark measures the way from the plan through the log into the state.
#![expect(clippy::print_stdout, reason = "the table is the program's result")]

mod cluster;
mod failover;
mod placements;
mod table;
mod writes;

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::{Cluster, System};
use crate::table::Table;

/// The same allocator as in `pm`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Fallible<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let runtime = tokio::runtime::Runtime::new()?;
    match arguments.get(1).map(String::as_str) {
        Some("node") => runtime.block_on(cluster::node(&arguments[2..])),
        _ => runtime.block_on(compare(
            number(&arguments, 1, 7)?,
            number(&arguments, 2, 9)?,
            Duration::from_secs(number(&arguments, 3, 3)?),
            number(&arguments, 4, 50_000)?,
        )),
    }
}

fn number(arguments: &[String], at: usize, default: u64) -> Fallible<u64> {
    Ok(arguments.get(at).map_or(Ok(default), |text| text.parse())?)
}

async fn compare(rounds: u64, kills: u64, time: Duration, placements: u64) -> Fallible<()> {
    let directory = tempfile::tempdir()?;
    let current_exe = std::env::current_exe()?;
    let baseline = std::env::var_os("FORMER").map(PathBuf::from);
    let mut systems = vec![System::Etcd];
    systems.extend(baseline.clone().map(System::Pacemaker));
    systems.push(System::Pacemaker(current_exe));
    let table = Table::new(baseline.is_some());

    let mut clusters = Vec::new();
    for (number, system) in systems.iter().enumerate() {
        let data_dir = directory.path().join(number.to_string());
        clusters.push(Arc::new(Cluster::start(system.clone(), &data_dir).await?));
    }

    let ours = clusters.len() - 1;
    let term = clusters[ours].term().await?;
    table.print_header();
    writes::compare(&clusters, rounds, time, &table).await?;
    let elections = clusters[ours].term().await? - term;
    println!("elections of paasmaker while it was under load: {elections}");

    failover::compare(&mut clusters, kills, &table).await?;
    drop(clusters);

    if placements > 0 {
        placements::compare(&systems, directory.path(), placements, &table).await?;
    }
    Ok(())
}
