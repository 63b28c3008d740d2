//! Each copy of a managed PostgreSQL is a server of its own. `copies/steps.sh` has the steps.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::{Result, ensure};
use integration::{DevOptions, DevProcess, TestApp, pm_program};
use nix::sys::signal::Signal;
use serde_json::json;
use testing::{Released, need, require};

use super::servers::NOBODY;
use super::{POSTGRES, accidents};
use crate::catalog::site::Site;
use crate::full_disk::DataDisk;
use crate::repositories::{Forge, preview_with_data};
use crate::sources::MANIFEST;
use crate::support::{deploy, pm_line};

/// A disk with room for a base, however full the disk of this machine is.
const LARGE_DISK: usize = 2 << 30;
/// A disk with a reserve of 128 MiB, which `steps.sh` relies on.
const SMALL_DISK: usize = 768 << 20;
/// The number of concurrent visitors: enough to keep a transaction open at all times.
const VISITORS: usize = 3;
/// The number of requests before and after a swap.
const REQUESTS_AROUND: u64 = 20;
/// Starts `orders.py` with the address that the first start has stored, as an installer does.
const START_WITH_STORED_ADDRESS: &str = "test -e settings/address || printenv DATABASE_URL >settings/address
export DATABASE_URL=\"$(cat settings/address)\"
exec python3 orders.py $PORT
";

fn options() -> DevOptions {
    require(&[need::ROOT, need::POSTGRES]);
    DevOptions { isolated: true, intervals: "archive=1000", ..DevOptions::default() }
}

async fn start_on_disk(bytes: usize) -> Result<(DevProcess, DataDisk)> {
    let mut dev = DevProcess::start_with(DevOptions { isolated: false, ..options() }).await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data(), bytes)?;
    dev.spawn()?;
    dev.ready().await?;
    Ok((dev, disk))
}

async fn run_steps(dev: &DevProcess, steps: &str) -> Result<()> {
    accidents::run(&Site::Dev(dev), "postgres", &format!(". \"$here/../copies/steps.sh\"; {steps}")).await
}

