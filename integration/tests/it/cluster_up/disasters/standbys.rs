//! Applications with asynchronous standbys go through the faults of either machine, under writes and in the middle of a
//! copy. These machines have disks that lose what was not flushed, and that can fill up.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use common::api::applications::ServiceView;
use futures_util::future::join_all;
use integration::{NamespaceCluster, eventually, lasts, pm_program};
use node::tls::wall_clock;
use testing::{need, require};

use super::rows::{Counter, Row, run_suggested};
use super::{for_all, move_through};
use crate::cluster::THREE;
use crate::cluster::faults::{Fault, Faults};
use crate::cluster_up::ensure_contains;
use crate::cluster_up::servers::Computer;

/// Room for all rows, their copies and the rescued files, above the reserve.
const MEBIBYTES: u64 = 5_120;
/// Rewrites a file that takes a while to copy.
const BALLAST: &str = "pm run sqlite -- sh -c 'head -c 60M /dev/urandom 1<>uploads/ballast'";

/// The machine that suffers a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Primary,
    Standby,
}

#[tokio::test]
async fn sqlite_survives_the_loss_of_its_machine() -> Result<()> {
    run(&[Row::Sqlite], &[(Victim::Primary, Fault::PowerCut)]).await
}

/// S4, S5
#[tokio::test]
async fn first_machines_data_is_restored_after_two_takeovers() -> Result<()> {
    require(&[need::MARIADB]);
    let (mut cluster, counters) = start(&[Row::Sqlite, Row::Mariadb]).await?;

    let mut first_losses = None;
    for machine in [2, 3] {
        let mut faults = Faults::default();
        for_all(&counters, async |counter| counter.write().await.and(counter.await_copy().await)).await?;
        for_all(&counters, Counter::write).await?;
        let written = Vec::from_iter(counters.iter().map(|counter| counter.acknowledged.borrow().clone()));

        let before = wall_clock();
        faults.inject(&mut cluster, machine, Fault::PowerCut).await?;
        // On a busy machine, the power cut itself takes seconds.
        first_losses.get_or_insert_with(|| (before.0 - 5_000..wall_clock().0 + 5_000, written));

        for_all(&counters, take_over).await?;
        if machine == 3 {
            for_all(&counters, async |counter| ensure_contains(&counter.service("show").await?, &["which is away"]))
                .await?;
        }

        faults.repair(&mut cluster)?;
        for_all(&counters, await_return).await?;
    }

    let (cut_window, written) = first_losses.context("a power cut")?;
    for (counter, numbers) in counters.iter().zip(written) {
        let service: ServiceView = serde_json::from_str(&counter.service("show --format json").await?)?;
        let copies = service.backups.iter().filter_map(|backup| {
            Some((backup, format!("pm service restore {} --swap {}", counter.target, backup.copy.as_ref()?.name)))
        });
        let files = service.earlier_files.iter().filter_map(|files| Some((&files.backup, files.command.clone()?)));
        let rescued: Vec<_> = copies.chain(files).collect();
        let [_, (first, command)] = &rescued[..] else {
            anyhow::bail!("both machines' data is listed: {service:#?}");
        };
        ensure!(cut_window.contains(&first.data_time().0), "{first:?} is not from {cut_window:?}");

        run_suggested(&counter.computer, command, "pm service restore").await?;

        counter.acknowledged.replace(numbers);
        counter.has_all_up_to(u32::MAX).await?;
    }
    cluster.mark_passed();
    Ok(())
}

/// The first row is SQLite. Machine 1 only routes, so the data is on machine 2, and its standby on machine 3.
async fn start(rows: &[Row]) -> Result<(NamespaceCluster, Vec<Counter>)> {
    require(&[need::BUSYBOX, need::SQLITE]);
    let cluster = NamespaceCluster::start_realistic(&THREE, 0, MEBIBYTES).await?;
    if rows.contains(&Row::Image) {
        crate::images::buildkit::preload_three(&cluster).await?;
    }
    let computer = computer_of(&cluster)?;
    computer.run("pm node drain 1").await?;

    let mut counters = Vec::new();
    for row in rows {
        counters.push(Counter::deploy((&computer, cluster.router(1)), *row, "").await?);
    }

    let first_node = u8::try_from(cluster.node(2)?.0)?;
    computer.run(BALLAST).await?;
    for_all(&counters, async |counter| {
        counter.write().await?;
        move_through(counter, &[first_node]).await?;
        ensure_contains(&counter.service("standby").await?, &["has all writes before"])
    })
    .await?;
    Ok((cluster, counters))
}

async fn run(rows: &[Row], events: &[(Victim, Fault)]) -> Result<()> {
    let (mut cluster, counters) = start(rows).await?;
    let mut machines = [2, 3];

    for event in events {
        let started = Instant::now();
        lose_primary(&mut cluster, &counters, machines, *event).await.with_context(|| format!("{event:?}"))?;
        println!("{event:?}: all copies were intact after {:.0?}", started.elapsed());
        machines.reverse();
    }

    cluster.mark_passed();
    Ok(())
}

fn computer_of(cluster: &NamespaceCluster) -> Result<Computer> {
    let home = cluster.directory().join("computer");
    fs::create_dir_all(home.join("bin"))?;
    symlink(pm_program()?, home.join("bin/pm"))?;
    symlink(cluster.logins(), home.join(".config"))?;
    fs::copy("/etc/hosts", home.join("hosts"))?;
    Ok(Computer(home))
}

