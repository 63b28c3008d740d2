//! A disk fails while a package is written to it, and then recovers.

use std::io::Read as _;

use anyhow::{Context as _, Result, ensure};
use common::digest::Digest;
use integration::{ALL_ROLES, NamespaceCluster, TestApp};
use testing::{need, require};

/// More than the failing disk accepts, however well the package is compressed.
const NOISE_BYTES: u64 = 4 << 20;

#[tokio::test]
async fn package_that_did_not_reach_the_disk_is_sent_again() -> Result<()> {
    require(&[need::EXT4, need::LOOP_DEVICES]);
    let cluster = NamespaceCluster::start(&[ALL_ROLES]).await?;
    let disk = cluster.put_packages_on_disk(1)?;
    let site = TestApp::site("web", "body")?;
    let mut noise = Vec::new();
    let random = std::fs::File::open("/dev/urandom").context("opening a source of noise")?;
    random.take(NOISE_BYTES).read_to_end(&mut noise)?;
    std::fs::write(site.path().join("site/noise"), noise)?;

    disk.fail()?;
    let output = cluster.pm(&["deploy", site.argument()?]).await?.failure()?;
    println!("{}", output.stderr);
    ensure!(disk.packages()?.is_empty(), "a package is there");
    disk.repair()?;

    cluster.deploy(&site).await?;
    let packages = disk.packages()?;
    ensure!(!packages.is_empty(), "no package is there");
    for (name, content) in packages {
        let digest = Digest::of(&content);
        ensure!(digest.as_str() == name, "on the disk, package {name} is {digest}");
    }
    cluster.answers_through(&[1], "web").await?;
    cluster.mark_passed();
    Ok(())
}
