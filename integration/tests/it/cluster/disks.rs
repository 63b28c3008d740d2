//! Disks that lose what was not flushed, fail, are slow, full or damaged.
//!
//! Each pacemaker has a file system of its own; see `integration::Disk` for how faults are made.

use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::{History, HistoryOptions, NamespaceCluster, TestApp, eventually};
use testing::check_speed;
use tokio::time::Instant;

use super::pacemakers::clients;
use super::{CHANGES_MAX, PACEMAKERS, THREE, lasts};

/// The size of a pacemaker's disk: enough for a short log, a snapshot, and the reserve that the pacemaker keeps.
const MEBIBYTES: u64 = 96;
/// The size of the disk of a machine with all roles, with extra room to tell the disks apart.
const MACHINE_MEBIBYTES: u64 = 256;
/// A file that the test writes and never flushes. If it survives a power cut, the disk does not simulate the loss.
const UNFLUSHED: &str = "never-flushed";
/// Each round's share of the workspaces that a cluster can hold.
const WRITES_PER_ROUND: usize = 200;
/// How long a write may take while a follower's disk is slow, on a machine that runs other tests too.
const MAX_LATENCY: Duration = Duration::from_millis(500);
/// How long a disk stays stalled or slow: many times the election timeout.
const STALLED: Duration = Duration::from_secs(4);
/// How long a write may take while the disk of the leader is slow: a few flushes, or one election.
const SLOW: Duration = Duration::from_secs(5);