/// Interrupts a round with a fault. The primary is then lost in any case, so that the copy is put to the test.
async fn lose_primary(
    cluster: &mut NamespaceCluster,
    counters: &[Counter],
    [primary, standby]: [u8; 2],
    (victim, fault): (Victim, Fault),
) -> Result<()> {
    let mut primary_faults = Faults::default();
    let mut standby_faults = Faults::default();

    for_all(counters, async |counter| counter.while_writing(counter.await_copy()).await).await?;
    let interruption = async {
        counters[0].computer.run(BALLAST).await?;
        await_round(cluster, standby).await?;
        match victim {
            Victim::Primary => primary_faults.inject(cluster, primary, fault).await?,
            Victim::Standby => standby_faults.inject(cluster, standby, fault).await?,
        }

        // The reserve of a full disk may be enough for a sender.
        let now = Some(wall_clock());
        let has_ended = |service: &ServiceView| {
            service.standby.as_ref().is_some_and(|view| view.trouble.is_some() || view.at > now)
        };
        counters[0].until("the round has ended", has_ended).await
    };
    while_all_write(counters, interruption).await?;

    if victim == Victim::Standby || fault == Fault::FullDisk {
        primary_faults.inject(cluster, primary, Fault::PowerCut).await?;
        standby_faults.repair(cluster)?;
    }

    for_all(counters, take_over).await?;

    primary_faults.repair(cluster)?;
    for_all(counters, async |counter| {
        await_return(counter).await?;
        counter.has_all_up_to(u32::MAX).await?;
        check_rescue(counter).await
    })
    .await
}

async fn await_return(counter: &Counter) -> Result<()> {
    let has_copy = |service: &ServiceView| service.standby.as_ref().is_some_and(|standby| standby.at.is_some());
    counter.until("the old machine is the standby", has_copy).await
}

async fn while_all_write<T>(counters: &[Counter], event: impl Future<Output = T>) -> T {
    let writers = counters.iter().map(|counter| counter.while_writing(std::future::pending::<()>()));
    tokio::select! {
        outcome = event => outcome,
        _ = join_all(writers) => unreachable!("they write until the event ends"),
    }
}

/// Waits until a machine has received a part of the ballast.
async fn await_round(cluster: &NamespaceCluster, machine: u8) -> Result<()> {
    let data = cluster.agent_data_dir(machine).join("heart/data");
    eventually("a round is in progress", async || {
        let applications = fs::read_dir(&data).ok()?.flatten();
        let copies =
            applications.flat_map(|application| fs::read_dir(application.path().join("@replaced"))).flatten().flatten();
        let mut partial_files = copies.flat_map(|copy| copy.path().join("changes.partial").metadata());
        partial_files.any(|metadata| metadata.len() > 20 << 20).then_some(())
    })
    .await
}

/// Runs the command that the cluster suggests, and checks the copy against the time that it claims.
async fn take_over(counter: &Counter) -> Result<()> {
    let words = format!("pm service takeover {}", counter.target);
    let advice = eventually("the cluster suggests a takeover", async || {
        lasts(Duration::from_secs(1)).await;
        let status = counter.computer.try_run("pm cluster status").await.ok()?;
        Some(status.stdout).filter(|status| status.contains(&words))
    })
    .await?;

    let service: ServiceView = serde_json::from_str(&counter.service("show --format json").await?)?;
    let claimed = service.standby.and_then(|standby| standby.at).context("a copy")?;

    let output = run_suggested(&counter.computer, &advice, &words).await?;

    ensure_contains(&output, &["until that machine is off", "is on node"])?;
    let last = counter.last_before(claimed);
    ensure!(last > 0, "nothing was written before {claimed}");
    let stored = counter.has_all_up_to(last).await?;
    let acknowledged = counter.acknowledged.replace(stored.clone());
    counter.lost.replace(&acknowledged - &stored);
    Ok(())
}

/// Checks that the numbers which only the old machine had are in a backup, by swapping it in and out.
async fn check_rescue(counter: &Counter) -> Result<()> {
    let output = counter.service("show").await?;
    let live = counter.acknowledged.replace(counter.lost.take());
    let service: ServiceView = serde_json::from_str(&counter.service("show --format json").await?)?;
    let mut copies = service.backups.iter().filter_map(|backup| backup.copy.as_ref());
    let swap = match copies.next() {
        Some(copy) => format!("`pm service restore {} --swap {}`", counter.target, copy.name),
        None => output,
    };

    let swapped = run_suggested(&counter.computer, &swap, "pm service restore").await?;

    // A power cut takes files that were not flushed, and Redis flushes once a second.
    let last = if [Row::Files, Row::Redis].contains(&counter.row) { 0 } else { u32::MAX };
    counter.has_all_up_to(last).await.context("the rescued data")?;
    counter.acknowledged.replace(live);
    run_suggested(&counter.computer, &swapped, "pm service restore").await?;
    counter.has_all_up_to(u32::MAX).await.map(drop)
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn every_copy_is_intact_after_each_fault_of_either_machine() -> Result<()> {
        require(&[need::POSTGRES, need::MARIADB, need::REDIS]);
        let rows = [Row::Sqlite, Row::Files, Row::Image, Row::Mariadb, Row::Redis];
        let events = [Fault::CutOff, Fault::PowerCut, Fault::FullDisk]
            .into_iter()
            .flat_map(|fault| [(Victim::Primary, fault), (Victim::Standby, fault)]);
        run(&rows, &events.collect::<Vec<_>>()).await
    }
}
