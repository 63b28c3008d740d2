//! The records that a shim writes to disk: its processes (`process.json`), a stop in progress (`stop.json`), and how
//! the run ended (`exit.json`). One record goes the other way: the request to shorten a grace period (`shorten.json`).
//!
//! All are written under a temporary name and renamed, so a reader sees a whole record or none. They are not flushed:
//! after a power cut, the boot ID shows that these processes are no longer running.

use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

use common::grace::ShorteningReason;
use common::protocol::ProtocolVersion;
use common::time::{Span, Timestamp};
use host::remove_file_if_present;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::machine::processes::ProcessIdentity;
use crate::sandbox::LimitEvents;

const PROCESS_FILE: &str = "process.json";
const STOP_FILE: &str = "stop.json";
const SHORTEN_FILE: &str = "shorten.json";
const EXIT_FILE: &str = "exit.json";

/// The processes of a run, written once the application has been executed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessRecord {
    /// The shim, which runs until all processes of the application have ended.
    pub shim: ProcessIdentity,
    /// The application's main process, leader of its own session and process group.
    pub application: ProcessIdentity,
    /// The inode of the pipe for the application's output, which identifies the processes that still hold it.
    #[serde(default)]
    pub output_pipe: u64,
    /// True if the shim ends the run when the lease of the application's data expires.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub watches_data_lease: bool,
    /// The shim's protocol version. Shims before version 8 did not record it, and can outlive any number of upgrades.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<ProtocolVersion>,
}

/// The result of a start: a shim's response to its spawner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Started {
    /// The application has been executed. `process.json` also exists, unless the disk is full.
    Running(ProcessRecord),
    /// The application could not be executed, and the shim is about to exit.
    Failed {
        /// What was tried, and the error of the system.
        message: String,
    },
}

/// A stop that was requested, written when the grace period starts. Shims of earlier releases do not write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StopRecord {
    /// The end of the grace period, by the machine's clock.
    pub(crate) deadline: Timestamp,
}

/// How a run ended, written when all processes of the application have ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitRecord {
    /// How the main process ended.
    #[serde(flatten)]
    pub ending: Ending,
    /// When the record was written, by the machine's clock.
    pub at: Timestamp,
    /// True if a stop had been requested before the main process ended.
    #[serde(default)]
    pub stop_requested: bool,
    /// True if the grace period of a requested stop was too short: the shim ended processes that were still working.
    #[serde(default)]
    pub exceeded_grace: bool,
    /// The grace period that a stop had in the end. Shims of earlier releases do not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<Span>,
    /// Why that grace period was shortened, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortened: Option<ShorteningReason>,
    /// True if the shim stopped the application because a lease had expired.
    #[serde(default)]
    pub cut_off: bool,
    /// How often limits stopped the processes.
    #[serde(default)]
    pub refused: LimitEvents,
    /// Bytes of output that could not be written to disk; zero on a healthy disk.
    #[serde(default)]
    pub output_lost: u64,
}

/// How the main process ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Ending {
    /// It exited.
    Exited {
        /// The exit code, 0 to 255.
        code: i32,
    },
    /// A signal ended it.
    Signalled {
        /// The signal's number.
        signal: i32,
    },
    /// It was never executed.
    LaunchFailed {
        /// What was tried, and the error of the system.
        message: String,
    },
}

impl ProcessRecord {
    /// True if the shim has an older protocol version than this program.
    pub(crate) fn has_older_shim(&self) -> bool {
        self.protocol.is_none_or(|protocol| protocol < ProtocolVersion::CURRENT)
    }

    /// Reads the record of a run; `None` if the application has not been executed.
    ///
    /// # Errors
    /// If the file exists, but is unreadable or invalid.
    pub fn read(run_directory: &Path) -> io::Result<Option<Self>> {
        read(&run_directory.join(PROCESS_FILE))
    }

    /// When the record was written: right after the application was executed, unless the disk was full.
    pub(crate) fn written(run_directory: &Path) -> io::Result<SystemTime> {
        fs::metadata(run_directory.join(PROCESS_FILE))?.modified()
    }

    /// Writes the record.
    pub(crate) fn write(&self, run_directory: &Path) -> io::Result<()> {
        write(self, run_directory, PROCESS_FILE)
    }

    /// Removes the record, unless it belongs to another run.
    pub(crate) fn remove(&self, run_directory: &Path) -> io::Result<()> {
        match Self::read(run_directory)? {
            Some(record) if record == *self => remove_file_if_present(&run_directory.join(PROCESS_FILE)),
            _ => Ok(()),
        }
    }
}

impl StopRecord {
    /// Reads the record of a run; `None` if no stop was requested.
    pub(crate) fn read(run_directory: &Path) -> io::Result<Option<Self>> {
        read(&run_directory.join(STOP_FILE))
    }

    /// Writes the record.
    pub(crate) fn write(&self, run_directory: &Path) -> io::Result<()> {
        write(self, run_directory, STOP_FILE)
    }
}

impl ExitRecord {
    /// Reads the record of a run; `None` if it has not ended, or if its shim was killed.
    ///
    /// # Errors
    /// If the file exists, but is unreadable or invalid.
    pub fn read(run_directory: &Path) -> io::Result<Option<Self>> {
        read(&run_directory.join(EXIT_FILE))
    }

    /// Writes the record.
    pub(crate) fn write(&self, run_directory: &Path) -> io::Result<()> {
        write(self, run_directory, EXIT_FILE)
    }
}

/// Tells the shim of a run that its stop may take only 30 more seconds. A shim that is not stopping yet counts them
/// from the start of its stop. Blocks.
///
/// # Errors
/// If the request cannot be written.
pub fn shorten_grace(run_directory: &Path, reason: ShorteningReason) -> io::Result<()> {
    write(&reason, run_directory, SHORTEN_FILE)
}

/// Reads the request of [`shorten_grace`], if there is one.
pub(super) fn read_shortening(run_directory: &Path) -> io::Result<Option<ShorteningReason>> {
    read(&run_directory.join(SHORTEN_FILE))
}

/// Removes the records of an earlier run.
pub(crate) fn remove_all(run_directory: &Path) -> io::Result<()> {
    remove_file_if_present(&run_directory.join(PROCESS_FILE))?;
    remove_file_if_present(&run_directory.join(STOP_FILE))?;
    remove_file_if_present(&run_directory.join(SHORTEN_FILE))?;
    remove_file_if_present(&run_directory.join(EXIT_FILE))
}

fn read<Record: DeserializeOwned>(path: &Path) -> io::Result<Option<Record>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(serde_json::from_slice(&bytes)?)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write<Record: Serialize>(record: &Record, run_directory: &Path, name: &str) -> io::Result<()> {
    let temporary = run_directory.join(format!("{name}.tmp"));
    fs::write(&temporary, serde_json::to_vec(record)?)?;
    fs::rename(temporary, run_directory.join(name))
}