#[tokio::test]
async fn acknowledged_writes_survive_power_loss_on_one_two_or_all_machines() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let clients = clients(&cluster)?;
    let mut records = Vec::new();

    for count in [1, 2, 3] {
        let leader = cluster.leader().await?;
        let term = cluster.term(leader).await?;
        let mut victims = vec![leader];
        victims.extend(cluster.pacemakers_except(&[leader]));
        victims.truncate(count);

        let options = HistoryOptions::burst(&format!("round-{count}"), WRITES_PER_ROUND);
        let history = History::start(&clients, &options);
        history.wait_for(40).await?;
        // Each round uses a new name, because a file that replaces an existing file is written out when it is closed
        // (ext4's `auto_da_alloc`).
        let unflushed = format!("{UNFLUSHED}-{count}");
        for victim in &victims {
            std::fs::write(cluster.on_disk(*victim, &unflushed)?, "lost")?;
        }

        cluster.lose_power(&victims).await?;
        // Without a majority, the remaining writes could never be acknowledged.
        if count == 1 {
            history.wait_done().await?;
        }
        records.push(history.stop().await);

        for victim in victims.iter().rev() {
            cluster.restore_power(*victim)?;
        }
        cluster.wait_all_joined().await?;

        for victim in &victims {
            // The pacemaker's flushes may have saved the file's name, but not its contents.
            let contents = std::fs::read(cluster.on_disk(*victim, &unflushed)?);
            let survived = contents.is_ok_and(|contents| !contents.is_empty());
            ensure!(!survived, "the disk kept what was never flushed");
        }

        let leader = cluster.leader().await?;
        ensure!(cluster.term(leader).await? >= term, "a term was forgotten");
        for record in &records {
            record.check(&clients).await?;
        }
    }

    let acknowledged: usize = records.iter().map(integration::Record::count).sum();
    println!("{acknowledged} writes were acknowledged, and all of them are there");
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn pacemaker_whose_disk_fails_stops_without_losing_acknowledged_writes() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let clients = clients(&cluster)?;
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;

    for is_leader in [false, true] {
        let leader = cluster.leader().await?;
        let others = cluster.pacemakers_except(&[leader]);
        let victim = if is_leader { leader } else { others[0] };

        let failed_at = Instant::now();
        cluster.fail_disk(victim)?;
        // A pacemaker that cannot write must not take part, so it exits. A service manager would restart it.
        cluster.agent_ends(victim).await?;
        println!("the leader's: {is_leader}; its pacemaker ended after {:?}", failed_at.elapsed());
        cluster.leader_among(&cluster.pacemakers_except(&[victim])).await?;
        history.wait_for(10).await?;

        // The tunnel outlives the agent, and has files of the disk open.
        cluster.network.cut_power(&[victim])?;
        cluster.wait_disk_released(victim).await?;
        cluster.start_agent(victim)?;
        cluster.wait_all_joined().await?;
        cluster.wait_caught_up(victim).await?;
    }

    history.stop().await.check(&clients).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn cluster_continues_without_a_pacemaker_whose_log_is_damaged() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let leader = cluster.leader().await?;
    let damaged = cluster.pacemakers_except(&[leader])[0];
    let others = cluster.pacemakers_except(&[damaged]);
    let other_clients: Vec<_> = others.iter().map(|machine| cluster.client_of(*machine)).collect::<Result<_>>()?;

    let history = History::start(&other_clients, &HistoryOptions::steady("kept"));
    history.wait_for(20).await?;

    // One bit is flipped in every page, so whichever page the pacemaker reads first is damaged.
    cluster.kill_agent(damaged)?;
    let log = cluster.data(damaged).join("pacemaker/raft/0000000001.log");
    let original = std::fs::read(&log).context("reading the log")?;
    let file = std::fs::File::options().write(true).open(&log)?;
    for (page, offset) in (512..original.len()).step_by(4096).enumerate() {
        let bit = 1 << (page % 8);
        file.write_all_at(&[original[offset] ^ bit], u64::try_from(offset)?)?;
    }

    cluster.start_agent(damaged)?;

    cluster.agent_ends(damaged).await?;
    let output = std::fs::read_to_string(cluster.data(damaged).with_file_name("agent.log"))?;
    ensure!(output.contains("damaged"), "it does not say why it ended");
    history.wait_for(20).await?;
    cluster.leader_among(&others).await?;

    // Once its log is restored, the pacemaker continues where it stopped.
    std::fs::write(&log, original)?;

    cluster.start_agent(damaged)?;
    cluster.wait_all_joined().await?;

    history.stop().await.check(&clients(&cluster)?).await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn stalled_follower_disk_does_not_slow_down_writes() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let all_clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let term = cluster.term(leader).await?;
    let slow = cluster.pacemakers_except(&[leader])[0];
    let leader_client = [cluster.client_of(leader)?];
    let history = History::start(&leader_client, &HistoryOptions::steady("kept"));
    let started = Instant::now();
    history.wait_for(60).await?;

    let stalled_at = Instant::now();
    let stall = cluster.stall_disk(slow)?;
    lasts(STALLED).await;
    history.wait_for(60).await?;
    drop(stall);

    let slowed_at = Instant::now();
    let stall = cluster.slow_disk(slow)?;
    history.wait_for(60).await?;
    lasts(STALLED).await;
    drop(stall);
    let ended = Instant::now();

    let record = history.stop().await;
    let before = record.median(started, stalled_at).context("writes before")?;
    let stall_median = record.median(stalled_at, slowed_at).context("writes during")?;
    let slow_median = record.median(slowed_at, ended).context("writes during")?;
    println!("median {before:?} before, {stall_median:?} beside a stalled disk, {slow_median:?} beside a slow one");
    ensure!(stall_median.max(slow_median) < STALLED / 2, "writes waited for the disk");
    check_speed("the median write", stall_median.max(slow_median), MAX_LATENCY);

    let current_leader = cluster.leader().await?;
    let changes = cluster.term(current_leader).await?.saturating_sub(term);
    ensure!(changes <= CHANGES_MAX, "{changes} terms went by");

    cluster.wait_caught_up(slow).await?;
    record.check(&all_clients).await?;
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn slow_leader_disk_causes_at_most_one_election() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let all_clients = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let term = cluster.term(leader).await?;
    let history = History::start(&all_clients, &HistoryOptions::steady("kept"));
    history.wait_for(20).await?;

    let slowed_at = Instant::now();
    let stall = cluster.slow_disk(leader)?;
    history.wait_for(20).await?;
    lasts(STALLED).await;
    let current_leader = cluster.leader().await?;
    let terms = cluster.term(current_leader).await? - term;
    drop(stall);
    let ended = Instant::now();

    history.wait_for(20).await?;
    let record = history.stop().await;
    let slowest = record.slowest(slowed_at, ended).context("writes during")?;
    println!(
        "machine {leader} led, and {current_leader} does after {terms} terms; \
         a write took {:?} in the middle and {slowest:?} at most",
        record.median(slowed_at, ended)
    );

    // Several terms can pass in one change of leader, when votes are split.
    ensure!(terms <= 2, "{terms} terms went by");
    check_speed("the slowest write", slowest, SLOW);
    record.check(&all_clients).await?;
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}

