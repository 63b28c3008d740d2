//! Instances that are too slow, or badly spread.

use anyhow::{Result, ensure};
use integration::TestApp;

use crate::admin::{APPLICATION, Admin, INSTANCES};

/// Another application gets four times the requests that it can handle, and stays where it is.
pub(crate) async fn slow_application(admin: &mut Admin) -> Result<()> {
    let slow = TestApp::slow_server("slow")?;
    let cluster = &admin.cluster;
    cluster.deploy(&slow).await?;
    let leader = cluster.leader().await?;
    cluster.answers_through(&[leader], "slow").await?;
    let before = cluster.instances("slow").await?[0].id;

    let reported = cluster.reports(leader, &["too slow for its load"]);
    tokio::try_join!(cluster.overload(leader, "slow", 25), reported)?;

    ensure!(cluster.instances("slow").await?[0].id == before, "it was moved");
    admin.pm(&["delete", "slow", "--yes"]).await.map(drop)
}

/// All other machines are out of service for a while. The instances spread out before the last one is lost.
pub(crate) async fn crowding(admin: &mut Admin) -> Result<()> {
    let last = admin.busy_machine().await?;
    let others: Vec<u8> = admin.cluster.machines().filter(|machine| *machine != last).collect();
    drain_and_undrain(admin, &others).await?;

    admin.cluster.runs_on(APPLICATION, INSTANCES.min(others.len() + 1)).await?;

    admin.cluster.network.unplug(last)?;
    admin.serves_without(&[last]).await?;
    admin.cluster.network.plug(last)?;
    admin.wait_healthy().await
}

/// A machine is empty after maintenance, and gets its share back.
pub(crate) async fn rebalance(admin: &mut Admin) -> Result<()> {
    drain_and_undrain(admin, &[admin.busy_machine().await?]).await?;
    admin.pm(&["cluster", "rebalance"]).await?;
    let machines = admin.cluster.machines().count();
    admin.cluster.runs_on(APPLICATION, INSTANCES.min(machines)).await
}

/// Drains these machines, and then takes them back into service.
async fn drain_and_undrain(admin: &Admin, machines: &[u8]) -> Result<()> {
    for verb in ["drain", "undrain"] {
        for machine in machines {
            let node = admin.cluster.node(*machine)?.to_string();
            admin.pm(&["node", verb, &node]).await?;
        }
    }
    Ok(())
}
