//! Pacemakers that are slow, hang, or have lost their disk.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{History, HistoryOptions, NamespaceCluster, eventually};
use nix::sys::signal::Signal;
use testing::check_speed;
use tokio::time::Instant;

use super::pacemakers::clients;
use super::{CHANGES_MAX, PACEMAKERS};

/// Below this latency, a doubling can be chance: one time slice of another test on the same cores.
const NOISE_FLOOR: Duration = Duration::from_millis(25);
/// Less than a call to the hung follower would wait, and far more than a write on a busy machine.
const MAX_LATENCY: Duration = Duration::from_millis(500);
/// The number of writes that are measured in each phase: before, during and after the fault.
const SAMPLE_SIZE: usize = 200;

#[tokio::test]
async fn follower_on_a_slow_link_catches_up_without_disrupting_the_others() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let slow = cluster.pacemakers_except(&[leader])[0];
    let term = cluster.term(leader).await?;

    cluster.network.throttle(slow, "100kbit")?;
    let others: Vec<_> = cluster
        .pacemakers_except(&[slow])
        .into_iter()
        .map(|machine| cluster.client_of(machine))
        .collect::<Result<_>>()?;
    let history = History::start(&others, &HistoryOptions::burst("behind", 800));
    history.wait_done().await?;
    let record = history.stop().await;

    let current_leader = cluster.leader().await?;
    let changes = cluster.term(current_leader).await?.saturating_sub(term);
    ensure!(changes <= CHANGES_MAX, "{changes} terms went by");
    cluster.network.unthrottle(slow)?;

    cluster.wait_caught_up(slow).await?;
    record.check(&clients).await?;
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn hung_follower_at_most_doubles_write_latency() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let all_clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let hung = cluster.pacemakers_except(&[leader])[0];
    let leader_client = [cluster.client_of(leader)?];
    let history = History::start(&leader_client, &HistoryOptions::steady("slowed"));
    let started = Instant::now();
    history.wait_for(SAMPLE_SIZE).await?;

    let stopped_at = Instant::now();
    cluster.signal_agent(hung, Signal::SIGSTOP)?;
    history.wait_for(SAMPLE_SIZE).await?;
    let resumed_at = Instant::now();
    cluster.signal_agent(hung, Signal::SIGCONT)?;
    cluster.wait_caught_up(hung).await?;

    // Measure again without the fault, so that other load on the machine does not count as the fault's cost.
    let caught_up_at = Instant::now();
    history.wait_for(SAMPLE_SIZE).await?;
    let ended = Instant::now();

    let record = history.stop().await;
    for (percentile, at_least) in [(50, NOISE_FLOOR), (99, MAX_LATENCY)] {
        let latency = |from, to| record.quantile(from, to, percentile).context("writes of each part");
        let before = latency(started, stopped_at)?;
        let after = latency(caught_up_at, ended)?;
        let during = latency(stopped_at, resumed_at)?;
        println!("p{percentile}: {before:?} before, {during:?} beside the one that hangs, {after:?} after");
        let bound = at_least.max(2 * before.max(after));
        check_speed("a write while a follower hangs", during, bound);
    }

    let median = record.median(stopped_at, resumed_at).context("writes during the fault")?;
    ensure!(median < MAX_LATENCY, "writes waited for the follower: {median:?}");
    ensure!(cluster.leader().await? == leader);
    record.check(&all_clients).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn pacemaker_that_lost_its_disk_is_excluded_until_it_rejoins() -> Result<()> {
    let mut cluster = NamespaceCluster::start_with_spares(&PACEMAKERS, 1).await?;
    let leader = cluster.leader().await?;
    let emptied = cluster.pacemakers_except(&[leader])[0];
    let other_clients: Vec<_> = cluster
        .pacemakers_except(&[emptied])
        .into_iter()
        .map(|machine| cluster.client_of(machine))
        .collect::<Result<_>>()?;
    let history = History::start(&other_clients, &HistoryOptions::steady("kept"));
    history.wait_for(20).await?;

    cluster.kill_agent(emptied)?;
    std::fs::remove_dir_all(cluster.data(emptied).join("pacemaker"))?;
    cluster.start_agent(emptied)?;
    history.wait_for(20).await?;

    // The pacemaker has forgotten what it promised, so it remains a member, but the others ignore it.
    let node = cluster.node(emptied)?;
    eventually("it is known not to take part", || async {
        let status = other_clients[0].cluster_status().await.ok()?;
        let member = status.members.iter().find(|member| member.node == node)?;
        (!member.is_reachable && !status.problems.is_empty()).then_some(())
    })
    .await?;

    // An admin removes the pacemaker, and lets a new machine join in its place.
    cluster.pm(&["cluster", "remove", &node.to_string()]).await?.success()?;
    cluster.kill_agent(emptied)?;
    cluster.forget(emptied);
    let token = cluster.make_token("pacemaker").await?;
    cluster.join(4, "pacemaker", &token)?;
    cluster.wait_all_joined().await?;

    history.wait_for(10).await?;
    history.stop().await.check(&clients(&cluster)?).await?;
    cluster.mark_passed();
    Ok(())
}
