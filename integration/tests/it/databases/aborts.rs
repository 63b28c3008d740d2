//! An aborted release command leaves no statement running (B12).

use anyhow::{Context as _, Result};
use integration::{DevProcess, PmOutput, TestApp, eventually};
use serde_json::{Value, json};
use testing::{need, require};

use super::{MYSQL, POSTGRES};
use crate::support::{deploy, pm_line};

/// Aborts a deployment during its statement, which takes an hour. The query `running` prints `busy` while the
/// statement runs.
async fn statement_ends(plugin: &str, statement: &str, running: &str) -> Result<()> {
    let dev = DevProcess::start_isolated().await?;
    let mut shop = TestApp::site("shop", "ready")?;
    shop.set("/services", json!([{ "name": "db", "plugin": plugin }]))?;
    deploy(&dev, &shop).await?;

    let command = format!("echo '{statement}' | /run/paasmaker/pm service client shell");
    shop.set("/application/release", json!({ "commands": [command] }))?;
    let is_running = async || {
        let output = PmOutput::with_input(&dev.config_home(), &["service", "shell", "shop"], running).await;
        Some(output.ok()?.success().ok()?.stdout.contains("busy"))
    };
    let started: Value = pm_line(&dev, &format!("deploy --detach --format json {}", shop.argument()?)).await?.json()?;
    eventually("the statement runs", || async { is_running().await?.then_some(()) }).await?;

    let job = started["job"].as_u64().context("it names the job")?;
    pm_line(&dev, &format!("job abort {job}")).await?;

    eventually("the statement has ended", || async { (!is_running().await?).then_some(()) }).await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn aborted_migration_ends_in_postgres() -> Result<()> {
    require(&[need::POSTGRES]);
    let running = "SELECT 'busy' FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'";
    statement_ends(POSTGRES, "SELECT pg_sleep(3600)", running).await
}

/// Unlike real work, `SLEEP` would notice by itself that its client is gone.
#[tokio::test]
async fn aborted_migration_ends_in_mariadb() -> Result<()> {
    require(&[need::MARIADB]);
    let running = "SELECT 'busy' AS state FROM information_schema.processlist WHERE info LIKE 'DO BENCHMARK%'";
    statement_ends(MYSQL, "DO BENCHMARK(1e11, MD5(1))", running).await
}
