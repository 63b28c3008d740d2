//! Logging: everything at level info goes to a file of limited size, warnings also to stderr.
//!
//! `PM_LOG` (for example `debug` or `router=trace`) sets the filter for the file.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal as _, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt as _, Targets, dynamic_filter_fn};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

/// The size at which the log is rotated. With the rotated file, the log takes twice as much space.
const LOG_MAX_BYTES: u64 = 16 * 1024 * 1024;

/// The default filter for the file. openraft logs every vote at level info, and a missing pacemaker twenty times a
/// second at level warn.
const DEFAULT_FILTER: &str = "info,openraft=error";

/// Sends the process's log to `path`, and everything from `stderr_level` up to stderr.
pub(crate) fn start(path: &Path, stderr_level: LevelFilter) -> io::Result<()> {
    let file = BoundedFile::open(path)?;
    let filter = EnvFilter::try_from_env("PM_LOG").unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    let to_file = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(file).with_filter(filter);
    let to_stderr = tracing_subscriber::fmt::layer()
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal())
        .with_target(false)
        .with_filter(
            Targets::new()
                .with_default(stderr_level)
                .with_target("openraft", stderr_level.min(LevelFilter::ERROR))
                .and(dynamic_filter_fn(|metadata, _| should_show(metadata))),
        );
    tracing_subscriber::registry().with(to_file).with(to_stderr).try_init().map_err(io::Error::other)
}

/// Modules that warn while the pacemaker is replaying its log and cannot respond.
const EXPECTED_AT_START: [&str; 4] =
    ["heart::cluster::follow", "heart::cluster::report", "router::report", "router::table"];

/// Set once the pacemaker has responded. A start that never gets there fails with its own error.
static HAS_STARTED: AtomicBool = AtomicBool::new(false);

/// From now on, shows warnings about a silent pacemaker.
pub(crate) fn mark_started() {
    HAS_STARTED.store(true, Ordering::Relaxed);
}

fn should_show(metadata: &Metadata<'_>) -> bool {
    HAS_STARTED.load(Ordering::Relaxed)
        || *metadata.level() != Level::WARN
        || !EXPECTED_AT_START.contains(&metadata.target())
}

/// A log file that is rotated to `….1` when it is full.
#[derive(Clone, Debug)]
pub(crate) struct BoundedFile {
    state: Arc<Mutex<OpenLogFile>>,
}

#[derive(Debug)]
struct OpenLogFile {
    path: PathBuf,
    file: File,
    length: u64,
}

impl BoundedFile {
    fn open(path: &Path) -> io::Result<Self> {
        let file = append(path)?;
        let length = file.metadata()?.len();
        Ok(Self { state: Arc::new(Mutex::new(OpenLogFile { path: path.to_owned(), file, length })) })
    }
}

fn append(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

impl Write for &BoundedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut log = self.state.lock();
        if log.length >= LOG_MAX_BYTES {
            let mut rotated = log.path.clone().into_os_string();
            rotated.push(".1");
            std::fs::rename(&log.path, rotated)?;
            log.file = append(&log.path)?;
            log.length = 0;
        }

        let written = log.file.write(bytes)?;
        log.length += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes to a [`BoundedFile`].
#[derive(Debug)]
pub(crate) struct Writer<'a>(&'a BoundedFile);

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl<'a> MakeWriter<'a> for BoundedFile {
    type Writer = Writer<'a>;

    fn make_writer(&'a self) -> Writer<'a> {
        Writer(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_log_is_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pm.log");
        let file = BoundedFile::open(&path).unwrap();
        file.state.lock().length = LOG_MAX_BYTES;

        (&file).write_all(b"after").unwrap();

        assert_eq!(std::fs::read(&path).unwrap(), b"after");
        assert!(directory.path().join("pm.log.1").exists());
    }
}
