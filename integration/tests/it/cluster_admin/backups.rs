//! What the check of the cluster's backups downloads from the bucket.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result};
use integration::{PmOutput, TestApp};

use super::Admin;
use crate::databases::bucket::{ACCESS_KEY, SECRET, counter_app, files, serve_and_report};

#[tokio::test]
async fn check_after_a_fault_downloads_only_what_failed_or_is_new() -> Result<()> {
    let mut admin = Admin::new()?;
    admin.init().await?;
    admin.start(1)?;
    admin.wait_for_nodes(1).await?;
    let shop = counter_app()?;
    admin.pm(&["deploy", &shop.path().to_string_lossy()]).await?.success()?;
    let blog = TestApp::site("blog", "ready")?;
    admin.pm(&["deploy", &blog.path().to_string_lossy()]).await?.success()?;

    let root = admin.directory.path().join("buckets");
    fs::create_dir_all(root.join("backups"))?;
    let (address, downloads) = serve_and_report(&root, Ipv4Addr::LOCALHOST).await?;
    let line = format!(
        "cluster bucket s3://backups/cluster --endpoint http://{address} --access-key {ACCESS_KEY} --passphrase-stdin"
    );
    let input = format!("{SECRET}\na long passphrase\n");
    PmOutput::with_input(&admin.config(), &Vec::from_iter(line.split(' ')), &input).await?.success()?;

    let back_up = async || {
        downloads.try_iter().for_each(drop);
        let output = admin.pm(&["cluster", "backup", "--bucket"]).await?;
        let packages: BTreeSet<String> = downloads.try_iter().filter(|path| path.contains("/packages/")).collect();
        anyhow::Ok((output, packages))
    };
    let (output, all_packages) = back_up().await?;
    output.success()?;
    let package = files(&root.join("backups"))?.into_iter().find(|path| path.to_string_lossy().contains("/packages/"));
    let package = package.context("the bucket has a package")?;
    fs::write(&package, vec![0; fs::read(&package)?.len()])?;

    let (faulty, read_with_fault) = back_up().await?;
    let (repaired, read_after_fault) = back_up().await?;
    let (regular, read_regularly) = back_up().await?;

    let message = faulty.failure()?.stderr;
    assert!(message.contains("damaged in the bucket"), "{message}");
    repaired.success()?;
    regular.success()?;
    assert!(all_packages.len() > 1, "{all_packages:?}");
    assert_eq!(read_with_fault, all_packages);
    assert_eq!(Vec::from_iter(read_after_fault), [format!("/{}", package.strip_prefix(&root)?.display())]);
    assert_eq!(read_regularly, all_packages);
    Ok(())
}
