//! Checks the disk space for packages and instances.
//!
//! Large writes start only if they fit, and leave [`DISK_RESERVE_BYTES`] free: a pacemaker may have its log on the same
//! disk, and if that is full, the cluster accepts no changes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use common::assignment::DISK_RESERVE_BYTES;
use common::instance::{Failure, FailureCode};
use common::size::ByteSize;
use host::{free_bytes, is_full};

use crate::failure::failure;

/// The free space for a large write.
#[derive(Clone, Debug)]
pub(crate) struct DiskSpace {
    directory: PathBuf,
    /// Free bytes that must not be used.
    reserved: u64,
}

impl DiskSpace {
    /// The space in `directory`, for a heart with its data in `root`.
    pub(crate) fn of(directory: &Path, root: &Path) -> io::Result<Self> {
        let is_shared = fs::metadata(directory)?.dev() == fs::metadata(root)?.dev();
        Ok(Self { directory: directory.to_owned(), reserved: if is_shared { DISK_RESERVE_BYTES } else { 0 } })
    }

    /// How many bytes may be written; zero if the disk does not say.
    pub(crate) fn available(&self) -> u64 {
        self.free().saturating_sub(self.reserved)
    }

    /// Fails if `needed` bytes do not fit.
    pub(crate) fn check(&self, needed: u64) -> Result<(), Failure> {
        if needed <= self.available() {
            return Ok(());
        }
        Err(self.shortage(&format!("needs {}", ByteSize(needed))))
    }

    /// The failure if there is too little space; `need` continues "the package …".
    pub(crate) fn shortage(&self, need: &str) -> Failure {
        let reserved = match self.reserved {
            0 => String::new(),
            reserved => format!(", of which {} are reserved for the platform itself", ByteSize(reserved)),
        };
        let text = format!(
            "the disk of {} is too full: the package {need}, but only {} are free{reserved}; \
             make room there, or add a node with a larger disk",
            self.directory.display(),
            ByteSize(self.free()),
        );
        failure(FailureCode::Disk, text)
    }

    /// The failure if the disk became full during a write.
    pub(crate) fn disk_full(&self) -> Failure {
        let has_no_inodes =
            rustix::fs::statvfs(&self.directory).is_ok_and(|disk| disk.f_files > 0 && disk.f_favail == 0);
        self.shortage(if has_no_inodes {
            "has more files than it can take (its inodes are used up)"
        } else {
            "needs more"
        })
    }

    /// The failure if a file could not be written.
    pub(crate) fn failure(&self, error: &io::Error) -> Failure {
        if is_full(error) {
            return self.disk_full();
        }
        let text = format!("could not write to {}: {error}", self.directory.display());
        failure(FailureCode::Disk, text)
    }

    fn free(&self) -> u64 {
        free_bytes(&self.directory).unwrap_or_default()
    }
}

/// True if copies of `file` in `directory` share its blocks, so that copying a tree needs no space.
pub(crate) fn shares_blocks(file: &Path, directory: &Path) -> bool {
    let copy = directory.join("probe.partial");
    let cloned = File::open(file).and_then(|file| {
        let copy = File::create(&copy)?;
        Ok(rustix::fs::ioctl_ficlone(copy, file)?)
    });
    let is_removed = fs::remove_file(copy).is_ok();
    cloned.is_ok() && is_removed
}
