//! The file of the access log, and its rotated predecessors.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// A file is rotated when it reaches this size.
const FILE_MAX_BYTES: u64 = 64 * 1024 * 1024;
/// Rotated files that are kept.
const FILES_KEPT: u32 = 4;

/// A log file that is rotated at a maximum size.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    length: u64,
    /// A failure was logged, so that a full disk is reported once, not once per request.
    has_failed: bool,
}

impl LogFile {
    pub(super) fn open(path: PathBuf) -> std::io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let length = file.metadata()?.len();
        Ok(Self { path, file, length, has_failed: false })
    }

    /// Appends complete lines.
    pub(super) fn append(&mut self, lines: &[u8]) {
        let result = self.file.write_all(lines);
        self.length += u64::try_from(lines.len()).unwrap_or(0);
        self.record_result(result);
        if self.length >= FILE_MAX_BYTES {
            let result = self.rotate();
            self.record_result(result);
        }
    }

    fn rotate(&mut self) -> std::io::Result<()> {
        let rotated_path = |number: u32| rotated(&self.path, number);
        for number in (1..FILES_KEPT).rev() {
            match std::fs::rename(rotated_path(number), rotated_path(number + 1)) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }

        std::fs::rename(&self.path, rotated_path(1))?;
        *self = Self::open(self.path.clone())?;
        Ok(())
    }

    fn record_result(&mut self, result: std::io::Result<()>) {
        match result {
            Ok(()) => {}
            Err(error) if !self.has_failed => {
                tracing::error!(path = %self.path.display(), %error, "could not write the access log");
                self.has_failed = true;
            }
            Err(_) => {}
        }
    }
}

fn rotated(path: &Path, number: u32) -> PathBuf {
    path.with_extension(format!("log.{number}"))
}

/// The paths of the log and its predecessors, newest first. Not all may exist.
pub(super) fn newest_first(path: &Path) -> impl Iterator<Item = PathBuf> {
    let older = (1..=FILES_KEPT).map(|number| rotated(path, number));
    std::iter::once(path.to_owned()).chain(older)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_file_is_rotated_and_the_oldest_is_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let mut file = LogFile::open(directory.path().join("access.log")).unwrap();
        for _ in 0..FILES_KEPT + 3 {
            file.length = FILE_MAX_BYTES;
            file.append(b"{}\n");
        }

        let mut names: Vec<String> = std::fs::read_dir(directory.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        assert_eq!(names, ["access.log", "access.log.1", "access.log.2", "access.log.3", "access.log.4"]);
    }
}
