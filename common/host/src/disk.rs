//! Free disk space.

use std::io;
use std::path::Path;

/// The bytes that this user can still write on the disk of a directory, if the system knows.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// The bytes in use on the disk of a directory, if the system knows.
pub fn used_bytes(directory: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(directory).ok()?;
    let blocks = disk.f_blocks.saturating_sub(disk.f_bfree);
    Some(blocks.saturating_mul(disk.f_frsize))
}

/// True if an error means that the disk or the quota is full.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
