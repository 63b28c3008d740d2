//! Disks that lose what was not flushed, fail, are slow, full or damaged: R3, E1, E2, E3, E4.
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

/// A young log, a snapshot, and the reserve that a pacemaker keeps.
const MEBIBYTES: u64 = 96;
/// The same for a machine that does everything, and room to tell disks apart by.
const MACHINE_MEBIBYTES: u64 = 256;
/// Written by the test and never flushed: it is gone after a power cut, or the disk is no such disk.
const UNFLUSHED: &str = "never-flushed";
/// What a cluster keeps, shared by the rounds.
const WRITES_OF_A_ROUND: usize = 200;
/// What a slow disk of another may cost a write, on a machine that runs other tests too.
const UNDISTURBED: Duration = Duration::from_millis(500);
/// Many times an election's timeout.
const STALLED: Duration = Duration::from_secs(4);
/// What a write may take while the disk of the leader is slow: a few flushes, or one election.
const SLOW: Duration = Duration::from_secs(5);

#[tokio::test]
async fn r3_power_loss_on_one_two_or_all_machines_loses_nothing_acknowledged() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let clients = clients(&cluster)?;
    let mut records = Vec::new();
    for count in [1, 2, 3] {
        let leader = cluster.leader().await?;
        let term = cluster.term(leader).await?;
        let mut victims = vec![leader];
        victims.extend(cluster.pacemakers_but(&[leader]));
        victims.truncate(count);
        let writing = HistoryOptions::burst(&format!("round-{count}"), WRITES_OF_A_ROUND);
        let history = History::start(&clients, &writing);
        history.wait_for(40).await?;
        // A new name each time: what takes the place of a file that is there is written out when it is
        // closed (ext4's `auto_da_alloc`).
        let unflushed = format!("{UNFLUSHED}-{count}");
        for victim in &victims {
            std::fs::write(cluster.on_disk(*victim, &unflushed)?, "lost")?;
        }

        cluster.lose_power(&victims).await?;
        if count > 1 {
            // Nobody could acknowledge anything any more.
            records.push(history.stop().await);
        } else {
            history.done().await?;
            records.push(history.stop().await);
        }
        for victim in victims.iter().rev() {
            cluster.restore_power(*victim)?;
        }
        cluster.all_take_part().await?;

        for victim in &victims {
            // Its name may have gone to the disk with what the pacemaker flushed; its content has not.
            let kept = std::fs::read(cluster.on_disk(*victim, &unflushed)?);
            let is_kept = kept.is_ok_and(|kept| !kept.is_empty());
            ensure!(!is_kept, "the disk kept what was never flushed");
        }
        let leader = cluster.leader().await?;
        ensure!(cluster.term(leader).await? >= term, "a term was forgotten");
        for record in &records {
            record.check(&clients).await?;
        }
    }
    let acknowledged: usize = records.iter().map(integration::Record::count).sum();
    println!("{acknowledged} writes were acknowledged, and all of them are there");
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn e1_a_pacemaker_whose_disk_fails_ends_and_nothing_acknowledged_is_lost() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let clients = clients(&cluster)?;
    let history = History::start(&clients, &HistoryOptions::steady("kept"));
    history.wait_for(10).await?;
    for is_leader in [false, true] {
        let leader = cluster.leader().await?;
        let others = cluster.pacemakers_but(&[leader]);
        let victim = if is_leader { leader } else { others[0] };

        let failed = Instant::now();
        cluster.fail_disk(victim)?;
        // It takes no part with what it cannot write; a service would start it again.
        cluster.agent_ends(victim).await?;
        println!(
            "the leader's: {is_leader}; its pacemaker ended after {:?}",
            failed.elapsed()
        );
        cluster
            .leader_among(&cluster.pacemakers_but(&[victim]))
            .await?;
        history.wait_for(10).await?;
        cluster.disk_is_free(victim).await?;
        cluster.start_agent(victim)?;
        cluster.all_take_part().await?;
        cluster.has_caught_up(victim).await?;
    }
    history.stop().await.check(&clients).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn e2_a_pacemaker_whose_log_is_damaged_stays_out_and_the_others_go_on() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&PACEMAKERS).await?;
    let leader = cluster.leader().await?;
    let damaged = cluster.pacemakers_but(&[leader])[0];
    let others = cluster.pacemakers_but(&[damaged]);
    let rest: Vec<_> = others
        .iter()
        .map(|machine| cluster.client_of(*machine))
        .collect::<Result<_>>()?;
    let history = History::start(&rest, &HistoryOptions::steady("kept"));
    history.wait_for(20).await?;

    // Every page has a bit that turned: whatever it reads first is damaged.
    cluster.kill_agent(damaged)?;
    let log = cluster.data(damaged).join("pacemaker/raft/0000000001.log");
    let whole = std::fs::read(&log).context("reading the log")?;
    let file = std::fs::File::options().write(true).open(&log)?;
    for (page, at) in (512..whole.len()).step_by(4096).enumerate() {
        let bit = 1 << (page % 8);
        file.write_all_at(&[whole[at] ^ bit], u64::try_from(at)?)?;
    }
    cluster.start_agent(damaged)?;

    cluster.agent_ends(damaged).await?;
    let said = cluster.data(damaged).with_file_name("agent.log");
    let said = std::fs::read_to_string(said)?;
    ensure!(said.contains("damaged"), "it does not say why it ended");
    history.wait_for(20).await?;
    cluster.leader_among(&others).await?;

    // With its own disk as it was, it goes on where it was.
    std::fs::write(&log, whole)?;
    cluster.start_agent(damaged)?;
    cluster.all_take_part().await?;
    history.stop().await.check(&clients(&cluster)?).await?;
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn e3_a_follower_whose_disk_stalls_slows_nobody() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let all = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let term = cluster.term(leader).await?;
    let slow = cluster.pacemakers_but(&[leader])[0];
    let leading = [cluster.client_of(leader)?];
    let history = History::start(&leading, &HistoryOptions::steady("kept"));
    let begun = Instant::now();
    history.wait_for(60).await?;

    let stalled = Instant::now();
    let stall = cluster.stall_disk(slow)?;
    lasts(STALLED).await;
    history.wait_for(60).await?;
    drop(stall);
    let crawls = Instant::now();
    let stall = cluster.slow_disk(slow)?;
    history.wait_for(60).await?;
    lasts(STALLED).await;
    drop(stall);
    let ended = Instant::now();

    let record = history.stop().await;
    let before = record.median(begun, stalled).context("writes before")?;
    let during = record.median(stalled, crawls).context("writes during")?;
    let slowly = record.median(crawls, ended).context("writes during")?;
    println!(
        "median {before:?} before, {during:?} beside a stalled disk, {slowly:?} beside a slow one"
    );
    ensure!(
        during.max(slowly) < STALLED / 2,
        "writes waited for the disk"
    );
    check_speed("the median write", during.max(slowly), UNDISTURBED);
    let leads = cluster.leader().await?;
    let changes = cluster.term(leads).await?.saturating_sub(term);
    ensure!(changes <= CHANGES_MAX, "{changes} terms went by");
    cluster.has_caught_up(slow).await?;
    record.check(&all).await?;
    cluster.all_agents_run()?;
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn e3_a_leader_whose_disk_is_slow_costs_at_most_one_election() -> Result<()> {
    let mut cluster = NamespaceCluster::start_on_disks(&PACEMAKERS, MEBIBYTES).await?;
    let all = clients(&cluster)?;
    let leader = cluster.leader().await?;
    let term = cluster.term(leader).await?;
    let history = History::start(&all, &HistoryOptions::steady("kept"));
    history.wait_for(20).await?;

    let slowed = Instant::now();
    let stall = cluster.slow_disk(leader)?;
    history.wait_for(20).await?;
    lasts(STALLED).await;
    let during = cluster.leader().await?;
    let terms = cluster.term(during).await? - term;
    drop(stall);
    let ended = Instant::now();

    history.wait_for(20).await?;
    let record = history.stop().await;
    let slowest = record.slowest(slowed, ended).context("writes during")?;
    println!(
        "machine {leader} led, and {during} does after {terms} terms; a write took {:?} in the middle and {slowest:?} at most",
        record.median(slowed, ended)
    );
    // Several terms can pass in one change of leader, when votes are split.
    ensure!(terms <= 2, "{terms} terms went by");
    check_speed("the slowest write", slowest, SLOW);
    record.check(&all).await?;
    cluster.all_agents_run()?;
    cluster.passed();
    Ok(())
}

