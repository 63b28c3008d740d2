//! Each kind of application goes through each event that concerns its data, on servers that `pm up` has set up.
//!
//! The test runs the commands that the messages suggest.

mod one_server;
mod rows;
mod standbys;

use std::fs;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use common::api::standby::StandbyView;
use common::time::Timestamp;
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use integration::eventually;
use node::tls::wall_clock;
use testing::{need, require, rounds};

use self::rows::{Counter, Row, run_suggested};
use super::ensure_contains;
use super::servers::{Servers, System};
use crate::databases::bucket::{ACCESS_KEY, SECRET, serve_at};

/// The applications whose newest writes must come back from an archive.
const ARCHIVED_ROWS: [Row; 2] = [Row::Plain, Row::Standby];

#[derive(Clone, Copy, Debug)]
enum Event {
    Restore,
    Clone,
    Move,
    Drain,
    MachineLost,
    AllLost,
}

#[tokio::test]
async fn applications_keep_their_data_through_disasters() -> Result<()> {
    use Event::{AllLost, Clone, Drain, MachineLost, Move, Restore};
    use Row::{Files, Image, Mariadb, Network, Plain, Redis, Sleeper, Sqlite, Standby};
    let rows = [Standby, Network, Files, Image, Plain, Mariadb, Redis, Sleeper, Sqlite];
    let events = [Clone, Restore, Move, Drain, MachineLost, AllLost];
    require(&[need::POSTGRES, need::MARIADB, need::REDIS, need::BUILDKIT, need::BUSYBOX, need::SQLITE]);

    let servers = &Servers::boot_with(4, System::WithPrograms).await?;
    servers.run("pm up --minimal one two three").await?;
    servers.copy_builder(&[1, 2, 3]).await?;

    let computer = servers.computer();
    let deployments =
        stream::iter(rows).take(rounds(3, 3, 9)).map(|row| Counter::deploy((&computer, servers.port(1, 80)), row, ""));
    let counters: &[Counter] = &deployments.buffered(2).try_collect::<Vec<_>>().await?;
    // A schedule starts the archive at once.
    for_all(counters, async |counter| counter.service("backup --every 24").await.and(counter.write().await)).await?;

    for event in events.into_iter().skip(rounds(1, 1, 0)) {
        let started = Instant::now();
        let outcome = match event {
            Clone => stream::iter(counters).map(Ok).try_for_each_concurrent(2, clone).await,
            Restore => for_all(counters, restore).await,
            Move => {
                for_all(counters, async |counter| counter.while_writing(move_through(counter, &[1, 2])).await).await
            }
            Drain => drain(servers, counters).await,
            MachineLost => lose_machine(servers, counters).await,
            AllLost => lose_all(servers, counters).await,
        };
        outcome.with_context(|| format!("{event:?}"))?;

        for_all(counters, async |counter| {
            let count = counter.has_all_up_to(u32::MAX).await?.len();
            println!("{event:?}, {:?}: all {count} numbers after {:.0?}", counter.row, started.elapsed());
            Ok(())
        })
        .await
        .with_context(|| format!("after {event:?}"))?;
    }
    Ok(())
}

/// Does something with all applications at once. Adds the cluster's explanation to an error.
async fn for_all<T>(counters: &[Counter], action: impl AsyncFn(&Counter) -> Result<T>) -> Result<()> {
    let outcomes = counters.iter().map(async |counter| {
        let Err(error) = action(counter).await else { return Ok(()) };
        let name = &counter.name;
        let target = &counter.target;
        let line = format!(
            "set +e; pm service show {target}; pm job list {name}; for one in {name} db.{name}; do pm why $one; \
             pm logs $one | tail; done"
        );
        Err(error.context(counter.computer.try_run(&line).await?.stdout))
    });

    try_join_all(outcomes).await.map(drop)
}

/// Restores a backup that was made under writes, and then undoes the restore.
async fn restore(counter: &Counter) -> Result<()> {
    let before = counter.write().await?;
    let backup = counter.while_writing(counter.service("backup")).await?;
    ensure!(counter.target.ends_with(" db") || backup.contains("are of one moment"), "{backup}");
    let after = counter.write().await?;
    let live = counter.acknowledged.borrow().clone();

    let restored = counter.service("restore --yes").await?;

    ensure_contains(&restored, &["pm job abort", "The data is from"])?;
    ensure!(!counter.has_all_up_to(before).await?.contains(&after), "nothing was restored");
    counter.acknowledged.replace(live);
    run_suggested(&counter.computer, &restored, "pm service restore").await?;
    await_new_archive(counter).await
}

/// Waits for the archive that restored data begins. Until the next restore, there must be no further hole.
async fn await_new_archive(counter: &Counter) -> Result<()> {
    if !ARCHIVED_ROWS.contains(&counter.row) {
        return Ok(());
    }

    let is_open = |line: &str| line.contains("any time") && line.contains("since");
    let output = eventually("the restored data is archived", async || {
        counter.service("show").await.ok().filter(|output| output.lines().any(is_open))
    })
    .await?;
    counter.archive_holes.set(output.matches("a hole").count());
    Ok(())
}

async fn clone(counter: &Counter) -> Result<()> {
    let twin = Counter::deploy((&counter.computer, counter.router.get()), counter.row, "twin").await?;
    for _ in 0..10 {
        counter.write().await?;
    }

    twin.acknowledged.replace(counter.acknowledged.borrow().clone());

    counter.computer.run(&format!("pm service clone {} {} --yes", counter.name, twin.name)).await?;

    twin.has_all_up_to(u32::MAX).await.context(twin.name.clone())?;
    counter.computer.run(&format!("pm app delete {} --yes --no-backup", twin.name)).await.map(drop)
}

