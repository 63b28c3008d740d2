//! A disk for the packages of one pacemaker, which can temporarily lose writes.
//!
//! An ext4 image is longer than the device through which it is mounted, so writes beyond the device's end fail, as on
//! a disk with bad sectors. The kernel reports that once, to the next process that flushes. Afterward, it treats the
//! data in memory as written.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use super::NamespaceCluster;
use crate::network::seen_by;

/// The file system's own metadata is before this offset, and can always be written.
const GOOD_BYTES: u64 = 2 << 20;
/// The size of the image: room for some packages.
const IMAGE_BYTES: u64 = 64 << 20;

/// The length of the name of a directory with complete packages.
const SHARD_LENGTH: usize = 2;

/// The disk with the packages of a machine.
#[derive(Debug)]
pub struct PackagesDisk {
    image: PathBuf,
    /// The path of the packages as the agent sees it.
    directory: PathBuf,
}

impl NamespaceCluster {
    /// Moves the packages of a machine to a separate disk until its agent exits.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn put_packages_on_disk(&self, machine: u8) -> Result<PackagesDisk> {
        let agent = self.agent_pid(machine)?;
        let directory = self.data(machine).join("pacemaker/packages");
        let image = self.directory().join(format!("packages-{machine}.disk"));
        let file = std::fs::File::create_new(&image).context("making a disk")?;
        file.set_len(IMAGE_BYTES).context("making a disk")?;

        // Without a journal, which would be beyond the device's end.
        let layout = ["-q", "-F", "-b", "4096", "-O", "^has_journal", "-d"];
        run(Command::new("mkfs.ext4").args(layout).args([&directory, &image]))?;
        run(Command::new("nsenter")
            .args(["--target", &agent.to_string(), "--mount"])
            .args(["mount", "-o", "loop"])
            .args([&image, &directory]))?;
        Ok(PackagesDisk { directory: seen_by(agent, &directory), image })
    }
}

impl PackagesDisk {
    /// Makes all writes fail except those of the file system's metadata. Any other data on the disk would be lost, but
    /// there are no packages yet.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn fail(&self) -> Result<()> {
        self.resize(GOOD_BYTES)
    }

    /// Accepts all writes again.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn repair(&self) -> Result<()> {
        self.resize(IMAGE_BYTES)
    }

    fn resize(&self, bytes: u64) -> Result<()> {
        std::fs::File::options()
            .write(true)
            .open(&self.image)
            .and_then(|file| file.set_len(bytes))
            .context("resizing a disk")?;

        let device =
            run(Command::new("losetup").args(["--noheadings", "--output", "NAME", "--associated"]).arg(&self.image))?;
        run(Command::new("losetup").args(["--set-capacity", device.trim()])).map(drop)
    }

    /// The complete packages: the name of each, and its contents on the disk, regardless of memory.
    ///
    /// # Errors
    /// If a tool fails.
    pub fn packages(&self) -> Result<Vec<(String, Vec<u8>)>> {
        let mut packages = Vec::new();
        for shard in std::fs::read_dir(&self.directory).context("listing packages")? {
            let shard = shard?;
            if shard.file_name().len() != SHARD_LENGTH {
                continue;
            }
            for package in std::fs::read_dir(shard.path()).context("listing packages")? {
                let package = package?;
                let name = package.file_name().to_string_lossy().into_owned();
                packages.push((name, self.on_disk(&package.path())?));
            }
        }
        Ok(packages)
    }

    fn on_disk(&self, path: &Path) -> Result<Vec<u8>> {
        let path = path.strip_prefix(&self.directory)?;
        let command = format!("cat /{}", path.display());
        let output =
            Command::new("debugfs").args(["-R", &command]).arg(&self.image).output().context("reading a disk")?;
        ensure!(output.status.success(), "debugfs ended with {}", output.status);
        Ok(output.stdout)
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let text = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {text}");
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
