//! The pacemaker's disk is full: changes and uploads are refused with a reason, applications are served, nothing
//! acknowledged is lost, and changes resume without a restart when there is room. A package that does not fit next to
//! its copy in the store leaves the disk as it was.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use common::api::CreateWorkspace;
use common::id::WorkspaceStub;
use integration::{DevProcess, TestApp, eventually};
use nix::sys::signal::Signal;
use serde_json::Value;
use testing::{need, require};

use crate::databases::backups::wait_tested;
use crate::databases::{POSTGRES, application};
use crate::support::{body, deploy};

/// Room for a log, and for more than the reserve below which a pacemaker refuses changes.
const DISK: usize = 64 << 20;
/// Room for all data of a `pm dev`, and for one copy of a package.
const DISK_OF_ALL: usize = 120 << 20;
/// The size of a package that fits into the store, but cannot also be unpacked next to it.
const LARGE_BYTES: usize = 50_000_000;
/// Leaves less than the pacemaker's reserve, but more than the changes in progress need.
const MOST_BYTES: usize = 48 << 20;
/// Room for all data of a `pm dev` with a managed PostgreSQL.
const DISK_WITH_DATABASE: usize = 400 << 20;
/// The number of changes that are acknowledged before the disk is full.
const ACKNOWLEDGED: usize = 20;

/// A small file system in place of a directory.
pub(crate) struct DataDisk(testing::SmallDisk);

impl DataDisk {
    /// Moves what is in `path` to a small disk there.
    pub(crate) fn replace(path: &Path, size: usize) -> Result<Self> {
        let moved_dir = path.with_extension("aside");
        std::fs::rename(path, &moved_dir)?;
        std::fs::create_dir(path)?;
        let disk = Self(testing::SmallDisk::mount(path, size));
        let copied = std::process::Command::new("cp").arg("-a").arg(moved_dir.join(".")).arg(path).status()?;
        ensure!(copied.success(), "copying to the small disk");
        Ok(disk)
    }

    pub(crate) fn ballast(&self) -> PathBuf {
        self.0.path().join("ballast")
    }

    /// Leaves little room.
    fn fill_most(&self) -> Result<()> {
        let mut file = std::fs::File::create(self.ballast())?;
        file.write_all(&vec![0; MOST_BYTES])?;
        Ok(())
    }

    /// Leaves no room.
    pub(crate) fn fill(&self) -> Result<()> {
        let mut file = std::fs::File::options().append(true).open(self.ballast())?;
        while file.write_all(&[0; 4096]).is_ok() {}
        Ok(())
    }
}

fn workspace(number: usize) -> Result<CreateWorkspace> {
    Ok(CreateWorkspace {
        name: format!("kept {number}"),
        stub: WorkspaceStub::parse(&format!("kept-{number}"))?,
        tags: std::collections::BTreeMap::new(),
    })
}

#[tokio::test]
async fn a_full_disk_loses_nothing_that_was_acknowledged() -> Result<()> {
    require(&[need::ROOT]);
    let mut dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("hello", "one")?).await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data().join("pacemaker"), DISK)?;
    dev.spawn()?;
    dev.ready().await?;
    let client = dev.client()?;
    for number in 0..ACKNOWLEDGED {
        client.create_workspace(&workspace(number)?, &format!("key-{number}")).await?;
    }

    // A change is refused while there is still room for the changes in progress.
    disk.fill_most()?;
    let request = workspace(ACKNOWLEDGED)?;
    let key = format!("key-{ACKNOWLEDGED}");
    let error =
        eventually("a change is refused", || async { client.create_workspace(&request, &key).await.err() }).await?;
    ensure!(error.status() == Some(507), "{error}");

    // An upload is refused with a reason. The running application is still served and shown.
    disk.fill()?;
    let large = TestApp::site("large", "large")?;
    let noise: String = (0..200_000_u32).map(|number| number.wrapping_mul(2_654_435_761).to_string()).collect();
    large.file("site/noise.txt", &noise)?;
    let output = dev.pm(&["deploy", large.argument()?]).await?.failure()?;
    ensure!(output.stderr.contains("make room"), "{}", output.stderr);
    body(&dev, "hello").await?;
    dev.pm(&["status", "hello"]).await?.success()?;

    // With room again, changes resume without a restart.
    std::fs::remove_file(disk.ballast())?;
    eventually("a change is taken", || async { client.create_workspace(&request, &key).await.ok() }).await?;

    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await?;
    let workspaces = dev.client()?.workspaces().await?;
    for number in 0..=ACKNOWLEDGED {
        let stub = workspace(number)?.stub;
        ensure!(workspaces.iter().any(|workspace| workspace.stub == stub), "{stub} was acknowledged and is lost");
    }
    eventually("the application answers", || async { body(&dev, "hello").await.ok() }).await?;

    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn application_is_scaled_down_and_stopped_on_a_full_disk() -> Result<()> {
    require(&[need::ROOT]);
    let mut dev = DevProcess::start().await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data(), DISK_OF_ALL)?;
    dev.spawn()?;
    dev.ready().await?;
    deploy(&dev, &TestApp::site("hello", "one")?).await?;
    disk.fill_most()?;
    disk.fill()?;

    dev.pm(&["scale", "hello", "web=0"]).await?.success()?;
    dev.pm(&["stop", "hello", "--yes"]).await?.success()?;

    let output = dev.pm(&["start", "hello"]).await?.failure()?;
    ensure!(output.stderr.contains("make room"), "{}", output.stderr);
    std::fs::remove_file(disk.ballast())?;
    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

