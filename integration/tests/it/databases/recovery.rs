//! Point-in-time recovery of a managed PostgreSQL: it gives exactly the rows that were committed at that time.

use std::time::Duration;

use anyhow::{Context as _, Result};
use common::api::NoQuery;
use common::api::recovery::{ARCHIVE, ArchiveView, RECOVER, RecoverRequest};
use common::id::ServiceName;
use common::time::Timestamp;
use integration::{DevProcess, eventually, lasts};
use testing::{need, require};

use super::addresses::database_url;
use super::writer::{Writer, query};
use super::{POSTGRES, application, bucket};
use crate::support::deploy;

/// An explicit schedule starts the archive immediately.
pub(crate) const SCHEDULE: [&str; 5] = ["service", "backup", "shop", "--every", "24"];
const ROWS: &str = "SELECT count(*) || ' ' || sum(number) FROM orders";
/// The leader dies after this time, multiplied by the square of the round, so that slow machines finish too.
const STEP: Duration = Duration::from_millis(150);

/// A time, and the rows that the table had then.
pub(crate) struct Snapshot {
    pub(crate) time: Timestamp,
    rows: String,
}

impl Snapshot {
    /// Adds rows, notes the time, and adds more.
    pub(crate) async fn between_writes(url: &str) -> Result<Self> {
        let write = "CREATE TABLE IF NOT EXISTS orders (number serial PRIMARY KEY); \
            INSERT INTO orders SELECT FROM generate_series(1, 1000)";
        let now = "SELECT ceil(extract(epoch FROM now()) * 1000)::bigint";
        let run_sql = async |statement| query(url, statement).await.context(statement);

        run_sql(write).await?;
        let time = Timestamp(run_sql(now).await?.parse()?);
        let rows = run_sql(ROWS).await?;
        run_sql(write).await?;
        Ok(Self { time, rows })
    }

    pub(crate) async fn is_live(&self, url: &str) -> bool {
        query(url, ROWS).await.as_ref() == Some(&self.rows)
    }

    async fn restore(&self, dev: &DevProcess, url: &str) -> Result<()> {
        let time = self.time.to_string();
        let restore = ["service", "restore", "shop", "--to", &time, "--yes", "--format=json"];
        let restored: serde_json::Value = dev.pm(&restore).await?.success()?.json()?;
        assert!(self.is_live(url).await, "the rows of {time}");
        assert!(restored["backup"].is_null(), "a recovery makes no backup: {restored}");

        // Otherwise, each round would leave another server on the disk.
        let replaced = restored["replaced"].to_string();
        let delete = ["service", "backup", "shop", "--delete", &replaced, "--yes"];
        dev.pm(&delete).await?.success()?;
        // The restored data begins a new archive.
        wait_for_archive(dev).await
    }
}

pub(super) async fn archive(dev: &DevProcess) -> Result<ArchiveView> {
    let names = (dev.application("shop").await?.id, ServiceName::parse("db")?);
    Ok(dev.client()?.get(&ARCHIVE, names, &NoQuery {}).await?)
}

pub(crate) async fn wait_for_archive(dev: &DevProcess) -> Result<()> {
    eventually("the archive has begun", || async {
        let last = archive(dev).await.ok()?.windows.pop()?;
        last.is_open.then_some(())
    })
    .await
}

async fn replace_leader(dev: &mut DevProcess) -> Result<()> {
    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await
}

/// Kills the leader later and later during a recovery, which begins by archiving the newest log.
async fn kill_during_recoveries(dev: &mut DevProcess, url: &str) -> Result<u32> {
    let names = (dev.application("shop").await?.id, ServiceName::parse("db")?);
    let backup = async |dev: &DevProcess| archive(dev).await.ok()?.recovery?.backup;
    let mut kills = 0_u32;
    loop {
        let writer = Writer::start(url).await?;
        let snapshot = Snapshot::between_writes(url).await?;
        let request = RecoverRequest { to: snapshot.time };
        let client = dev.client()?;
        client.change(&RECOVER, names.clone(), &request, None).await?;
        lasts(STEP * kills.pow(2)).await;
        if backup(dev).await.is_some() {
            return writer.finish().await.map(|()| kills);
        }

        replace_leader(dev).await?;
        kills += 1;
        let number = eventually("the time is recovered", || backup(dev)).await?;
        writer.finish().await?;

        let number = number.to_string();
        let restore = ["service", "restore", "shop", "--backup", &number, "--yes"];
        dev.pm(&restore).await?.success()?;
        assert!(snapshot.is_live(url).await, "after {kills} deaths");
        wait_for_archive(dev).await?;
    }
}

