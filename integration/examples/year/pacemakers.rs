//! Faults of pacemakers: a wrong clock, a lost majority, and the loss of all of them.

use std::time::Duration;

use anyhow::Result;
use integration::{ALL_ROLES, eventually, lasts};

use crate::admin::Admin;

/// How far ahead the clock is, in seconds, and for how long.
const SKEW_SECONDS: i64 = 3_600;
const SKEW_DURATION: Duration = Duration::from_secs(10);

/// The leader's clock is wrong for a moment; the next machine's join token still works.
pub(crate) async fn clock(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    admin.cluster.set_clock(leader, SKEW_SECONDS)?;
    lasts(SKEW_DURATION).await;
    admin.cluster.set_clock(leader, 0)?;
    admin.add_machine().await.map(|_| ())
}

/// All pacemakers but one are lost. The survivor continues alone, and new pacemakers join it.
pub(crate) async fn lose_majority(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let survivor = admin.cluster.pacemakers_except(&[leader])[0];
    let lost = admin.cluster.pacemakers_except(&[survivor]);
    lose_machines(admin, &lost, survivor).await
}

/// One machine gets the backup, and the others join it.
pub(crate) async fn restore(admin: &mut Admin) -> Result<()> {
    let leader = admin.cluster.leader().await?;
    let copied = admin.cluster.pacemakers_except(&[leader])[0];
    let data = admin.cluster.data(copied).display().to_string();
    let backup = admin.cluster.directory().join("paasmaker.tar.gz").display().to_string();
    let contents = ["node.json", "tls", "pacemaker"];

    admin.cluster.end_agent(copied).await?;
    let pack = [&["-C", &data, "-czf", &backup], contents.as_slice()].concat();
    admin.run_on(copied, "tar", &pack).await?;
    admin.cluster.start_agent(copied)?;
    admin.wait_healthy().await?;

    let machines: Vec<u8> = admin.cluster.machines().collect();
    admin.cluster.cut_power(&machines)?;
    admin.cluster.destroy(copied).await?;
    admin.cluster.set_up(copied, ALL_ROLES)?;
    let unpack = ["-C", &data, "-xzf", &backup];
    admin.run_on(copied, "tar", &unpack).await?;
    let lost: Vec<u8> = machines.into_iter().filter(|machine| *machine != copied).collect();
    lose_machines(admin, &lost, copied).await
}

/// These machines are gone for good; the pacemaker that is left continues alone, and new machines join.
async fn lose_machines(admin: &mut Admin, lost: &[u8], survivor: u8) -> Result<()> {
    let mut lost_nodes = Vec::new();
    for machine in lost {
        let roles = admin.cluster.roles(*machine)?;
        lost_nodes.push((*machine, roles, admin.cluster.node(*machine)?));
    }

    admin.cluster.network.cut_power(lost)?;
    for machine in lost {
        admin.cluster.destroy(*machine).await?;
    }
    admin.configure_balancer();

    if admin.cluster.all_agents_run_of(&[survivor]).is_ok() {
        admin.cluster.end_agent(survivor).await?;
    }
    admin.run_on(survivor, "pm", &["cluster", "recover", "--yes"]).await?;
    admin.cluster.start_agent(survivor)?;

    for (machine, roles, node) in lost_nodes {
        let number = node.to_string();
        // The node can be removed only once the cluster knows that it is lost.
        eventually("the lost machine can be removed", || async { admin.pm(&["node", "remove", &number]).await.ok() })
            .await?;
        admin.add(machine, &roles).await?;
    }

    admin.cluster.wait_all_joined().await?;
    admin.wait_healthy().await
}
