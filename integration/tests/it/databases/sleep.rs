//! Managed servers that sleep with their application, and small servers that grow.

use std::time::Duration;

use anyhow::{Context as _, Result};
use common::api::NoQuery;
use common::api::recovery::ARCHIVE;
use common::server_sleep::ServerSleep;
use common::time::Timestamp;
use integration::{ALL_ROLES, DevOptions, DevProcess, NamespaceCluster, PmOutput, TestApp, eventually, lasts};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use testing::{need, require};

use super::{MYSQL, POSTGRES};
use crate::support::{deploy, pm_line};

const ASLEEP: &str = "sleeping until the next connection";
const STARTED: [&str; 2] = ["ready to accept connections", "ready for connections"];
/// Each check and each round of the archive is a connection, so they must leave gaps of five seconds.
const INTERVALS: &str = "database_check=15000,archive=15000";
const WRITE: &str = "CREATE TABLE items AS SELECT 'teapot' AS name;";
const READ: &str = "SELECT name FROM items;";

/// A server with a service `db`.
fn awake_shop(plugin: &str) -> Result<TestApp> {
    let mut shop = TestApp::server("shop", "open")?;
    shop.set("/services", json!([{ "name": "db", "plugin": plugin }]))?;
    Ok(shop)
}

/// The same, sleeping after five seconds.
fn shop(plugin: &str) -> Result<TestApp> {
    let mut shop = awake_shop(plugin)?;
    shop.set("/instances/0/sleep", json!("5s"))?;
    Ok(shop)
}

async fn start() -> Result<DevProcess> {
    DevProcess::start_with(DevOptions { isolated: true, intervals: INTERVALS, ..DevOptions::default() }).await
}

async fn query(dev: &DevProcess, statements: &str) -> Result<String> {
    Ok(pm_line(dev, &format!("service shell shop db <<< {statements}\n")).await?.stdout)
}

async fn log(dev: &DevProcess) -> Option<String> {
    Some(pm_line(dev, "logs db.shop --lines 1000").await.ok()?.stdout)
}

/// True if the last thing in a server's log is that it has fallen asleep.
fn is_asleep(log: &str) -> bool {
    STARTED.iter().all(|started| log.rfind(ASLEEP) > log.rfind(started))
}

async fn wait_for_sleep(dev: &DevProcess) -> Result<()> {
    eventually("the server sleeps", async || is_asleep(&log(dev).await?).then_some(())).await
}

#[tokio::test]
async fn postgres_sleeps_with_its_application_once_its_log_is_archived() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = start().await?;
    deploy(&dev, &shop(POSTGRES)?).await?;
    // Without a schedule, the archive begins after ten minutes.
    pm_line(&dev, "service backup shop db --every 1d").await?;
    wait_for_sleep(&dev).await?;

    let written = node::tls::wall_clock();
    query(&dev, WRITE).await?;
    wait_for_sleep(&dev).await?;

    let service = (dev.application("shop").await?.id, "db".parse()?);
    let archive = dev.client()?.get(&ARCHIVE, service, &NoQuery {}).await?;
    assert!(archive.windows.last().is_some_and(|window| window.until >= written), "{archive:?}");
    assert!(query(&dev, READ).await?.contains("teapot"));
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn mariadb_sleeps_after_sleep_is_set_unless_it_has_events() -> Result<()> {
    require(&[need::MARIADB]);
    let dev = start().await?;
    deploy(&dev, &awake_shop(MYSQL)?).await?;
    query(&dev, WRITE).await?;

    pm_line(&dev, "set shop sleep=5s").await?;
    wait_for_sleep(&dev).await?;

    let is_listed = async || {
        // Until the leader has the report, the list connects to the server, which then needs time to fall asleep again.
        lasts(Duration::from_secs(8)).await;
        pm_line(&dev, "service list").await.ok()?.stdout.contains("asleep").then_some(())
    };
    eventually("the list says so", is_listed).await?;
    assert!(query(&dev, READ).await?.contains("teapot"));
    query(&dev, "CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM items;").await?;
    let log = eventually("the server explains itself", async || {
        log(&dev).await.filter(|log| log.contains("staying awake, because it has scheduled events"))
    });
    assert!(!is_asleep(&log.await?));
    let dropped = node::tls::wall_clock();
    query(&dev, "DROP EVENT tidy;").await?;
    let changed = eventually("the server sleeps", async || last_change(&dev)).await?;
    assert!(changed >= dropped, "the next backup must not repeat the event");
    dev.mark_passed();
    Ok(())
}

/// The last change that the first instance, a sleeping MariaDB, has published.
fn last_change(dev: &DevProcess) -> Option<Timestamp> {
    let status = std::fs::read_link(dev.data().join("heart/instances/1/tmp/sleep-status")).ok()?;
    match serde_json::from_str(status.to_str()?).ok()? {
        ServerSleep::Asleep { changed, .. } => changed,
        ServerSleep::Awake => None,
    }
}