/// Waits until the admin's `pm` knows all pacemakers of a cluster of three.
async fn knows_all_pacemakers(cluster: &NamespaceCluster) -> Result<()> {
    let login_file = cluster.logins().join("paasmaker/login.json");
    eventually("the admin's pm knows all pacemakers", || async {
        cluster.pm(&["node", "list"]).await.ok()?;
        let login = std::fs::read_to_string(&login_file).ok()?;
        let is_known = |machine| login.contains(&format!("\"https://{}\"", cluster.api(machine)));
        [1, 2, 3].into_iter().all(is_known).then_some(())
    })
    .await
}

async fn wait_writable(cluster: &NamespaceCluster) -> Result<()> {
    eventually("changes are taken again", || async {
        let output = cluster.pm(&["workspace", "create", "one-more"]).await.ok()?;
        (output.code == Some(0)).then_some(())
    })
    .await
}

#[tokio::test]
async fn cluster_keeps_running_with_full_disks() -> Result<()> {
    let mut cluster = NamespaceCluster::start_realistic(&THREE, 0, MACHINE_MEBIBYTES).await?;
    let all_clients = clients(&cluster)?;
    let mut application = TestApp::site("web", "one")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let loads = [1, 2, 3].map(|machine| cluster.load(machine, "web", 1));

    let first_leader = cluster.leader().await?;
    knows_all_pacemakers(&cluster).await?;

    // One disk is full, first a follower's and then the leader's. Everything continues, and another machine leads.
    let mut records = Vec::new();
    for (full, body) in [(cluster.pacemakers_except(&[first_leader])[0], "two"), (first_leader, "three")] {
        cluster.fill_disk(full, 0)?;
        let filled = Instant::now();
        let options = HistoryOptions {
            max_writes: WRITES_PER_ROUND,
            delay: Duration::from_millis(20),
            ..HistoryOptions::steady(body)
        };
        let history = History::start(&all_clients, &options);
        history.wait_done().await?;
        let record = history.stop().await;
        let slowest = record.slowest(filled, Instant::now());
        println!("machine {full} of leader {first_leader} is full; a change took {slowest:?} at most");
        records.push(record);

        application.file("site/index.html", body)?;
        cluster.deploy(&application).await?;
        ensure!(cluster.leader().await? != full, "a full disk leads");
        cluster.empty_disk(full)?;
    }

    // All disks are full: additions are refused with an explanation, but changes that free space are accepted.
    for machine in [1, 2, 3] {
        cluster.fill_disk(machine, 0)?;
    }

    let refused = cluster.pm(&["workspace", "create", "one-more"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("disk"), "{refused:?}");
    for load in loads {
        load.wait_for(100).await?;
        load.stop().await.all_answered()?;
    }

    cluster.pm(&["delete", "web", "--yes"]).await?.success()?;
    cluster.has_servers(0).await?;

    for machine in [1, 2, 3] {
        cluster.empty_disk(machine)?;
    }
    wait_writable(&cluster).await?;

    for machine in [1, 2, 3] {
        ensure!(cluster.crashes(machine)? == 0, "the agent of {machine} has ended");
        cluster.wait_caught_up(machine).await?;
    }

    for record in &records {
        record.check(&all_clients).await?;
    }
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn machine_starts_and_serves_with_a_full_disk() -> Result<()> {
    let mut cluster = NamespaceCluster::start_realistic(&THREE, 0, MACHINE_MEBIBYTES).await?;
    let mut application = TestApp::site("web", "one")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;

    let leader = cluster.leader().await?;
    let full = cluster.pacemakers_except(&[leader])[0];

    cluster.fill_disk(full, 0)?;
    cluster.crash_agent(full)?;

    cluster.answers_through(&[full], "web").await?;
    cluster.wait_caught_up(full).await?;
    ensure!(cluster.crashes(full)? == 1, "its agent has ended again");

    cluster.empty_disk(full)?;
    cluster.wait_all_joined().await?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn machine_serves_while_its_pacemaker_cannot_run() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let mut application = TestApp::site("web", "one")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;

    let leader = cluster.leader().await?;
    let damaged = cluster.pacemakers_except(&[leader])[0];

    cluster.kill_agent(damaged)?;
    let format_file = cluster.data(damaged).join("pacemaker/raft/format");
    let original = std::fs::read(&format_file).context("reading the log")?;
    std::fs::write(&format_file, "damaged")?;

    cluster.start_agent(damaged)?;
    cluster.answers_through(&[damaged], "web").await?;
    application.file("site/index.html", "two")?;
    cluster.deploy(&application).await?;
    cluster.all_agents_run()?;

    std::fs::write(&format_file, original)?;
    cluster.wait_caught_up(damaged).await?;
    cluster.all_agents_run()?;
    cluster.mark_passed();
    Ok(())
}
