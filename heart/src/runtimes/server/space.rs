//! The disk space that side work leaves free, so that it never stops a live database.

use std::io;
use std::path::Path;

use common::size::ByteSize;

use crate::machine::disk_usage::disk_fill;

/// The free space in a room for copies, where nothing else runs: enough for a server to start and stop.
const ROOM_RESERVE_BYTES: u64 = 128 << 20;

/// The bytes of a disk that must stay free.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reserve(u64);

impl Reserve {
    /// The reserve of a file system that only has copies.
    pub(super) const ROOM: Self = Self(ROOM_RESERVE_BYTES);

    /// The reserve of a disk that live databases may use. It is the space that the node's guard defends.
    pub(super) fn of_shared_disk(directory: &Path) -> Self {
        Self(disk_fill(directory).margin())
    }

    /// Fails as a full disk unless `bytes` can be written below a directory.
    pub(super) fn check(self, directory: &Path, bytes: u64) -> io::Result<()> {
        let free = host::free_bytes(directory).unwrap_or(u64::MAX);
        if free >= self.0.saturating_add(bytes) {
            return Ok(());
        }

        let reserve = ByteSize(self.0);
        let reason = if bytes == 0 {
            format!("the copy was stopped, because it would have used the last {reserve} of disk space")
        } else {
            format!(
                "the restored data needs {} next to the live data, but the machine only has {} of disk space free, \
                 of which {reserve} must stay free",
                ByteSize(bytes),
                ByteSize(free)
            )
        };
        Err(io::Error::new(io::ErrorKind::StorageFull, reason))
    }
}
