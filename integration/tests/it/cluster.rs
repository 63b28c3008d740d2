//! Clusters that lose machines, but nothing else. Each case in the catalogue of faults is a test that is named
//! after it.

mod address;
mod clocks;
mod console;
mod crons;
mod data_plane;
mod databases;
mod death;
mod diagnosis;
mod disks;
mod drain;
mod encryption;
mod exclusive;
pub(crate) mod faults;
mod handover;
mod https;
mod images;
mod isolation;
mod logs;
mod membership;
mod moves;
mod notifications;
mod overload;
mod pacemakers;
mod packages;
mod partition;
mod power;
mod reboot;
mod rules;
mod settings;
mod shared_directories;
mod sleep;
mod smoke;
mod spread;
mod standby;
mod starvation;
mod stragglers;
mod takeover;

use anyhow::Result;
use integration::{NamespaceCluster, TestApp, eventually, lasts};

/// Three machines that each do everything.
pub(crate) const THREE: [&str; 3] = [integration::ALL_ROLES; 3];
/// Three pacemakers, and two machines that serve.
const SPLIT_ROLES: [&str; 5] = ["pacemaker", "pacemaker", "pacemaker", "heart,router", "heart,router"];
/// Three pacemakers and nothing else.
const PACEMAKERS: [&str; 3] = ["pacemaker"; 3];

/// The number of additional Raft terms that other work on the same cores may cause. The goal is none. A build without
/// optimization needs several times the processor time, and shares the processor with concurrent tests.
const CHANGES_MAX: u64 = if cfg!(debug_assertions) { 1 } else { 0 };

/// The application `web` with this many Python servers.
fn servers(quantity: u32) -> Result<TestApp> {
    let mut application = TestApp::server("web", "body")?;
    application.set("/instances/0/quantity", quantity.into())?;
    Ok(application)
}

/// Waits until a machine has flushed its packages. After a power cut, it does not trust unflushed packages.
async fn package_is_on_disk(cluster: &NamespaceCluster, machine: u8) -> Result<()> {
    let directory = cluster.agent_data_dir(machine).join("heart/packages");
    eventually("the package is on disk", || async {
        let records: Vec<_> = std::fs::read_dir(&directory)
            .ok()?
            .flatten()
            .filter_map(|package| std::fs::read_to_string(package.path().join("about.json")).ok())
            .collect();
        let is_synced = |text: &String| text.contains("\"is_synced\":true");
        (!records.is_empty() && records.iter().all(is_synced)).then_some(())
    })
    .await
}

/// The instances' numbers and processes: the same as before when nothing moved.
async fn placements(cluster: &NamespaceCluster) -> Result<Vec<(u64, Option<u32>)>> {
    let mut placements: Vec<_> =
        cluster.instances("web").await?.iter().map(|instance| (instance.id.0, instance.pid)).collect();
    placements.sort_unstable();
    Ok(placements)
}
