//! An encrypted bucket hides everything, and the saved lines or `age` bring it back.

use anyhow::Result;
use integration::Released;
use testing::{need, require};

use super::servers::{Servers, System};
use crate::catalog::site::Site;
use crate::databases::bucket::{ACCESS_KEY, SECRET};
use crate::released_backups::{run_steps, serve_buckets};

/// Serves the bucket, and returns the variables of `encryption.sh`.
async fn prepare(servers: &Servers) -> Result<String> {
    let endpoint = serve_buckets(&Site::Server(servers)).await?;

    let repository = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    Ok(format!("repository={repository} endpoint={endpoint} key={ACCESS_KEY} secret=\"{SECRET}\""))
}

#[tokio::test]
async fn encrypted_bucket_hides_everything_and_survives_a_new_passphrase() -> Result<()> {
    require(&[need::POSTGRES, need::MARIADB, need::AGE, need::ZSTD]);
    let servers = Servers::boot_with(2, System::WithPrograms).await?;
    let variables = prepare(&servers).await?;
    servers.run("pm up --minimal one").await?;

    let steps = "shop_is_deployed bucket_is_chosen day_passes bucket_has_no_marker age_reads_the_backups \
                 changed_backup_replaces_nothing old_lines_work_until_the_new_ones_are_checked \
                 age_reads_a_mariadb_with_the_new_passphrase";
    servers.run_steps("encryption.sh", &variables, steps).await?;
    servers.network.cut_power(&[1])?;

    servers.run_steps("encryption.sh", &variables, "lines_restore_everything bucket_has_no_marker").await
}

#[tokio::test]
async fn lines_of_the_sixth_release_restore_a_bucket_that_was_encrypted_later() -> Result<()> {
    require(&[need::POSTGRES, need::ZSTD]);
    let servers = Servers::boot_with(2, System::WithPrograms).await?;
    let site = Site::Server(&servers);
    Released::SIXTH.data("bucket", servers.directory())?;
    let variables = prepare(&servers).await?;
    run_steps(&site, &format!("{variables}; restore_lines")).await?;

    let steps = "write_project encryption_is_turned_on_as_advised day_passes only_old_objects_have_markers";
    servers.run_steps("encryption.sh", &variables, steps).await?;
    servers.network.cut_power(&[1])?;

    servers.run_steps("encryption.sh", &variables, "lines_restore_everything").await?;
    run_steps(&site, "early_backups_come_back").await
}
