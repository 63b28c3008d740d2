//! Free disk space.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The variable in which `scripts/test` lists the disks that tests share with the rest of the machine, as device
/// numbers with spaces between them. Only a debug build reads it.
pub const SHARED_DISKS_VARIABLE: &str = "PM_TEST_SHARED_DISKS";

/// The bytes that this user can still write on the disk of a directory, if the system knows.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// The bytes in use on the disk of a directory, if the system knows.
///
/// A disk in [`SHARED_DISKS_VARIABLE`] counts as at most half full, so that the machine's other files cannot make a
/// test's cluster delete its caches and old releases.
pub fn used_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    let mut blocks = disk.f_blocks.saturating_sub(disk.f_bfree);
    if cfg!(debug_assertions) && is_on_device(directory, &std::env::var(SHARED_DISKS_VARIABLE).unwrap_or_default()) {
        blocks = blocks.min(disk.f_bavail);
    }
    Some(blocks.saturating_mul(disk.f_frsize))
}

/// True if the number of the directory's device is one of the words in `devices`.
fn is_on_device(directory: &Path, devices: &str) -> bool {
    let Ok(metadata) = directory.metadata() else { return false };
    let device = metadata.dev().to_string();
    devices.split_whitespace().any(|listed| listed == device)
}

/// True if an error means that the disk or the quota is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_disks_are_shared() {
        let directory = tempfile::tempdir().unwrap();
        let device = directory.path().metadata().unwrap().dev();
        let other = device + 1;

        assert!(is_on_device(directory.path(), &format!("{other} {device}")));
        assert!(!is_on_device(directory.path(), &other.to_string()));
        assert!(!is_on_device(directory.path(), ""));
    }
}