/// Bytes that do not compress.
fn noise(length: usize) -> Vec<u8> {
    let mut state = 42_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    (0..length / 8).flat_map(|_| next()).collect()
}

#[tokio::test]
async fn package_too_large_for_the_disk_leaves_space_for_other_changes() -> Result<()> {
    require(&[need::ROOT]);
    let mut dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::site("hello", "one")?).await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data(), DISK_OF_ALL)?;
    dev.spawn()?;
    dev.ready().await?;

    // The deployment ends with the reason.
    let large = TestApp::site("large", "large")?;
    std::fs::write(large.path().join("site/noise"), noise(LARGE_BYTES))?;
    let output = dev.pm(&["deploy", large.argument()?]).await?.failure()?;
    for part in ["the disk of", "B are free", "make room"] {
        ensure!(output.stderr.contains(part), "{}", output.stderr);
    }

    // The failed deployment does not block later changes.
    dev.pm(&["delete", "large", "--yes"]).await?.success()?;
    deploy(&dev, &TestApp::site("hello", "two")?).await?;
    ensure!(body(&dev, "hello").await? == "two");

    // The cluster restarts and serves, even on a disk that other programs have filled.
    disk.fill_most()?;
    dev.kill().await?;
    dev.spawn()?;
    dev.ready().await?;
    ensure!(body(&dev, "hello").await? == "two");

    let client = dev.client()?;
    let request = workspace(0)?;
    let refusal = client.create_workspace(&request, "key").await.err();
    ensure!(refusal.and_then(|error| error.status()) == Some(507));
    std::fs::remove_file(disk.ballast())?;
    eventually("a change is taken", || async { client.create_workspace(&request, "key").await.ok() }).await?;

    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn restores_copies_and_deletions_on_a_full_disk_change_no_data() -> Result<()> {
    require(&[need::ROOT, need::POSTGRES]);
    let mut dev = DevProcess::start().await?;
    dev.end_by(Signal::SIGTERM).await?;
    let disk = DataDisk::replace(&dev.data(), DISK_WITH_DATABASE)?;
    dev.spawn()?;
    dev.ready().await?;
    deploy(&dev, &application("shop", POSTGRES, "true")?).await?;

    let sql = async |statement: &str| {
        let psql = r#"psql "$DATABASE_URL" -qAtc "$0""#;
        let output = dev.pm(&["run", "shop", "--", "sh", "-c", psql, statement]).await?;
        anyhow::Ok(output.success()?.stdout)
    };
    sql("CREATE TABLE notes AS SELECT md5(a::text) FROM generate_series(1, 500000) a").await?;
    dev.pm(&["service", "backup", "shop"]).await?.success()?;
    wait_tested(&dev, "shop", 1).await?;
    sql("INSERT INTO notes VALUES ('newer')").await?;

    // Changes of the cluster are still possible, but the data does not fit twice.
    let statistics = nix::sys::statvfs::statvfs(&dev.data())?;
    let free = usize::try_from(statistics.blocks_available() * statistics.fragment_size())?;
    std::fs::write(disk.ballast(), vec![0; free - (42 << 20)])?;
    eventually("the node reports its free space", || async {
        let node: Value = dev.pm(&["node", "show", "1", "--format", "json"]).await.ok()?.json().ok()?;
        (node["load"]["disk_available"].as_u64()? < 50 << 20).then_some(())
    })
    .await?;

    for (command, reason) in [
        ("service restore shop --yes", "B of disk space free"),
        ("service restore shop --into check", "B of disk space free"),
        ("delete shop --yes", "could not make a final backup"),
    ] {
        let text = dev.pm(&command.split(' ').collect::<Vec<_>>()).await?.failure()?.stderr;
        ensure!(text.contains(reason), "{command}: {text}");
    }

    std::fs::remove_file(disk.ballast())?;
    ensure!(sql("SELECT count(*) FROM notes").await? == "500001\n");
    dev.pm(&["delete", "shop", "--yes", "--no-backup"]).await?.success()?;
    dev.end_by(Signal::SIGINT).await?;
    drop(disk);
    dev.mark_passed();
    Ok(())
}
