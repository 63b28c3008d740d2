//! Reads the records in the heart's directory, and reports the damaged ones.
//!
//! A missing record is normal. A record that exists but cannot be read is damaged: it does not count as empty, and it
//! is no reason to delete an application's files.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use logs::StoredLog;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

/// The most reported paths to remember. Beyond that, the whole disk is failing, and warnings may be repeated.
const REPORTED_MAX: usize = 1000;

/// The paths that have been reported. Some records are read every second, which would flood the log.
static REPORTED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Reads a record in JSON. Damage is also logged, so a caller that can work without the record may drop the error.
pub(crate) fn read<Record: DeserializeOwned>(path: &Path) -> io::Result<Record> {
    read_with(path, |path| Ok(serde_json::from_slice(&fs::read(path)?)?))
}

/// Like [`read`], for a record that has its own reader.
pub(crate) fn read_with<Record>(path: &Path, reader: impl FnOnce(&Path) -> io::Result<Record>) -> io::Result<Record> {
    reader(path).map_err(|error| {
        if error.kind() == io::ErrorKind::NotFound {
            return error;
        }

        report(path, &error);
        io::Error::new(error.kind(), format!("could not read the record in {}: {error}", path.display()))
    })
}

/// Reads the owner of the log of an instance that exists, like [`read`].
pub(crate) fn live_log(log_directory: &Path, kept_logs: &Path) -> io::Result<StoredLog> {
    read_with(log_directory, |path| StoredLog::live(path.to_owned(), kept_logs))
}

fn report(path: &Path, error: &io::Error) {
    let mut reported = REPORTED.lock();
    if reported.len() >= REPORTED_MAX {
        reported.clear();
    }
    if reported.insert(path.to_owned()) {
        tracing::warn!(path = %path.display(), %error, "could not read a stored record: check the file and the disk");
    }
}

/// True if the damage of a record has been logged.
#[cfg(test)]
pub(crate) fn was_reported(path: &Path) -> bool {
    REPORTED.lock().contains(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_record_is_reported_but_a_missing_record_is_not() {
        let root = tempfile::tempdir().unwrap();
        let missing = root.path().join("missing.json");
        let damaged = root.path().join("damaged.json");
        fs::write(&damaged, "").unwrap();

        assert_eq!(read::<u64>(&missing).unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(read::<u64>(&damaged).unwrap_err().to_string().contains("damaged.json"));

        assert!(!was_reported(&missing));
        assert!(was_reported(&damaged));
    }
}
