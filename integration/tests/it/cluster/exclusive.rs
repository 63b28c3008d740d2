//! An exclusive type never runs twice, whatever its machine does.

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use integration::{NamespaceCluster, TestApp};
use nix::sys::signal::Signal;
use serde_json::json;

use super::THREE;

/// An application that may have at most one process, and the file that appears if two processes were alive at once.
pub(super) fn exclusive_app(cluster: &NamespaceCluster) -> Result<(TestApp, PathBuf)> {
    let lock = cluster.shared().join("exclusive.lock");
    let mut application = TestApp::server("web", "body")?;
    application.set("/instances/0/exclusive", true.into())?;
    // The cluster does not wait for this grace period when the machine is silent, because the lease ends sooner.
    application.set("/instances/0/stop", json!({ "grace": "60s" }))?;
    application.set("/instances/0/env", json!({ "EXCLUSIVE_LOCK": lock }))?;
    Ok((application, cluster.shared().join("exclusive.lock.taken")))
}

/// The machine that the only instance is on.
async fn host_machine(cluster: &NamespaceCluster) -> Result<u8> {
    let instances = cluster.instances("web").await?;
    let instance = instances.first().context("there is an instance")?;
    cluster.machine_of(instance.node)
}

#[tokio::test]
async fn partitioned_exclusive_instance_stops_before_its_replacement_starts() -> Result<()> {
    let cluster = NamespaceCluster::start(&THREE).await?;
    let (application, overlap_file) = exclusive_app(&cluster)?;
    cluster.deploy(&application).await?;
    let isolated = host_machine(&cluster).await?;

    let started = Instant::now();
    cluster.network.unplug(isolated)?;
    cluster.wait_for_exactly("web", 1, &[isolated]).await?;
    println!("replaced after {:?}", started.elapsed());
    ensure!(cluster.servers_alive(&[isolated])? == 0);

    cluster.network.plug(isolated)?;
    cluster.answers_through(&[1, 2, 3], "web").await?;

    cluster.has_servers(1).await?;
    ensure!(!overlap_file.exists(), "two were alive at the same time");
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn exclusive_instance_of_a_paused_heart_stops_before_its_replacement_starts() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let (application, overlap_file) = exclusive_app(&cluster)?;
    cluster.deploy(&application).await?;
    let paused = host_machine(&cluster).await?;

    let started = Instant::now();
    cluster.signal_agent(paused, Signal::SIGSTOP)?;
    cluster.wait_for_exactly("web", 1, &[paused]).await?;
    println!("replaced after {:?}", started.elapsed());

    cluster.signal_agent(paused, Signal::SIGCONT)?;
    cluster.answers_through(&[1, 2, 3], "web").await?;

    cluster.has_servers(1).await?;
    ensure!(!overlap_file.exists(), "two were alive at the same time");
    cluster.mark_passed();
    Ok(())
}
