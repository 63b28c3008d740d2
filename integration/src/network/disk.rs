//! Simulated disks, each with its own file system, which can lose power, fail, stall and fill up.
//!
//! A disk is an ext4 image. Only the processes of its machine mount it, so it is unmounted when the last one exits. To
//! simulate a power failure, ext4's own shutdown drops everything that was not flushed, including the journal in
//! memory. From then on, every write fails, as on a broken disk.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};

use super::tools::run;
use crate::waiting::eventually;

/// The file that fills a disk.
const BALLAST_FILE: &str = "ballast";
/// Shuts the file system down immediately: `EXT4_IOC_SHUTDOWN` without flushing the log.
const SHUT_DOWN: &str = "import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY), 0x8004587D, struct.pack('I', 2))";
/// Freezes the disk until the input is closed, so that it thaws if the test dies.
const STALL_SCRIPT: &str = r#"fsfreeze --freeze "$0" && echo stalled && read -r; fsfreeze --unfreeze "$0""#;
/// Freezes the disk repeatedly for half a second, with short breaks. It also ends when the input is closed.
const SLOW_DOWN: &str = r#"echo crawls
while read -r -t 0.02; [ $? -gt 128 ]; do
    fsfreeze --freeze "$0"; sleep 0.5; fsfreeze --unfreeze "$0"
done"#;

/// A disk that replaces a directory of a machine.
#[derive(Clone, Debug)]
pub struct Disk {
    /// The image file.
    image: PathBuf,
    /// The directory that it replaces.
    directory: PathBuf,
}

/// A disk that blocks or delays writes until this is dropped.
#[derive(Debug)]
pub struct Stall(Child);

impl Disk {
    /// Moves the contents of a directory to a new disk of this many mebibytes, which is mounted at the next start.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn replace(directory: &Path, mebibytes: u64) -> Result<Self> {
        let image = directory.with_extension("disk");
        let file = File::create_new(&image).context("making a disk")?;
        file.set_len(mebibytes << 20).context("making a disk")?;
        let content = directory.to_str().context("the directory's name is UTF-8")?;
        let name = image.to_str().context("the disk's name is UTF-8")?;
        run("mkfs.ext4", &["-q", "-F", "-m", "0", "-d", content, name])?;

        // Empty the directory, so that its files are not mistaken for those on the disk.
        std::fs::remove_dir_all(directory).context("emptying what the disk replaces")?;
        std::fs::create_dir(directory).context("making the place of a disk")?;
        Ok(Self { image, directory: directory.to_owned() })
    }

    /// The image file and the mount point.
    pub(super) fn mount(&self) -> (&Path, &Path) {
        (&self.image, &self.directory)
    }

    /// The disk's contents, as this process can see them.
    pub fn seen_by(&self, process: u32) -> PathBuf {
        seen_by(process, &self.directory)
    }

    /// Drops unflushed data, and makes all writes fail.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn shut_down(&self, process: u32) -> Result<()> {
        let path = self.seen_by(process);
        let path = path.to_str().context("the disk's place is UTF-8")?;
        run("python3", &["-c", SHUT_DOWN, path])
    }

    /// Blocks all writes until the result is dropped.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn stall(&self, process: u32) -> Result<Stall> {
        Stall::spawn(STALL_SCRIPT, &self.seen_by(process))
    }

    /// Delays each write or flush by half a second until the result is dropped.
    ///
    /// # Errors
    /// If the tool fails.
    pub fn slow_down(&self, process: u32) -> Result<Stall> {
        Stall::spawn(SLOW_DOWN, &self.seen_by(process))
    }

    /// Fills the disk until at most this many mebibytes are free.
    ///
    /// # Errors
    /// If there is no such disk.
    pub fn fill(&self, process: u32, free_mebibytes: u64) -> Result<()> {
        let directory = self.seen_by(process);
        let mut file = File::create(directory.join(BALLAST_FILE)).context("filling a disk")?;
        for size in [1 << 20, 4096, 512] {
            let block = vec![0xAA; size];
            while free_space(&directory)? > free_mebibytes << 20 && file.write_all(&block).is_ok() {}
        }
        file.sync_all().context("filling a disk")
    }

    /// Reverts [`fill`](Self::fill). Without a process, no machine may have mounted the disk.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn empty(&self, process: Option<u32>) -> Result<()> {
        if let Some(process) = process {
            let ballast = self.seen_by(process).join(BALLAST_FILE);
            return std::fs::remove_file(ballast).context("emptying a disk");
        }

        let image = self.image.to_str().context("the disk's name is UTF-8")?;
        // Replay the journal first.
        run("e2fsck", &["-p", image])?;
        run("debugfs", &["-w", "-R", &format!("rm {BALLAST_FILE}"), image])
    }

    /// Waits until no machine has mounted the disk.
    ///
    /// # Errors
    /// If the disk is still mounted at the timeout.
    pub async fn wait_released(&self) -> Result<()> {
        eventually("the disk is unmounted", || async { (!self.is_attached()).then_some(()) }).await
    }

    fn is_attached(&self) -> bool {
        let Ok(devices) = std::fs::read_dir("/sys/block") else {
            return false;
        };
        let image = self.image.to_string_lossy();
        devices.flatten().any(|device| {
            let backing = device.path().join("loop/backing_file");
            std::fs::read_to_string(backing).is_ok_and(|file| file.trim_end() == image)
        })
    }
}

/// A path as seen by a process with its own mounts.
pub(crate) fn seen_by(process: u32, path: &Path) -> PathBuf {
    let root = PathBuf::from(format!("/proc/{process}/root"));
    root.join(path.strip_prefix("/").unwrap_or(path))
}

/// The number of free bytes.
fn free_space(directory: &Path) -> Result<u64> {
    let disk = rustix::fs::statvfs(directory).context("looking at a disk")?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

impl Stall {
    fn spawn(script: &str, path: &Path) -> Result<Self> {
        let mut child = Command::new("bash")
            .args(["-c", script])
            .arg(path)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("stalling a disk")?;

        let output = child.stdout.take().context("the output is piped")?;
        let stall = Self(child);
        let mut text = String::new();
        BufReader::new(output).read_line(&mut text).context("stalling a disk")?;
        ensure!(!text.is_empty(), "the disk at {} does not stall", path.display());
        Ok(stall)
    }
}

impl Drop for Stall {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        if let Err(error) = self.0.wait() {
            tracing::warn!(%error, "a disk may stall for longer");
        }
    }
}
