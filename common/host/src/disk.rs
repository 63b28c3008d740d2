//! Free disk space.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The variable in which `scripts/test` lists the disks that tests share with the rest of the machine, as device
/// numbers with spaces between them. Only a debug build reads it.
pub const SHARED_DISKS_VARIABLE: &str = "PM_TEST_SHARED_DISKS";

/// With fewer free inodes, a disk counts as full, however many bytes it has.
const INODES_MIN: u64 = 1_024;

/// The bytes that this user can still write on the disk of a directory, if the system knows.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    // A file system that creates inodes on demand reports none.
    let lacks_inodes = disk.f_files > 0 && disk.f_favail < INODES_MIN;
    let blocks = if lacks_inodes { disk.f_bavail.min(disk.f_favail) } else { disk.f_bavail };
    Some(blocks.saturating_mul(disk.f_frsize))
}

/// The used and the free part of a disk. Space that is reserved for root counts as neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// The bytes in use.
    pub used: u64,
    /// The bytes that can still be written.
    pub free: u64,
    /// True if the figures are not those of the bytes, but the disk's size divided as its inodes are.
    pub is_by_inodes: bool,
}

impl DiskSpace {
    /// The same disk, measured by its inodes if fewer of them are left.
    fn limited_by_inodes(self, free: u64, total: u64) -> Self {
        let size = self.used.saturating_add(self.free);
        let share = (u128::from(size) * u128::from(free)).checked_div(total.into());
        match share.and_then(|share| u64::try_from(share).ok()) {
            Some(free) if free < self.free => Self { used: size - free, free, is_by_inodes: true },
            Some(_) | None => self,
        }
    }
}

/// The bytes on the disk of a directory, if the system knows.
///
/// A disk in [`SHARED_DISKS_VARIABLE`] counts as at most half full, so that the machine's other files cannot make a
/// test's cluster delete its caches and old releases.
pub fn byte_space(directory: &Path) -> Option<DiskSpace> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    let mut blocks = disk.f_blocks.saturating_sub(disk.f_bfree);
    if is_shared(directory) {
        blocks = blocks.min(disk.f_bavail);
    }

    let [used, free] = [blocks, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    Some(DiskSpace { used, free, is_by_inodes: false })
}

/// The space on the disk of a directory by its bytes or by its inodes, whichever is fuller. A disk with many small
/// files runs out of inodes first.
pub fn disk_space(directory: &Path) -> Option<DiskSpace> {
    let bytes = byte_space(directory)?;
    let disk = rustix::fs::statvfs(directory).ok()?;
    Some(if is_shared(directory) { bytes } else { bytes.limited_by_inodes(disk.f_favail, disk.f_files) })
}

/// True for a debug build that shares its machine with other tests.
pub fn is_machine_shared() -> bool {
    cfg!(debug_assertions) && std::env::var_os(SHARED_DISKS_VARIABLE).is_some_and(|disks| !disks.is_empty())
}

fn is_shared(directory: &Path) -> bool {
    is_machine_shared() && is_on_device(directory, &std::env::var(SHARED_DISKS_VARIABLE).unwrap_or_default())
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
    fn fuller_measure_counts() {
        let bytes = DiskSpace { used: 400, free: 600, is_by_inodes: false };

        assert_eq!(bytes.limited_by_inodes(5, 50), DiskSpace { used: 900, free: 100, is_by_inodes: true });
        assert_eq!(bytes.limited_by_inodes(45, 50), bytes);
        assert_eq!(bytes.limited_by_inodes(0, 0), bytes, "Btrfs reports no inodes");
    }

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
