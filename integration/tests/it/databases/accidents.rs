//! Engines × accidents × ways back. After each row, the engine's own checksums and catalog must be as before.
//!
//! `accidents/steps.sh` has the steps. Each engine's file lists the differences that it accepts.

mod engines;
mod postgres;

use std::fs;

use anyhow::{Context as _, Result};
use integration::{DevOptions, DevProcess};
use testing::{need, require};

use super::bucket::{ACCESS_KEY, SECRET, serve_at};
use crate::catalog::site::Site;
use crate::cluster_up::servers::{Servers, System};
use crate::images::registry::Registry;

/// The folder with the steps.
const STEPS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/databases/accidents");

/// Defines one test for each list of rows, which happen to the same application one after another.
macro_rules! table {
    ($($test:ident: $engine:literal $rows:expr;)+) => {$(
        #[tokio::test]
        async fn $test() -> Result<()> {
            check_rows($engine, &$rows).await
        }
    )+};
}

mod gate {
    use super::*;

    // B1, B2, B3
    table! {
        dropped_postgres_comes_back: "postgres" ["dropped; advice", "before_archive; dropped; archive"];
        dropped_mysql_comes_back: "mysql" ["dropped; advice"];
        dropped_mongodb_comes_back: "mongodb" ["dropped; backup"];
        redis_that_cannot_start_comes_back: "redis" ["unable_to_start; backup_that_keeps_the_files"];
        deleted_directory_comes_back: "files" ["directory_gone; backup"];
    }
}

table! {
    postgres_comes_back_from_a_backup: "postgres" [
        "emptied; backup",
        "changed_password; backup",
        "locked; backup",
        "directory_gone; backup",
        "directory_gone_and_restarted; advice",
        "unable_to_start; backup_that_keeps_the_files",
        "unable_to_start; failed_restore_and_backup",
    ];
    postgres_comes_back_from_its_archive: "postgres" [
        "before_archive; archive_is_tested; emptied; archive",
        "before_archive; dropped; advice",
        "before_archive; dropped; start_empty; archive",
        "before_archive; dropped; advice",
        "before_archive; changed_password; archive",
        "before_archive_copy; unable_to_start; command_of_why",
        "before_archive_copy; directory_gone_and_restarted; advice",
    ];
    postgres_is_undeleted: "postgres" [
        "changed_password; undelete",
        "dropped; undelete_last_backup",
        "unable_to_start; undelete_last_backup",
    ];
    mysql_comes_back_from_a_backup: "mysql" [
        "emptied; backup",
        "changed_password; backup",
        "directory_gone; backup",
        "directory_gone_and_restarted; advice",
        "unable_to_start; backup_that_keeps_the_files",
    ];
    mysql_is_undeleted: "mysql" ["changed_password; undelete", "dropped; undelete_last_backup"];
    redis_comes_back: "redis" [
        "emptied; backup",
        "changed_password; backup_that_keeps_the_files",
        "directory_gone; backup",
        "directory_gone_and_restarted; backup",
        "unable_to_start; failed_restore_and_backup",
        "emptied; undelete_last_backup",
    ];
    mongodb_comes_back: "mongodb" [
        "directory_gone; backup",
        "unable_to_start; backup",
        "dropped; undelete_last_backup",
    ];
    files_come_back: "files" ["emptied; backup", "locked; backup", "directory_gone; undelete_last_backup", "undelete"];
}

pub(super) async fn run(site: &Site<'_>, engine: &str, steps: &str) -> Result<()> {
    let line = format!("engine={engine}; . {STEPS}/steps.sh; {steps}");
    site.run(&line).await.map(drop).context(engine.to_owned())
}

async fn check_rows(engine: &str, rows: &[&str]) -> Result<()> {
    require(&[need::ROOT, need::POSTGRES, need::MARIADB, need::REDIS]);
    let options = DevOptions {
        isolated: true,
        intervals: "database_check=1000,broken_server=200,archive=2000",
        ..DevOptions::default()
    };
    let dev = DevProcess::start_with(options).await?;
    let site = Site::Dev(&dev);
    let _registry = match engine {
        "mongodb" => Some(mirror_mongodb(&site).await?),
        _ => None,
    };

    run(&site, engine, "create").await?;

    for row in rows {
        run(&site, engine, &format!("{row}; has_everything")).await?;
    }

    dev.mark_passed();
    Ok(())
}

async fn mirror_mongodb(site: &Site<'_>) -> Result<Registry> {
    require(&[need::NFTABLES, need::PYMONGO]);
    let registry = Registry::serve(&need::MONGODB_IMAGE.path()).await?;
    site.run(&format!("pm registry add docker.io --mirror {}", registry.host)).await?;
    Ok(registry)
}

#[tokio::test]
async fn offered_postgres_names_what_it_cannot_read_and_restores_the_rest() -> Result<()> {
    let server = super::servers::postgres().await?;
    let dev = DevProcess::start_isolated().await?;
    server.offer(&dev, super::POSTGRES, "admin").await?;

    run(&Site::Dev(&dev), "postgres", "offered_server").await?;

    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn postgres_comes_back_when_its_standby_is_broken_too() -> Result<()> {
    require(&[need::POSTGRES]);
    let servers = Servers::boot_with(2, System::WithPrograms).await?;
    let site = Site::Server(&servers);
    site.run("pm up --minimal one two").await?;

    run(&site, "postgres", "with_standby").await
}

/// S2, S7, S9
#[tokio::test]
async fn everything_comes_back_on_a_new_server_twice() -> Result<()> {
    const ENGINES: [&str; 4] = ["postgres", "mysql", "redis", "files"];
    require(&[need::POSTGRES, need::MARIADB, need::REDIS]);
    let servers = Servers::boot_with(3, System::WithPrograms).await?;
    let site = Site::Server(&servers);
    let buckets = servers.directory().join("buckets");
    fs::create_dir_all(buckets.join("backups"))?;
    let bucket = serve_at(&buckets, servers.network.observer()).await?;

    site.run("echo one >node; pm up --minimal one").await?;
    for engine in ENGINES {
        run(&site, engine, "create").await?;
    }
    site.run(&format!(
        "printf '%s\\n' \"{SECRET}\" 'a long passphrase' | pm cluster bucket s3://backups/cluster --access-key \
         {ACCESS_KEY} --endpoint http://{bucket} --passphrase-stdin >lines"
    ))
    .await?;

    for (lost, new) in [(1, "two"), (2, "three")] {
        run(&site, "files", &format!("late_secret_reaches_the_bucket key-for-{new}")).await?;
        servers.network.cut_power(&[lost])?;
        run(&site, "files", &format!("new_server {new} key-for-{new}")).await?;
        for engine in ENGINES {
            run(&site, engine, "has_everything").await?;
        }
    }
    Ok(())
}