async fn check_on_disk(bytes: usize, steps: &str) -> Result<()> {
    let (mut dev, disk) = start_on_disk(bytes).await?;

    run_steps(&dev, steps).await?;

    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

/// F5
#[tokio::test]
async fn copies_and_clones_are_separate_from_the_live_server() -> Result<()> {
    let mut dev = DevProcess::start_with(options()).await?;
    run_steps(&dev, "create_with_neighbors; copies_leave_the_live_server_alone; copy_starts_when_it_is_used").await?;

    // This also stops the applications.
    dev.end_by(Signal::SIGINT).await?;
    dev.spawn()?;
    dev.ready().await?;

    run_steps(&dev, "copy_has_survived; swap_spares_another_database; abort_and_delete_free_the_space").await?;
    run_steps(&dev, "clone_gets_no_role; clone_gets_unlogged_rows").await?;
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn recoveries_are_exact_with_a_base_and_around_a_swap() -> Result<()> {
    check_on_disk(LARGE_DISK, "write_history; further_copies_use_a_base; times_around_a_swap_are_recovered").await
}

#[tokio::test]
async fn copies_and_swaps_work_without_root() -> Result<()> {
    // The user may not be able to read the directory of the build.
    let programs = tempfile::tempdir()?;
    fs::set_permissions(programs.path(), Permissions::from_mode(0o755))?;
    let program = programs.path().join("pm");
    ensure!(Command::new("install").arg(pm_program()?).arg(&program).status()?.success(), "could not copy pm");
    let unprivileged = DevOptions { program: Some(program), user: Some(NOBODY), isolated: false, ..options() };
    let mut dev = DevProcess::start_with(unprivileged).await?;

    run_steps(&dev, "write_history; copies_are_made_and_swapped").await?;

    dev.end_by(Signal::SIGINT).await?;
    dev.mark_passed();
    Ok(())
}

/// F1
#[tokio::test]
async fn copy_that_fills_the_disk_fails_no_live_write() -> Result<()> {
    check_on_disk(SMALL_DISK, "live_writes_survive fill_during_load fill_during_recovery fill_in_shell").await
}

/// The server still has the supervisor of that release, which cannot pause for a swap.
#[tokio::test]
async fn copies_of_the_last_release_open_and_are_converted_by_a_swap() -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let programs = tempfile::tempdir()?;
    let old_pm = Released::SEVENTH.program(programs.path())?;
    let mut dev = DevProcess::start_with(DevOptions { program: Some(old_pm.clone()), ..options() }).await?;
    run_steps(&dev, &format!("PM={}; make_copies_inside_the_server", old_pm.display())).await?;

    dev.upgrade().await?;

    run_steps(&dev, "swap_converts_the_copies").await?;
    dev.mark_passed();
    Ok(())
}

/// H8
#[tokio::test]
async fn stored_address_works_during_a_swap_and_in_a_rehearsal() -> Result<()> {
    require(&[need::NFTABLES]);
    let dev = DevProcess::start_with(options()).await?;
    let mut shop = TestApp::command("shop", "sh start")?;
    shop.file("start", START_WITH_STORED_ADDRESS)?;
    shop.file("orders.py", include_str!("../cluster/standby/orders.py"))?;
    let create_table = "psql \"$DATABASE_URL\" -c 'CREATE TABLE IF NOT EXISTS writes (value bigint, id text)'";
    shop.set("/application/keep", json!(["settings"]))?
        .set("/application/release", json!({ "commands": [create_table] }))?
        .set("/services", json!([{ "name": "db", "plugin": POSTGRES }]))?;
    deploy(&dev, &shop).await?;
    pm_line(&dev, "service backup shop db").await?;
    pm_line(&dev, "service restore shop db --into check").await?;

    let load = dev.load(&DevProcess::host("shop"), VISITORS)?;
    load.wait_for(REQUESTS_AROUND).await?;
    pm_line(&dev, "service restore shop --swap check --yes").await?;
    load.wait_for(REQUESTS_AROUND).await?;
    load.stop().await.all_answered()?;

    // A rehearsal only passes if the page has worked in its copy.
    pm_line(&dev, "service backup shop --all").await?;
    pm_line(&dev, "release rehearse shop").await?;
    dev.mark_passed();
    Ok(())
}

/// The statistics of a column quote its values, and scrubbing the rows does not change them.
#[tokio::test]
async fn preview_gets_statistics_of_its_own_rows_only() -> Result<()> {
    require(&[need::POSTGRES]);
    let dev = DevProcess::start().await?;
    let forge = Forge::start(&dev).await?;
    let work = forge.work_tree();
    fs::write(work.join("manifest.yml"), format!("{MANIFEST}services: [{{name: db, plugin: {POSTGRES}}}]\n"))?;
    forge.push("main", "with a database").await?;
    pm_line(&dev, &format!("deploy {}", work.display())).await?;
    // `ANALYZE` keeps the statistics of a table that has become empty.
    let fill = "CREATE TABLE customers WITH (autovacuum_enabled = off) AS \
        SELECT 'ada' AS name FROM generate_series(1, 100); \
        CREATE TABLE leads WITH (autovacuum_enabled = off) AS TABLE customers; ANALYZE customers, leads; \
        UPDATE customers SET name = 'bob'; DELETE FROM leads; \
        CREATE SCHEMA pm_overwritten; CREATE TABLE pm_overwritten.rows AS SELECT 'ada' AS data;";
    pm_line(&dev, &format!("service shell shop db <<< {fill}")).await?;

    preview_with_data(&dev, &forge, "true", "").await?;

    let query =
        "SELECT format('<%s>', string_agg(most_common_vals::text, ' ')) FROM pg_stats WHERE schemaname = 'public';";
    for (workspace, expected) in [("default", "<{ada} {ada}>"), ("shop-pr-7", "<{bob}>")] {
        let output = pm_line(&dev, &format!("--workspace {workspace} service shell shop db <<< {query}")).await?;
        assert!(output.stdout.contains(expected), "{workspace}: {output:?}");
    }
    // No command scrubs the rows that an import has kept.
    let query = "SELECT format('<%s>', to_regnamespace('pm_overwritten'));";
    let output = pm_line(&dev, &format!("--workspace shop-pr-7 service shell shop db <<< {query}")).await?;
    assert!(output.stdout.contains("<>"), "{output:?}");
    dev.mark_passed();
    Ok(())
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn idle_copy_stops_and_starts_again() -> Result<()> {
        let dev = DevProcess::start_with(options()).await?;

        run_steps(&dev, "idle_copy_stops").await?;

        dev.mark_passed();
        Ok(())
    }
}
