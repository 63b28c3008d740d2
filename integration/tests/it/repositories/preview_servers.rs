//! The managed servers of previews: their sleep, and their clones of a stopped preview.

use std::fs;

use anyhow::Result;
use integration::{DevOptions, DevProcess, eventually};
use testing::{need, require};

use super::{Forge, Hook, connect, pull_request_event};
use crate::sources::MANIFEST;
use crate::support::pm_line;

const ASLEEP: &str = "sleeping until the next connection";
const NEW_BASE: &str = "making a base";

/// Connects a shop with a service `db`, whose previews sleep after five seconds.
async fn shop(dev: &DevProcess, plugin: &str) -> Result<(Forge, Hook)> {
    let forge = Forge::start(dev).await?;
    let manifest =
        format!("{MANIFEST}    sleep: 5s\nservices:\n  - {{name: db, plugin: paasmaker.service.{plugin}}}\n");
    fs::write(forge.work_tree().join("manifest.yml"), manifest)?;
    forge.push("main", "with a database").await?;

    let hook = connect(dev, &forge, &["--pull-requests", "--public-previews"]).await?;
    forge.push("idea", "an idea").await?;
    Ok((forge, hook))
}

async fn open_preview(dev: &DevProcess, hook: &Hook, number: u32) -> Result<()> {
    let mut event = pull_request_event("opened", "acme/shop");
    event["pull_request"]["number"] = number.into();
    hook.deliver("pull_request", &event).await?;

    let host = format!("web.shop.shop-pr-{number}.localhost");
    eventually("the preview is deployed", || async {
        (dev.get(&host, "/").await.ok()?.text() == "an idea").then_some(())
    })
    .await
}

/// Runs statements in the database of a preview, and returns their output.
async fn query(dev: &DevProcess, number: u32, statements: &str) -> Result<String> {
    Ok(pm_line(dev, &format!("--workspace shop-pr-{number} service shell shop db <<< {statements}\n")).await?.stdout)
}

/// Waits until the last thing that the server of preview 7 has done is to fall asleep.
async fn wait_for_sleep(dev: &DevProcess, started: &str) -> Result<()> {
    eventually("the server sleeps", || async {
        let log = pm_line(dev, "--workspace shop-pr-7 logs db.shop").await.ok()?.stdout;
        (log.rfind(ASLEEP) > log.rfind(started)).then_some(())
    })
    .await
}

/// Checks that a server sleeps although the leader checks databases often, and wakes with its data.
async fn check_sleep(plugin: &str, started: &str, [write, read]: [&str; 2]) -> Result<()> {
    let options = DevOptions { isolated: true, intervals: "database_check=500", ..DevOptions::default() };
    let dev = DevProcess::start_with(options).await?;
    let (_forge, hook) = shop(&dev, plugin).await?;
    open_preview(&dev, &hook, 7).await?;
    query(&dev, 7, write).await?;

    wait_for_sleep(&dev, started).await?;
    let output = query(&dev, 7, read).await?;

    assert!(output.contains("teapot"), "{output}");
    wait_for_sleep(&dev, started).await?;
    let production = pm_line(&dev, "--workspace default logs db.shop").await?.stdout;
    assert!(!production.contains(ASLEEP), "{production}");
    dev.mark_passed();
    Ok(())
}

const SQL: [&str; 2] = ["CREATE TABLE items AS SELECT 'teapot' AS name;", "SELECT name FROM items;"];

#[tokio::test]
async fn postgres_of_a_preview_sleeps_until_its_next_connection() -> Result<()> {
    require(&[need::POSTGRES]);
    check_sleep("postgres", "ready to accept connections", SQL).await
}

#[tokio::test]
async fn mariadb_of_a_preview_sleeps_until_its_next_connection() -> Result<()> {
    require(&[need::MARIADB]);
    check_sleep("mysql", "ready for connections", SQL).await
}

#[tokio::test]
async fn redis_of_a_preview_sleeps_until_its_next_connection() -> Result<()> {
    require(&[need::REDIS]);
    check_sleep("redis", "Ready to accept connections", ["SET item teapot", "GET item"]).await
}

#[tokio::test]
async fn clones_of_a_stopped_preview_share_a_base_until_its_data_changes() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    let (_forge, hook) = shop(&dev, "postgres").await?;
    open_preview(&dev, &hook, 7).await?;
    open_preview(&dev, &hook, 8).await?;
    query(&dev, 7, "CREATE TABLE items AS SELECT 'teapot' AS name; ANALYZE items;").await?;
    pm_line(&dev, "--workspace shop-pr-7 stop shop --yes").await?;
    let clone = async || {
        let output = pm_line(&dev, "service clone shop-pr-7/shop shop-pr-8/shop db --yes").await?;
        anyhow::Ok(output.stdout + &output.stderr)
    };

    let first = clone().await?;
    wait_for_sleep(&dev, "ready to accept connections").await?;
    let second = clone().await?;
    query(&dev, 7, "UPDATE items SET name = 'kettle';").await?;
    let third = clone().await?;

    assert!(first.contains(NEW_BASE) && third.contains(NEW_BASE), "{first}{third}");
    assert!(!second.contains(NEW_BASE) && !second.contains("could not use the base"), "{second}");
    let data = query(&dev, 8, "SELECT name || '/' || attname FROM items, pg_stats WHERE tablename = 'items';").await?;
    assert!(data.contains("kettle/name"), "{data}");
    dev.mark_passed();
    Ok(())
}
