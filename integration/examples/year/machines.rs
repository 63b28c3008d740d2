//! Machines that come, go, die and are upgraded.

use anyhow::{Context as _, Result, ensure};
use integration::eventually;

use crate::admin::{APPLICATION, Admin, INSTANCES, WORKER_ROLES};

/// A machine joins, and gets work.
pub(crate) async fn join(admin: &mut Admin) -> Result<()> {
    let machine = admin.add_machine().await?;
    let node = admin.cluster.node(machine)?;

    let more = format!("web={}", INSTANCES + 1);
    admin.pm(&["scale", APPLICATION, &more]).await?;
    eventually("the new machine has an instance", || async {
        let instances = admin.cluster.instances(APPLICATION).await.ok()?;
        let has_instance = instances.iter().any(|instance| instance.node == node);
        has_instance.then_some(())
    })
    .await?;

    let as_before = format!("web={INSTANCES}");
    admin.pm(&["scale", APPLICATION, &as_before]).await?;
    Ok(())
}

/// An agent dies; its applications do not.
pub(crate) async fn crash(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    let placements = admin.placements().await?;

    admin.cluster.crash_agent(machine)?;

    admin.wait_healthy().await?;
    admin.cluster.wait_for_contact(machine).await?;
    admin.wait_unchanged(&placements).await
}

/// The machine that leads loses its power.
pub(crate) async fn leader_power_cut(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    power_cut(admin, leader).await
}

/// A machine that is not a pacemaker loses its power.
pub(crate) async fn heart_power_cut(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    power_cut(admin, machine).await
}

/// Cuts a machine's power. Its instances run elsewhere until the power is back.
async fn power_cut(admin: &mut Admin, machine: u8) -> Result<()> {
    // A machine without power sends nothing. Unplug it first, or its killed processes would close their connections.
    admin.cluster.network.unplug(machine)?;
    admin.cluster.lose_power(&[machine]).await?;
    admin.serves_without(&[machine]).await?;
    admin.cluster.network.plug(machine)?;
    admin.cluster.restore_power(machine)?;
    admin.wait_healthy().await
}

/// A machine is removed as the manual describes, and a new one with the same address takes its place.
pub(crate) async fn replace(admin: &mut Admin) -> Result<()> {
    let machine = admin.busy_machine().await?;
    let node = admin.cluster.node(machine)?;
    let number = node.to_string();

    let drained = admin.pm(&["node", "drain", &number]).await?;
    ensure!(drained["instances"] == 0, "it is not empty: {drained}");
    admin.pm(&["node", "remove", &number]).await?;
    admin.cluster.destroy(machine).await?;
    admin.wait_healthy().await?;

    admin.add(machine, WORKER_ROLES).await?;
    admin.wait_healthy().await?;
    ensure!(admin.cluster.node(machine)? != node, "a number came back");
    Ok(())
}

/// Every machine gets a new `pm`: first the workers, then the followers, and the leader last.
pub(crate) async fn upgrade(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let followers = admin.cluster.pacemakers_except(&[leader]);
    let mut order: Vec<u8> = admin.cluster.machines().collect();
    order.sort_by_key(|machine| (*machine == leader, followers.contains(machine)));
    let placements = admin.placements().await?;

    for machine in order {
        admin.cluster.upgrade(machine)?;
        admin.restart_agent(machine).await?;
        admin.wait_healthy().await.with_context(|| format!("after the upgrade of machine {machine}"))?;
        admin.wait_for_balancer().await?;
    }
    admin.wait_unchanged(&placements).await
}
