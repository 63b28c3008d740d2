//! Cables that are pulled, a network that falls apart, and new addresses.

use anyhow::{Context as _, Result};
use integration::lasts;

use crate::admin::{Admin, FAULT};

/// Added to the last number of a machine's address when it moves.
const MOVED_BY: u8 = 100;
/// The machine that the cluster was made on.
const FIRST: u8 = 1;

/// Nobody reaches a machine, and it reaches nobody.
pub(crate) async fn cable(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    admin.cluster.network.unplug(machine)?;
    admin.serves_without(&[machine]).await?;
    admin.cluster.network.plug(machine)?;
    admin.all_is_well().await
}

/// The machine that leads and another one see each other and nobody else; users reach all machines.
pub(crate) async fn partition(admin: &mut Admin) -> Result<()> {
    let few = [admin.cluster.leader().await?, admin.busy_machine().await?];
    let many: Vec<u8> = admin
        .cluster
        .machines()
        .filter(|machine| !few.contains(machine))
        .collect();
    let links: Vec<(u8, u8)> = few
        .iter()
        .flat_map(|one| {
            many.iter()
                .flat_map(|other| [(*one, *other), (*other, *one)])
        })
        .collect();

    admin.cluster.network.clog(&links)?;
    admin.serves_without(&few).await?;
    admin.cluster.network.heal()?;
    admin.all_is_well().await
}

/// Machines have new addresses, as after a change of the router or the provider, and find out.
pub(crate) async fn new_addresses(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    // The first machine was told its address, and has to be told another.
    let follower = admin
        .cluster
        .pacemakers_but(&[leader, FIRST])
        .first()
        .copied()
        .context("a pacemaker follows that was told no address")?;
    let busy = admin.busy_machine().await?;
    for machine in [busy, follower] {
        let last = machine + MOVED_BY;
        admin.cluster.network.readdress(machine, last)?;
        admin.configure_balancer();
        admin.serves_through(machine).await?;
        admin.all_is_well().await?;
    }
    Ok(())
}

/// A firewall is enabled on the leader's machine, without a rule for the API.
pub(crate) async fn firewall(admin: &mut Admin) -> Result<()> {
    let (old, places) = (admin.cluster.leader().await?, admin.places().await?);
    admin.cluster.network.close_api(old)?;
    hands_over(admin, old).await?;
    admin.cluster.network.heal()?;
    admin.all_is_well().await?;
    admin.stayed(&places).await
}

/// The first machine leads, and gets a new address. It was given its old one, so it needs a restart with the new one.
pub(crate) async fn leader_address(admin: &mut Admin) -> Result<()> {
    // A leader that stops hands over, but not to a particular machine.
    for _ in 0..10 {
        let leader = admin.cluster.leader().await?;
        if leader != FIRST {
            admin.restart_agent(leader).await?;
            admin.all_is_well().await?;
        }
    }
    admin.cluster.network.readdress(FIRST, FIRST + MOVED_BY)?;
    admin.configure_balancer();
    hands_over(admin, FIRST).await?;
    admin.cluster.correct_advertise(FIRST)?;
    admin.restart_agent(FIRST).await?;
    admin.all_is_well().await
}

/// Waits until another machine leads, and says what is wrong with the old leader.
async fn hands_over(admin: &Admin, old: u8) -> Result<()> {
    let cluster = &admin.cluster;
    let leader = cluster
        .leader_among(&cluster.pacemakers_but(&[old]))
        .await?;
    let api = format!("The API of node {} ", cluster.node(old)?);
    cluster.reports(leader, &[&api]).await.map(drop)
}

/// A machine with applications loses a fifth of the packets that are sent to it.
pub(crate) async fn bad_cable(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    admin.cluster.network.lose_packets(machine, 20)?;
    admin
        .cluster
        .reports(admin.cluster.leader().await?, &["loses packets"])
        .await?;
    lasts(FAULT).await;
    admin.cluster.network.heal()?;
    admin.all_is_well().await
}