/// Waits until the admin's `pm` knows all pacemakers of a cluster of three.
async fn knows_all_pacemakers(cluster: &NamespaceCluster) -> Result<()> {
    let logins = cluster.logins().join("paasmaker/login.json");
    eventually("the admin's pm knows all pacemakers", || async {
        cluster.pm(&["node", "list"]).await.ok()?;
        let known = std::fs::read_to_string(&logins).ok()?;
        let is_known = |machine| known.contains(&format!("\"https://{}\"", cluster.api(machine)));
        [1, 2, 3].into_iter().all(is_known).then_some(())
    })
    .await
}

async fn takes_changes(cluster: &NamespaceCluster) -> Result<()> {
    let created = || async {
        let created = cluster
            .pm(&["workspace", "create", "one-more"])
            .await
            .ok()?;
        (created.code == Some(0)).then_some(())
    };
    eventually("changes are taken again", created).await
}

#[tokio::test]
async fn e4_full_disks_end_nothing_and_the_cluster_goes_on() -> Result<()> {
    let disks = NamespaceCluster::start_lifelike(&THREE, 0, MACHINE_MEBIBYTES);
    let mut cluster = disks.await?;
    let all = clients(&cluster)?;
    let mut application = TestApp::site("web", "one")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let loads = [1, 2, 3].map(|machine| cluster.load(machine, "web", 1));
    let first = cluster.leader().await?;
    knows_all_pacemakers(&cluster).await?;

    // One disk is full, of a follower and then of the leader: everything goes on, with another leader.
    let mut records = Vec::new();
    for (full, body) in [
        (cluster.pacemakers_but(&[first])[0], "two"),
        (first, "three"),
    ] {
        cluster.fill_disk(full, 0)?;
        let filled = Instant::now();
        let writing = HistoryOptions {
            most: WRITES_OF_A_ROUND,
            pause: Duration::from_millis(20),
            ..HistoryOptions::steady(body)
        };
        let history = History::start(&all, &writing);
        history.done().await?;
        let record = history.stop().await;
        let slowest = record.slowest(filled, Instant::now());
        println!("machine {full} of leader {first} is full; a change took {slowest:?} at most");
        records.push(record);
        application.file("site/index.html", body)?;
        cluster.deploy(&application).await?;
        ensure!(cluster.leader().await? != full, "a full disk leads");
        cluster.empty_disk(full)?;
    }

    // All disks are full: what is new is refused in words, and what makes room is done.
    for machine in [1, 2, 3] {
        cluster.fill_disk(machine, 0)?;
    }
    let refused = cluster.pm(&["workspace", "create", "one-more"]).await?;
    ensure!(
        refused.code == Some(1) && refused.stderr.contains("disk"),
        "{refused:?}"
    );
    for load in loads {
        load.wait_for(100).await?;
        load.stop().await.all_answered()?;
    }
    cluster.pm(&["delete", "web", "--yes"]).await?.success()?;
    cluster.has_servers(0).await?;
    for machine in [1, 2, 3] {
        cluster.empty_disk(machine)?;
    }
    takes_changes(&cluster).await?;

    for machine in [1, 2, 3] {
        ensure!(
            cluster.crashes(machine)? == 0,
            "the agent of {machine} has ended"
        );
        cluster.has_caught_up(machine).await?;
    }
    for record in &records {
        record.check(&all).await?;
    }
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn e4_a_machine_starts_and_serves_with_a_full_disk() -> Result<()> {
    let disks = NamespaceCluster::start_lifelike(&THREE, 0, MACHINE_MEBIBYTES);
    let mut cluster = disks.await?;
    let mut application = TestApp::site("web", "one")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;
    cluster.answers_through(&[1, 2, 3], "web").await?;
    let leader = cluster.leader().await?;
    let full = cluster.pacemakers_but(&[leader])[0];

    cluster.fill_disk(full, 0)?;
    cluster.crash_agent(full)?;

    cluster.answers_through(&[full], "web").await?;
    cluster.has_caught_up(full).await?;
    ensure!(cluster.crashes(full)? == 1, "its agent has ended again");
    cluster.empty_disk(full)?;
    cluster.all_take_part().await?;
    cluster.passed();
    Ok(())
}

#[tokio::test]
async fn e2_machine_serves_while_its_pacemaker_cannot_run() -> Result<()> {
    let mut cluster = NamespaceCluster::start(&THREE).await?;
    let mut application = TestApp::site("web", "one")?;
    application.set("/instances/0/quantity", 3.into())?;
    cluster.deploy(&application).await?;
    let leader = cluster.leader().await?;
    let damaged = cluster.pacemakers_but(&[leader])[0];
    cluster.kill_agent(damaged)?;
    let log = cluster.data(damaged).join("pacemaker/raft/format");
    let whole = std::fs::read(&log).context("reading the log")?;
    std::fs::write(&log, "damaged")?;

    cluster.start_agent(damaged)?;
    cluster.answers_through(&[damaged], "web").await?;
    application.file("site/index.html", "two")?;
    cluster.deploy(&application).await?;
    cluster.all_agents_run()?;

    std::fs::write(&log, whole)?;
    cluster.has_caught_up(damaged).await?;
    cluster.all_agents_run()?;
    cluster.passed();
    Ok(())
}
