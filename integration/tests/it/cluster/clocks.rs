//! One machine's time of day is set by a day, and nobody else has to notice.

use anyhow::{Context as _, Result, ensure};
use integration::{ALL_ROLES, History, HistoryOptions, NamespaceCluster, eventually};

use super::exclusive::exclusive_app;
use super::pacemakers::clients;
use super::{PACEMAKERS, THREE, servers};

/// In seconds; as long as a certificate lives.
const DAY: i64 = 24 * 3_600;
/// In seconds; as long as a join token lives.
const HOUR: i64 = 3_600;

#[tokio::test]
async fn commits_continue_when_a_pacemakers_clock_jumps() -> Result<()> {
    let mut cluster = NamespaceCluster::start_with_clocks(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;

    for (is_leader, ahead) in [(false, DAY), (false, -DAY), (true, -DAY), (true, DAY)] {
        let leader = cluster.leader().await?;
        let others = cluster.pacemakers_except(&[leader]);
        let machine = if is_leader { leader } else { others[0] };

        cluster.set_clock(machine, ahead)?;
        history.wait_for(20).await.with_context(|| format!("the leader's: {is_leader}; by {ahead} s"))?;
        cluster.set_clock(machine, 0)?;

        history.wait_for(10).await?;
        cluster.leader().await?;
    }

    history.stop().await.check(&clients).await?;
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn machines_join_immediately_after_the_leaders_clock_was_ahead() -> Result<()> {
    let mut cluster = NamespaceCluster::start_with_clocks_and_spares(&THREE, 1).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let loads = [1, 2, 3].map(|machine| cluster.load(machine, "web", 2));
    let leader = cluster.leader().await?;
    let name = format!("node {}", cluster.node(leader)?);

    cluster.set_clock(leader, HOUR)?;
    for load in &loads {
        load.wait_for(100).await?;
    }

    eventually("the clock is named, with how much it is ahead", || async {
        let status = cluster.pm(&["cluster", "status"]).await.ok()?;
        let names_clock = |line: &str| line.contains("clock") && line.contains(&name) && line.contains("60m ahead");
        (status.code == Some(3) && status.stdout.lines().any(names_clock)).then_some(())
    })
    .await?;

    // This write moves the log's time an hour ahead of every clock.
    cluster.make_token(ALL_ROLES).await?;
    cluster.set_clock(leader, 0)?;

    let token = cluster.make_token(ALL_ROLES).await?;
    cluster.join(4, ALL_ROLES, &token)?;
    cluster.wait_all_joined().await?;

    for load in loads {
        load.stop().await.all_answered()?;
    }
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn clock_jump_runs_nothing_twice_and_drops_no_requests() -> Result<()> {
    let mut cluster = NamespaceCluster::start_with_clocks(&THREE).await?;
    let (mut single, overlap_file) = exclusive_app(&cluster)?;
    single.set("/application/name", "single".into())?;
    cluster.deploy(&single).await?;
    cluster.deploy(&servers(3)?).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    cluster.answers_through(&[1, 2, 3], "single").await?;
    let loads = [1, 2, 3].map(|machine| cluster.load(machine, "web", 2));

    for ahead in [DAY, -DAY] {
        let leader = cluster.leader().await?;
        let instances = cluster.instances("single").await?;
        let holder = cluster.machine_of(instances.first().context("there is an instance")?.node)?;
        for machine in [leader, holder] {
            cluster.set_clock(machine, ahead)?;
            for load in &loads {
                load.wait_for(100).await?;
            }
            ensure!(!overlap_file.exists(), "two were alive at the same time");
            cluster.set_clock(machine, 0)?;
            cluster.wait_all_joined().await?;
        }
    }

    // Three instances of `web` and one of `single` run in the end, on any machines.
    cluster.wait_for_exactly("web", 3, &[]).await?;
    cluster.wait_for_exactly("single", 1, &[]).await?;
    cluster.has_servers(4).await?;
    for load in loads {
        load.stop().await.all_answered()?;
    }
    ensure!(!overlap_file.exists(), "two were alive at the same time");
    cluster.wait_healthy().await?;
    cluster.mark_passed();
    Ok(())
}
