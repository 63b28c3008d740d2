//! Disk space can be seen and freed: by deleting an application, by old versions, and by rows on a full disk.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use common::api::disks::NodeDisk;
use integration::{DevOptions, DevProcess, PmOutput, TestApp, eventually};
use nix::sys::signal::Signal;
use testing::{need, require};

use crate::databases::{POSTGRES, application};
use crate::full_disk::DataDisk;
use crate::support::{body, deploy};

const MEGABYTE: u64 = 1_000_000;

/// A development cluster whose data is on a disk of its own. The disk comes first, so that it is
/// unmounted only after the cluster's processes were stopped.
async fn on_disk(size: usize) -> Result<(DataDisk, DevProcess)> {
    require(&[need::ROOT]);
    let options = DevOptions { intervals: "cache_budget=200", ..DevOptions::default() };
    let mut dev = DevProcess::start_with(options).await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data(), size)?;
    dev.spawn()?;
    dev.ready().await?;
    Ok((disk, dev))
}

/// Deploys a site with two megabytes that cannot be compressed.
async fn deploy_noise(dev: &DevProcess, name: &str, text: &str) -> Result<()> {
    let site = TestApp::site(name, text)?;
    let mut noise = std::io::Read::take(std::fs::File::open("/dev/urandom")?, 2 * MEGABYTE);
    std::io::copy(&mut noise, &mut std::fs::File::create(site.path().join("site/noise"))?)?;
    deploy(dev, &site).await.map(drop)
}

/// The copies of noise below a directory, packed or not. Files may vanish meanwhile.
fn count_noise(directory: &Path) -> usize {
    let count = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => count_noise(&entry.path()),
        Ok(metadata) => usize::from(metadata.len() >= 2 * MEGABYTE),
        Err(_) => 0,
    };
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(count).sum()
}

async fn measure(dev: &DevProcess) -> Result<NodeDisk> {
    let output = dev.pm(&["cluster", "disk", "--format", "json"]).await?;
    let mut disks: Vec<NodeDisk> = output.success()?.json()?;
    disks.pop().context("there is a node")
}

/// A site whose build leaves 30 MB in its cache, under two names.
const FILLS_CACHE: &str = r#"manifest: {format: 1}
application:
  name: NAME
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters: {commands: ["cd $XDG_CACHE_HOME", "head -c 30000000 /dev/zero >download", "ln download link"]}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: .}}
"#;

/// H8
#[tokio::test]
async fn older_cache_is_deleted_when_two_exceed_a_fifth_of_the_disk() -> Result<()> {
    let (disk, mut dev) = on_disk(250 << 20).await?;

    for name in ["blog", "shop"] {
        let project = dev.directory().join(name);
        std::fs::create_dir(&project)?;
        std::fs::write(project.join("index.html"), name)?;
        std::fs::write(project.join("manifest.yml"), FILLS_CACHE.replace("NAME", name))?;
        dev.pm(&["deploy", &project.to_string_lossy()]).await?.success()?;
    }

    eventually("only the shop has its cache", || async {
        let applications = measure(&dev).await.ok()?.applications;
        let caches: Vec<_> = applications.iter().map(|row| (row.name.as_str(), row.cache / MEGABYTE)).collect();
        (caches == [("shop", 30), ("blog", 0)]).then_some(())
    })
    .await?;
    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn deleted_applications_and_old_versions_free_a_crowded_disk() -> Result<()> {
    let (disk, mut dev) = on_disk(400 << 20).await?;
    for text in ["one", "two", "three", "four"] {
        deploy_noise(&dev, "shop", text).await?;
    }
    deploy_noise(&dev, "blog", "one").await?;

    let before = measure(&dev).await?;
    let names: Vec<&str> = before.applications.iter().map(|application| application.name.as_str()).collect();
    ensure!(names == ["shop", "blog"], "{before:?}");
    ensure!(before.applications[0].versions >= 8 * MEGABYTE, "{before:?}");
    let output = dev.pm(&["cluster", "disk"]).await?.success()?.stdout;
    ensure!(output.contains("% full") && output.contains("shop"), "{output}");

    let stored = || count_noise(&dev.data().join("pacemaker/packages"));
    let unpacked = || count_noise(&dev.data().join("heart/packages"));
    ensure!((stored(), unpacked()) == (5, 5));

    for version in ["1", "2"] {
        dev.pm(&["version", "deregister", "shop", version]).await?.success()?;
    }
    dev.pm(&["delete", "blog", "--yes"]).await?.success()?;
    // After this cleanup, only the crowded disk can cause another one.
    eventually("the heart has removed the blog", || async { (unpacked() == 4).then_some(()) }).await?;
    let ballast = usize::try_from(before.fill.free - 45 * MEGABYTE)?;
    std::fs::write(disk.ballast(), vec![0; ballast])?;

    eventually("two packages are left", || async { ((stored(), unpacked()) == (2, 2)).then_some(()) }).await?;
    let audit = dev.pm(&["audit"]).await?.success()?.stdout;
    ensure!(audit.contains("dropped release 1"), "{audit}");
    ensure!(audit.contains("deleted application `blog`"), "{audit}");
    dev.pm(&["rollback", "shop"]).await?.success()?;
    ensure!(body(&dev, "shop").await? == "three");

    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn rows_and_services_can_be_deleted_on_a_full_disk() -> Result<()> {
    require(&[need::POSTGRES]);
    let (disk, mut dev) = on_disk(200 << 20).await?;
    deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
    let shell = async |statement: &str| {
        let output = PmOutput::with_input(&dev.config_home(), &["service", "shell", "shop"], statement).await?;
        anyhow::Ok(output.success()?.stdout)
    };
    shell("CREATE TABLE notes AS SELECT md5(a::text) FROM generate_series(1, 100000) a;").await?;

    let status = dev.pm(&["cluster", "status"]).await?.completed()?.stdout;
    ensure!(!status.contains("backup"), "{status}");
    dev.pm(&["service", "backup", "shop"]).await?.success()?;
    eventually("the backup is proven", || async {
        let output = dev.pm(&["service", "show", "shop"]).await.ok()?;
        output.stdout.find(", proven")
    })
    .await?;
    let before = measure(&dev).await?;
    let shop = &before.applications[0];
    ensure!(shop.data > 5 * MEGABYTE && shop.backups > MEGABYTE, "{before:?}");

    std::fs::File::create(disk.ballast())?;
    disk.fill()?;

    let refused = dev.pm(&["workspace", "create", "other"]).await?.failure()?;
    ensure!(refused.stderr.contains("disk"), "{}", refused.stderr);
    let text = shell("DROP TABLE notes;").await?;
    ensure!(text.contains("DROP TABLE"), "{text}");
    dev.pm(&["delete", "shop", "--yes", "--no-backup"]).await?.success()?;
    eventually("changes are accepted again", || async {
        dev.pm(&["workspace", "create", "other"]).await.ok()?.success().ok()
    })
    .await?;

    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}