/// Moves the data to each node, unless it is there.
async fn move_through(counter: &Counter, nodes: &[u8]) -> Result<()> {
    for node in nodes {
        settle(counter).await?;
        if !counter.service("show").await?.contains(&format!("the live data, on node {node}")) {
            counter.service(&format!("move --yes --to {node}")).await?;
        }
    }
    settle(counter).await
}

/// Waits for the release that follows the move of a server, and for the standby.
async fn settle(counter: &Counter) -> Result<()> {
    counter
        .until("the standby is in sync", |service| service.standby.as_ref().is_none_or(StandbyView::has_copy))
        .await?;
    let jobs = format!("pm job list {}", counter.name);
    eventually("no job runs", async || counter.computer.run(&jobs).await.ok().filter(|jobs| !jobs.contains("running")))
        .await
        .map(drop)
}

/// Drains node 2, which has all data, with a single command.
async fn drain(servers: &Servers, counters: &[Counter]) -> Result<()> {
    servers.run("pm node drain 2 --yes --detach").await?;
    for_all(counters, async |counter| {
        let drained = counter.while_writing(servers.run("pm node drain 2 --yes")).await?;
        ensure_contains(&drained, &["Node 2 is empty"])?;
        let service = counter.service("show").await?;
        ensure!(!service.contains("the live data, on node 2"), "{service}");
        Ok(())
    })
    .await?;
    servers.run("pm node undrain 2").await.map(drop)
}

/// Writes what only the archive of a PostgreSQL will have. For `Network`, the backup stays the newer copy.
async fn write_to_archive(counter: &Counter) -> Result<()> {
    if !ARCHIVED_ROWS.contains(&counter.row) {
        return Ok(());
    }

    counter.write().await?;
    let output = counter.service("show").await?;
    ensure!(output.matches("a hole").count() <= counter.archive_holes.get(), "{output}");

    let written_at = Some(wall_clock());
    let last = counter.write().await?;
    counter.acknowledged.borrow_mut().remove(&last);

    let archived =
        || counter.until("the write is archived", |service| service.sources().any(|copy| copy.at > written_at));
    // A round of the archive takes as long as the timeout of a wait, so the first wait may time out.
    if archived().await.is_err() {
        archived().await?;
    }
    Ok(())
}

async fn lose_machine(servers: &Servers, counters: &[Counter]) -> Result<()> {
    for_all(counters, async |counter| {
        move_through(counter, &[3]).await?;
        counter.service("backup").await?;
        match counter.row {
            Row::Standby => counter.write().await.map(drop),
            Row::Sqlite => counter.write().await.and(counter.await_copy().await),
            _ => write_to_archive(counter).await,
        }
    })
    .await?;

    let before = wall_clock();

    servers.network.cut_power(&[3])?;

    let advice = eventually("the machine is missed", async || {
        servers.run("pm why files").await.ok().filter(|text| text.contains("lost for good"))
    })
    .await?;
    ensure!(!advice.contains("gets requests"), "{advice}");

    // S7: the application itself may run on another machine.
    let explanation = servers.run("pm why network").await?;
    ensure_contains(&explanation, &["the data of `db` is on node 3", "`pm service restore network db`"])?;
    ensure!(!explanation.contains("state: running") && !explanation.contains("add a node"), "{explanation}");

    let removed = eventually("the node is removed", async || {
        run_suggested(&servers.computer(), &advice, "pm node remove").await.ok()
    })
    .await?;

    for_all(counters, async |counter| {
        let verb = match counter.row {
            Row::Standby => return recover_before(counter, before).await,
            Row::Sqlite => "takeover",
            _ => "restore",
        };
        let words = format!("pm service {verb} {}", counter.target);
        run_suggested(&counter.computer, &removed, &words).await?;
        await_new_archive(counter).await
    })
    .await
}

/// Recovers a time that the old primary of a PostgreSQL had not archived when it died.
async fn recover_before(counter: &Counter, before: Timestamp) -> Result<()> {
    let expected = counter.last_before(before);
    counter.write().await?;

    counter.service(&format!("restore --to {before} --into before")).await?;
    let query = "SELECT 'last=' || max(number) || '.' FROM numbers";
    let shell = format!("echo \"{query}\" | pm service shell standby before");
    ensure_contains(&counter.computer.run(&shell).await?, &[&format!("last={expected}.")])
}

async fn lose_all(servers: &Servers, counters: &[Counter]) -> Result<()> {
    let buckets = servers.directory().join("buckets");
    fs::create_dir_all(buckets.join("backups"))?;
    let bucket = serve_at(&buckets, servers.network.observer()).await?;
    servers
        .run(&format!(
            "echo \"{SECRET}\" | pm cluster bucket s3://backups/cluster --endpoint http://{bucket} --access-key \
             {ACCESS_KEY}"
        ))
        .await?;

    let backup = servers.run("pm cluster backup cluster.tar").await?;
    ensure!(!backup.contains("lacks"), "{backup}");
    for_all(counters, write_to_archive).await?;
    for_all(counters, settle).await?;

    servers.network.cut_power(&[1, 2])?;
    let restored = servers.run("pm up --minimal four --restore cluster.tar --yes").await?;

    for counter in counters {
        counter.router.set(servers.port(4, 80));
    }
    ensure_contains(&restored, &["Restored the archive into `db` of `standby`. The data is from"])
}
