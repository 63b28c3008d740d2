//! Machines that come, go, or are not who they seem.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use integration::{History, HistoryOptions, NamespaceCluster, eventually};

use super::pacemakers::clients;
use super::{PACEMAKERS, SPLIT_ROLES, lasts, servers};

/// How long the logs are watched for warnings after two pacemakers were removed.
const QUIET: Duration = Duration::from_secs(6);
/// The limit for all five machines during `QUIET`. Two machines that retried twice a second would log two dozen.
const WARNINGS_MAX: usize = 6;

/// Warnings and errors in the logs of all machines, including the removed machines.
fn count_warnings(cluster: &NamespaceCluster) -> Result<usize> {
    let mut count = 0;
    for machine in 1..=5 {
        let log = std::fs::read_to_string(cluster.data(machine).join("pm.log"))?;
        let is_warning = |line: &&str| line.contains("WARN") || line.contains("ERROR");
        count += log.lines().filter(is_warning).count();
    }
    Ok(count)
}

#[tokio::test]
async fn machine_removed_while_offline_stops_its_instances() -> Result<()> {
    let cluster = NamespaceCluster::start(&SPLIT_ROLES).await?;
    cluster.deploy(&servers(4)?).await?;
    let offline = 5;

    cluster.network.unplug(offline)?;
    cluster.wait_for_exactly("web", 4, &[offline]).await?;
    ensure!(cluster.servers_alive(&[offline])? > 0, "nothing runs there");
    let node = cluster.node(offline)?.to_string();
    cluster.pm(&["node", "remove", &node]).await?.success()?;

    let returned_at = Instant::now();
    cluster.network.plug(offline)?;

    eventually("the machine stops what it runs", || async {
        (cluster.servers_alive(&[offline]).ok()? == 0).then_some(())
    })
    .await?;
    println!("nothing runs there {:?} after its return", returned_at.elapsed());
    cluster.has_servers(4).await?;
    cluster.answers_through(&[4], "web").await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn adding_and_removing_pacemakers_loses_no_data() -> Result<()> {
    let mut cluster = NamespaceCluster::start_with_spares(&["pacemaker"], 4).await?;
    // The writes must last until the removals, however long the joins take.
    let options = HistoryOptions { delay: Duration::from_millis(1_500), ..HistoryOptions::steady("kept") };
    let history = History::start(&[cluster.client_of(1)?], &options);

    for machines in [[2, 3], [4, 5]] {
        for machine in machines {
            let token = cluster.make_token("pacemaker").await?;
            cluster.join(machine, "pacemaker", &token)?;
        }
        cluster.wait_all_joined().await?;
        history.wait_for(10).await?;
    }

    // One pacemaker is dead while two others are removed, so the group ends with an odd number of members again.
    let leader = cluster.leader().await?;
    let others = cluster.pacemakers_except(&[leader]);
    let victim = others[0];
    let removed = [others[1], others[2]];
    cluster.kill_agent(victim)?;
    for machine in removed {
        let node = cluster.node(machine)?.to_string();
        cluster.pm(&["cluster", "remove", &node]).await?.success()?;
        cluster.forget(machine);
    }
    cluster.start_agent(victim)?;
    cluster.wait_for_voters(3).await?;

    // The two removed pacemakers still run, but cannot disturb the cluster.
    let leader = cluster.leader().await?;
    let term = cluster.term(leader).await?;
    let warnings = count_warnings(&cluster)?;
    lasts(QUIET).await;
    let new_warnings = count_warnings(&cluster)? - warnings;
    ensure!(new_warnings <= WARNINGS_MAX, "{new_warnings} warnings in {QUIET:?}");

    let record = {
        let later = History::start(&clients(&cluster)?, &HistoryOptions::burst("later", 50));
        later.wait_done().await?;
        later.stop().await
    };

    ensure!(cluster.leader().await? == leader && cluster.term(leader).await? == term);
    record.check(&clients(&cluster)?).await?;
    history.stop().await.check(&clients(&cluster)?).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn pacemaker_of_another_cluster_is_ignored() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let replaced = cluster.pacemakers_except(&[leader])[0];
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;
    let before = cluster.client()?.cluster().await?;

    // Another cluster's founder answers at the address of a member.
    cluster.kill_agent(replaced)?;
    let data = cluster.data(replaced);
    let moved_dir = data.with_extension("aside");
    std::fs::rename(&data, &moved_dir)?;
    cluster.bootstrap_another(replaced).await?;
    cluster.start_agent(replaced)?;
    history.wait_for(20).await?;

    let after = cluster.client_of(leader)?.cluster().await?;
    ensure!((after.term, after.leader) == (before.term, before.leader));
    let status = cluster.client_of(leader)?.cluster_status().await?;
    let node = cluster.node(replaced)?;
    let member = status.members.iter().find(|member| member.node == node);
    ensure!(!member.context("it is still a member")?.is_reachable);

    // The real member comes back.
    cluster.kill_agent(replaced)?;
    std::fs::remove_dir_all(&data)?;
    std::fs::rename(&moved_dir, &data)?;
    cluster.start_agent(replaced)?;
    eventually("all agree again", || async { cluster.leader().await.ok() }).await?;
    history.stop().await.check(&clients).await?;
    cluster.mark_passed();
    Ok(())
}