/// Kills the leader later and later during a base backup, under constant writes.
async fn kill_during_base_backups(dev: &mut DevProcess, url: &str) -> Result<u32> {
    let mut kills = 0_u32;
    loop {
        let chains = archive(dev).await?.windows.len();
        // A new leader acts immediately: the first new leader ends the chain, and the second begins another chain.
        let off = ["service", "backup", "shop", "--every", "0"];
        dev.pm(&off).await?.success()?;
        replace_leader(dev).await?;
        eventually("the server keeps no log", || async {
            let slots = query(url, "SELECT count(*) FROM pg_replication_slots").await?;
            (slots == "0").then_some(())
        })
        .await?;

        dev.pm(&SCHEDULE).await?.success()?;
        let writer = Writer::start(url).await?;
        replace_leader(dev).await?;
        lasts(STEP * kills.pow(2)).await;
        if archive(dev).await?.windows.len() > chains {
            return writer.finish().await.map(|()| kills);
        }

        replace_leader(dev).await?;
        kills += 1;
        wait_for_archive(dev).await?;
        writer.finish().await?;

        let snapshot = Snapshot::between_writes(url).await?;
        snapshot.restore(dev, url).await?;
    }
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn point_in_time_recovery_restores_a_dropped_table() -> Result<()> {
        require(&[need::POSTGRES]);
        let dev = DevProcess::start_isolated().await?;
        deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
        let url = database_url(&dev).await?;
        dev.pm(&SCHEDULE).await?.success()?;
        wait_for_archive(&dev).await?;

        let first = Snapshot::between_writes(&url).await?;
        let second = Snapshot::between_writes(&url).await?;
        query(&url, "DROP TABLE orders").await.context("dropping")?;

        first.restore(&dev, &url).await?;
        // That restore has replaced the database in which the rows of `second` were written.
        let time = second.time.to_string();
        let copy = ["service", "restore", "shop", "--to", &time, "--into", "check"];
        dev.pm(&copy).await?.success()?;
        assert!(first.is_live(&url).await);
        let swap = ["service", "restore", "shop", "--swap", "check", "--yes"];
        dev.pm(&swap).await?.success()?;
        assert!(second.is_live(&url).await);

        // Each swap has closed an archive, and begun another.
        wait_for_archive(&dev).await?;
        let early = ["service", "restore", "shop", "--to", "2020-01-01 14:05"];
        let refused = dev.pm(&early).await?.failure()?.stderr;
        assert!(refused.contains("choose a time") && refused.contains("since"), "{refused}");
        let output = dev.pm(&["service", "show", "shop"]).await?.success()?;
        assert!(output.stdout.contains("any time") && output.stdout.contains(", or since"), "{}", output.stdout);

        dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
        dev.mark_passed();
        Ok(())
    }
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn recovery_from_a_bucket_is_exact_whenever_the_leader_dies() -> Result<()> {
        require(&[need::POSTGRES]);
        let mut dev = DevProcess::start_isolated().await?;
        bucket::keep_backups(&dev).await?;
        deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
        let url = database_url(&dev).await?;
        dev.pm(&SCHEDULE).await?.success()?;
        wait_for_archive(&dev).await?;

        let in_base_backups = kill_during_base_backups(&mut dev, &url).await?;
        let in_recoveries = kill_during_recoveries(&mut dev, &url).await?;

        println!("{in_base_backups} leaders died in base backups, {in_recoveries} in recoveries");
        assert!(in_base_backups > 1 && in_recoveries > 1);
        dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
        dev.mark_passed();
        Ok(())
    }
}