/// Checks that the scheduled backup of an unchanged server leaves it asleep, and can be restored.
async fn check_backups(plugin: &str) -> Result<()> {
    let mut cluster = NamespaceCluster::start_with_clocks(&[ALL_ROLES]).await?;
    cluster.restart_with_intervals(1, INTERVALS)?;
    cluster.wait_all_joined().await?;
    let logins = cluster.logins();
    let pm = async |line: &str, input: &str| {
        let words = Vec::from_iter(line.split(' '));
        anyhow::Ok(PmOutput::with_input(&logins, &words, input).await?.success()?.stdout)
    };
    let log_in_sleep = || {
        eventually("the server sleeps", async || {
            pm("logs db.shop --lines 1000", "").await.ok().filter(|log| is_asleep(log))
        })
    };
    let has_backups = async |count| {
        let service: Value = serde_json::from_str(&pm("service show shop db --format json", "").await.ok()?).ok()?;
        (service.get("backups")?.as_array()?.len() >= count).then_some(())
    };
    cluster.deploy(&shop(plugin)?).await?;
    pm("service shell shop db", WRITE).await?;
    pm("service backup shop db --every 1h", "").await?;
    eventually("the first backup is made", || has_backups(1)).await?;
    log_in_sleep().await?;
    // That backup was too close to the change.
    cluster.set_clock(1, 3_660)?;
    eventually("the second backup is made", || has_backups(2)).await?;
    eventually("the backup is tested", async || {
        pm("service show shop db", "").await.ok()?.contains("tested").then_some(())
    })
    .await?;
    let sleeps = log_in_sleep().await?.matches(ASLEEP).count();
    cluster.set_clock(1, 2 * 3_660)?;
    eventually("the third backup is made", || has_backups(3)).await?;

    assert_eq!(log_in_sleep().await?.matches(ASLEEP).count(), sleeps);
    pm("service backup shop db --delete 2 --yes", "").await?;
    pm("service shell shop db", "DELETE FROM items;").await?;
    pm("service restore shop db --backup 3 --yes", "").await?;
    assert!(pm("service shell shop db", READ).await?.contains("teapot"));
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn scheduled_backup_leaves_an_unchanged_mariadb_asleep() -> Result<()> {
    require(&[need::MARIADB]);
    check_backups(MYSQL).await
}

#[tokio::test]
async fn scheduled_backup_leaves_an_unchanged_postgres_asleep() -> Result<()> {
    require(&[need::POSTGRES]);
    check_backups(POSTGRES).await
}

#[tokio::test]
async fn server_on_a_node_that_does_not_report_stays_asleep() -> Result<()> {
    require(&[need::MARIADB]);
    let mut cluster = NamespaceCluster::start(&["pacemaker", "heart,router"]).await?;
    cluster.restart_with_intervals(1, "database_check=8000")?;
    cluster.wait_all_joined().await?;
    cluster.deploy(&shop(MYSQL)?).await?;
    let status = cluster.data(2).join("heart/instances/1/tmp/sleep-status");
    let published = || std::fs::symlink_metadata(&status).and_then(|link| link.modified()).ok();
    let is_asleep = async || std::fs::read_link(&status).ok()?.to_str()?.contains("asleep").then_some(());
    eventually("the server sleeps", is_asleep).await?;
    let before = published();

    cluster.signal_agent(2, Signal::SIGSTOP)?;
    lasts(Duration::from_secs(25)).await;

    assert_eq!(published(), before);
    cluster.signal_agent(2, Signal::SIGCONT)?;
    cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn small_mariadb_grows_with_its_data_without_a_restart() -> Result<()> {
    require(&[need::MARIADB]);
    let dev = start().await?;
    deploy(&dev, &awake_shop(MYSQL)?).await?;
    let sizes = async || {
        let output =
            query(&dev, "SELECT CONCAT('=', @@innodb_buffer_pool_size >> 20, '/', @@innodb_log_file_size >> 20);");
        let output = output.await?;
        anyhow::Ok(output.lines().last().context("it has a row")?.to_owned())
    };
    assert!(sizes().await?.contains("=24/16"));

    query(&dev, "CREATE TABLE large AS SELECT seq, REPEAT('x', 200) AS filler FROM seq_1_to_100000;").await?;

    eventually("it has grown", async || {
        sizes().await.ok().filter(|sizes| sizes.contains("/96") && !sizes.contains("=24/"))
    })
    .await?;
    let log = log(&dev).await.context("it has a log")?;
    assert_eq!(log.matches("ready for connections").count(), 1, "{log}");
    dev.mark_passed();
    Ok(())
}
