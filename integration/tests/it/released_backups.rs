//! The buckets and the backups of clusters that released versions wrote can be restored.
//!
//! `integration/released/README.md` describes their data, and `released_backups/steps.sh` has the steps.

use std::fs;

use anyhow::Result;
use integration::{DevOptions, DevProcess, Released};
use testing::{need, require};

use crate::catalog::site::Site;
use crate::cluster_up::servers::{Servers, System};
use crate::databases::bucket::{ACCESS_KEY, SECRET, serve_at};

/// Runs a command line with the functions of `steps.sh`.
pub(crate) async fn run_steps(site: &Site<'_>, line: &str) -> Result<()> {
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it");
    let output = site.run(&format!(". {tests}/checks.sh; . {tests}/released_backups/steps.sh; {line}")).await?;
    println!("{output}");
    Ok(())
}

/// Serves the folder `buckets` of a site, and returns its endpoint. Creates the bucket `backups` if it is missing.
pub(crate) async fn serve_buckets(site: &Site<'_>) -> Result<String> {
    let buckets = site.directory().join("buckets");
    fs::create_dir_all(buckets.join("backups"))?;
    Ok(format!("http://{}", serve_at(&buckets, site.own_address()).await?))
}

/// Restores the cluster in a release's bucket on the server `one`.
async fn check_bucket(servers: &Servers, released: Released, archive: &str) -> Result<()> {
    let site = Site::Server(servers);
    released.data(archive, servers.directory())?;
    let endpoint = serve_buckets(&site).await?;

    run_steps(&site, &format!("endpoint={endpoint}; lines_restore_the_archive; early_backups_come_back")).await
}

/// Restores a release's bucket, and the file with its backup of the cluster, each on an empty server.
async fn check_bucket_and_file(released: Released) -> Result<()> {
    require(&[need::POSTGRES]);
    let servers = Servers::boot_with(2, System::WithPrograms).await?;
    check_bucket(&servers, released, "bucket").await?;
    servers.network.cut_power(&[1])?;

    released.data("cluster", servers.directory())?;
    run_steps(&Site::Server(&servers), "file_restores_the_cluster").await
}

/// That release had no backups of the cluster, so the bucket comes with the data of its `pm dev`.
#[tokio::test]
async fn bucket_of_the_second_release_restores_its_services() -> Result<()> {
    require(&[need::ROOT, need::POSTGRES]);
    let dev = DevProcess::start_with_archive(Released::SECOND, "bucket", DevOptions::default()).await?;
    let site = Site::Dev(&dev);
    let endpoint = serve_buckets(&site).await?;

    let variables = format!("endpoint={endpoint} key={ACCESS_KEY} secret=\"{SECRET}\"");
    run_steps(&site, &format!("{variables}; bucket_restores_the_services; early_backups_come_back")).await?;

    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn bucket_and_file_of_the_third_release_restore_their_cluster() -> Result<()> {
    check_bucket_and_file(Released::THIRD).await
}

#[tokio::test]
async fn bucket_and_file_of_the_fourth_release_restore_their_cluster() -> Result<()> {
    check_bucket_and_file(Released::FOURTH).await
}

#[tokio::test]
async fn bucket_and_file_of_the_fifth_release_restore_their_cluster() -> Result<()> {
    check_bucket_and_file(Released::FIFTH).await
}

#[tokio::test]
async fn bucket_and_file_of_the_sixth_release_restore_their_cluster() -> Result<()> {
    check_bucket_and_file(Released::SIXTH).await
}

#[tokio::test]
async fn bucket_and_file_of_the_seventh_release_restore_their_cluster() -> Result<()> {
    check_bucket_and_file(Released::SEVENTH).await
}

#[tokio::test]
async fn encrypted_bucket_of_the_seventh_release_restores_its_cluster() -> Result<()> {
    require(&[need::POSTGRES]);
    let servers = Servers::boot_with(1, System::WithPrograms).await?;
    check_bucket(&servers, Released::SEVENTH, "encrypted-bucket").await
}

#[tokio::test]
async fn backups_from_before_each_upgrade_come_back() -> Result<()> {
    require(&[need::ROOT, need::POSTGRES]);
    let dev = DevProcess::start_with_archive(Released::SEVENTH, "upgraded", DevOptions::default()).await?;

    run_steps(&Site::Dev(&dev), "diary_has_all_backups").await?;

    dev.mark_passed();
    Ok(())
}
