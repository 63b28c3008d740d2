//! Cables that are pulled, a network that falls apart, and new addresses.

use anyhow::{Context as _, Result};
use integration::lasts;

use crate::admin::{Admin, FAULT_DURATION};

/// Added to the last number of a machine's address when it moves.
const ADDRESS_OFFSET: u8 = 100;
/// The machine that the cluster was made on.
const FIRST_MACHINE: u8 = 1;

/// A machine is cut off from the other machines and from users.
pub(crate) async fn pull_cable(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    admin.cluster.network.unplug(machine)?;
    admin.serves_without(&[machine]).await?;
    admin.cluster.network.plug(machine)?;
    admin.wait_healthy().await
}

/// The leader and a worker reach each other, but no other machine. Users reach all machines.
pub(crate) async fn partition(admin: &mut Admin) -> Result<()> {
    let minority = [admin.cluster.leader().await?, admin.busy_machine().await?];
    let majority: Vec<u8> = admin.cluster.machines().filter(|machine| !minority.contains(machine)).collect();
    let links: Vec<(u8, u8)> = minority
        .iter()
        .flat_map(|inside| majority.iter().flat_map(|outside| [(*inside, *outside), (*outside, *inside)]))
        .collect();

    admin.cluster.network.block_links(&links)?;
    admin.serves_without(&minority).await?;
    admin.cluster.network.heal()?;
    admin.wait_healthy().await
}

/// Machines get new addresses, as after a change of the router or the provider, and detect them by themselves.
pub(crate) async fn new_addresses(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    // The first machine has a configured address, so it would not detect a new address.
    let follower = admin
        .cluster
        .pacemakers_except(&[leader, FIRST_MACHINE])
        .first()
        .copied()
        .context("a pacemaker follows that was told no address")?;
    let busy = admin.busy_machine().await?;

    for machine in [busy, follower] {
        let last = machine + ADDRESS_OFFSET;
        admin.cluster.network.readdress(machine, last)?;
        admin.configure_balancer();
        admin.serves_through(machine).await?;
        admin.wait_healthy().await?;
    }
    Ok(())
}

/// A firewall is enabled on the leader's machine, without a rule for the API.
pub(crate) async fn firewall(admin: &mut Admin) -> Result<()> {
    let old_leader = admin.cluster.leader().await?;
    let placements = admin.placements().await?;
    admin.cluster.network.block_api(old_leader)?;
    check_handover(admin, old_leader).await?;
    admin.cluster.network.heal()?;
    admin.wait_healthy().await?;
    admin.wait_unchanged(&placements).await
}

/// The first machine leads, and gets a new address. Its old address was configured explicitly, so the agent needs a
/// restart with the new address.
pub(crate) async fn leader_address(admin: &mut Admin) -> Result<()> {
    // A leader that stops hands over, but not to a particular machine.
    for _ in 0..10 {
        let leader = admin.cluster.leader().await?;
        if leader != FIRST_MACHINE {
            admin.restart_agent(leader).await?;
            admin.wait_healthy().await?;
        }
    }

    admin.cluster.network.readdress(FIRST_MACHINE, FIRST_MACHINE + ADDRESS_OFFSET)?;
    admin.configure_balancer();
    check_handover(admin, FIRST_MACHINE).await?;
    admin.cluster.update_advertise(FIRST_MACHINE)?;
    admin.restart_agent(FIRST_MACHINE).await?;
    admin.wait_healthy().await
}

/// Waits until another machine leads, and reports what is wrong with the old leader.
async fn check_handover(admin: &Admin, old_leader: u8) -> Result<()> {
    let cluster = &admin.cluster;
    let leader = cluster.leader_among(&cluster.pacemakers_except(&[old_leader])).await?;
    let api = format!("The API of node {} ", cluster.node(old_leader)?);
    cluster.reports(leader, &[&api]).await.map(drop)
}

/// A machine with applications loses a fifth of the packets that are sent to it.
pub(crate) async fn bad_cable(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    admin.cluster.network.lose_packets(machine, 20)?;
    admin.cluster.reports(admin.cluster.leader().await?, &["loses packets"]).await?;
    lasts(FAULT_DURATION).await;
    admin.cluster.network.heal()?;
    admin.wait_healthy().await
}
