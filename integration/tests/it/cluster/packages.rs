//! A disk fails, or loses its power, while a package is written to it.

use std::io::Read as _;

use anyhow::{Context as _, Result, ensure};
use common::digest::Digest;
use integration::{ALL_ROLES, NamespaceCluster, TestApp, eventually};
use testing::{need, require};

use crate::parts::write_large_file;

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

#[tokio::test]
async fn each_release_is_whole_after_a_power_cut_while_parts_are_unpacked() -> Result<()> {
    require(&[need::EXT4, need::LOOP_DEVICES]);
    let mut cluster = NamespaceCluster::start_on_disks(&[ALL_ROLES], 256).await?;
    let site = TestApp::site("web", "1")?;
    write_large_file(&site.path().join("site/old"))?;
    cluster.deploy(&site).await?;
    let packages = cluster.agent_data_dir(1).join("heart/packages");
    let count_packages = || std::fs::read_dir(&packages).map_or(0, Iterator::count);
    let count_before = count_packages();

    site.file("site/index.html", "2")?;
    write_large_file(&site.path().join("site/new"))?;
    cluster.pm(&["deploy", "--detach", site.argument()?]).await?.success()?;
    // The first new directory is the list, and the second is a part that has not been flushed.
    eventually("a new part is unpacked", || async { (count_packages() > count_before + 1).then_some(()) }).await?;
    cluster.lose_power(&[1]).await?;
    cluster.restore_power(1)?;

    for (release, files) in [("2", ["old", "new"].as_slice()), ("1", &["old"])] {
        eventually("the release is current", || async {
            cluster.pm(&["release", "promote", "web", release]).await.ok()?;
            (cluster.get(1, "web", "/").await.ok()?.text() == release).then_some(())
        })
        .await?;

        for name in files {
            let served = cluster.get(1, "web", &format!("/{name}")).await?;
            ensure!(served.body == std::fs::read(site.path().join("site").join(name))?, "{name} of release {release}");
        }
    }
    cluster.mark_passed();
    Ok(())
}
