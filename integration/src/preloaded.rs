//! A wrong clock and a slow disk for a single machine.
//!
//! There is no namespace for the wall clock, so a small preloaded library changes the time that the agent sees. It also
//! delays `fsync`.

use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The source of the preloaded library.
const SOURCE: &str = include_str!("preloaded.c");

/// A fault, as the offset of its number of seconds in the library's file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The clock is ahead.
    Clock = 0,
    /// Each flush takes longer.
    Flush = 8,
}

/// The library of one machine.
#[derive(Debug)]
pub(crate) struct FaultLibrary {
    library: PathBuf,
    /// The file with the seconds of each fault.
    faults: PathBuf,
}

impl FaultLibrary {
    /// Builds the library, without any fault.
    pub(crate) fn build(directory: &Path) -> Result<Self> {
        let source = directory.join("preloaded.c");
        let library = directory.join("preloaded.so");
        std::fs::write(&source, SOURCE).context("writing the source of a library")?;
        let built = Command::new("cc")
            .args(["-shared", "-fPIC", "-O1", "-o"])
            .args([&library, &source])
            .output()
            .context("building a library")?;
        let output = String::from_utf8_lossy(&built.stderr);
        ensure!(built.status.success(), "building a library: {output}");

        let faults = directory.join("faults");
        // Processes of an earlier start may have mapped the old file, so it must not be truncated.
        host::remove_if_present(&faults)?;
        std::fs::write(&faults, [0; 16]).context("creating the file of faults")?;
        Ok(Self { library, faults })
    }

    /// Sets a fault, even for a running agent.
    pub(crate) fn set(&self, fault: Fault, seconds: i64) -> Result<()> {
        std::fs::File::options()
            .write(true)
            .open(&self.faults)
            .and_then(|file| file.write_all_at(&seconds.to_le_bytes(), fault as u64))
            .context("setting a fault")
    }

    /// Makes a command and its child processes use this library.
    pub(crate) fn show_to(&self, command: &mut Command) {
        command.env("LD_PRELOAD", &self.library).env("PM_TEST_FAULTS", &self.faults);
    }
}
