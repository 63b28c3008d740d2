//! The room for reflinks that `pm node room` gives a node, and the copies of a managed PostgreSQL in it.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use common::api::disks::NodeDisk;
use integration::{DevProcess, eventually, pm_program};
use testing::{need, require};
use tokio::io::AsyncWriteExt as _;

use super::addresses::database_url;
use super::recovery::{SCHEDULE, Snapshot, wait_for_archive};
use super::writer::query;
use super::{POSTGRES, application, piped};
use crate::support::deploy;

/// Adds 60 MB, which a clone must not take again.
const GROW: &str = "CREATE TABLE pictures AS SELECT generate_series(1, 60000), repeat('x', 1000)";
/// The most that a clone may take. It has a segment of log of its own.
const CLONE_MAX_BYTES: u64 = 50 << 20;
/// Writes more than the room has.
const FILL: &str = "CREATE TABLE filler AS SELECT generate_series(1, 2000000), repeat('x', 1000);\n";
const READ: &[u8] = b"SELECT 'orders: ' || count(*) FROM orders;\n";

/// The room of a `pm dev`. Dropping it leaves no mount and no unit on the machine.
struct TestRoom {
    data: PathBuf,
}

impl TestRoom {
    fn path(&self) -> PathBuf {
        self.data.join("heart/copies")
    }

    fn image(&self) -> PathBuf {
        self.data.join("heart/copies.img")
    }

    fn command(&self, arguments: &[&str]) -> Result<std::process::Output> {
        Ok(Command::new(pm_program()?).args(["node", "room", "--data-dir"]).arg(&self.data).args(arguments).output()?)
    }

    fn run(&self, arguments: &[&str]) -> Result<()> {
        let output = self.command(arguments)?;
        anyhow::ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    fn copies(&self) -> Vec<PathBuf> {
        entries(&self.path()).iter().flat_map(|server| entries(&server.join("room"))).collect()
    }

    fn free_bytes(&self) -> u64 {
        host::free_bytes(&self.path()).unwrap_or_default()
    }
}

impl Drop for TestRoom {
    fn drop(&mut self) {
        // After a failure, the room may be busy and have copies.
        Command::new("umount").arg("--lazy").arg(self.path()).output().ok();
        fs::remove_file(self.image()).ok();
        self.command(&["--remove"]).ok();
    }
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Fills the room through one copy, while a session of another copy is open.
async fn fill_next_to_a_reader(dev: &DevProcess, room: &TestRoom) -> Result<()> {
    let mut shell = tokio::process::Command::new(pm_program()?);
    shell.args(["service", "shell", "shop", "first"]).env("XDG_CONFIG_HOME", dev.config_home());
    let mut reader = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut input = reader.stdin.take().context("it has an input")?;
    input.write_all(READ).await?;
    let is_running = |copy: &PathBuf| copy.join("postmaster.pid").exists();
    eventually("the first copy runs", || async { room.copies().iter().any(is_running).then_some(()) }).await?;

    fs::write(dev.directory().join("fill.sql"), FILL)?;
    let filled = piped(dev, &["service", "shell", "shop", "second"], Some("fill.sql"), "filled").await;
    input.write_all(READ).await?;
    drop(input);
    let output = String::from_utf8(reader.wait_with_output().await?.stdout)?;

    assert!(filled.is_err(), "the copy that writes is stopped");
    assert_eq!(output.matches("orders: 1000").count(), 2, "{output}");
    Ok(())
}

#[tokio::test]
async fn copies_share_blocks_in_the_room_and_leave_it_for_a_swap() -> Result<()> {
    require(&[need::ROOT, need::LOOP_DEVICES, need::XFS, need::POSTGRES]);
    let dev = DevProcess::start_isolated().await?;
    deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
    let url = database_url(&dev).await?;
    query(&url, GROW).await.context("growing")?;
    dev.pm(&SCHEDULE).await?.success()?;
    wait_for_archive(&dev).await?;
    let snapshot = Snapshot::between_writes(&url).await?;
    let time = snapshot.time.to_string();
    let copy =
        async |name: &str| dev.pm(&["service", "restore", "shop", "--to", &time, "--into", name]).await?.success();

    // The agent is already running. The second command grows the room.
    let room = TestRoom { data: dev.data() };
    room.run(&["--size", "1G"])?;
    room.run(&["--size", "1200M"])?;
    Command::new("fstrim").arg(room.path()).output()?;
    assert!(room.free_bytes() > 1 << 30);
    assert!(fs::metadata(room.image())?.blocks() * 512 >= 1200 << 20, "the image has no holes");

    // The second copy creates the base.
    copy("first").await?;
    copy("second").await?;
    let free_before = room.free_bytes();
    copy("third").await?;
    assert_eq!(room.copies().len(), 3);
    let is_small = || free_before.saturating_sub(room.free_bytes()) < CLONE_MAX_BYTES;
    eventually("the clone takes little space", || async { is_small().then_some(()) }).await?;

    fill_next_to_a_reader(&dev, &room).await?;
    let disks: Vec<NodeDisk> = dev.pm(&["cluster", "disk", "--format=json"]).await?.success()?.json()?;
    assert!((1200 << 20..1800 << 20).contains(&disks[0].platform), "the room counts once: {disks:?}");

    dev.pm(&["service", "restore", "shop", "--swap", "third", "--yes"]).await?.success()?;
    assert!(snapshot.is_live(&url).await);
    assert_eq!(room.copies().len(), 2);

    let refusal = String::from_utf8(room.command(&["--remove"])?.stderr)?;
    assert!(refusal.contains("it still has 2 copies"), "{refusal}");
    dev.pm(&["delete", "shop", "--yes"]).await?.success()?;
    eventually("the room can be removed", || async { room.run(&["--remove"]).ok() }).await?;
    assert!(!room.image().exists() && host::check_mounted(&room.path()).is_err());

    drop(room);
    dev.mark_passed();
    Ok(())
}
