//! Disk space that is set aside for one-off commands, so that users can still open a shell and delete data when the
//! disk is full.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use common::assignment::DISK_RESERVE_BYTES;
use host::{free_bytes, remove_if_present};
use rustix::fs::{FallocateFlags, fallocate};

/// Ten times what a command needs for its sandbox, and a database server for a new session.
const RESERVE_BYTES: u64 = 2 << 20;

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("reserve")
}

/// Sets the space aside, if it is not already, and the disk has room. Blocks.
pub(crate) fn fill(data_dir: &Path) -> io::Result<()> {
    let has_space = free_bytes(data_dir).is_some_and(|free| free > DISK_RESERVE_BYTES + RESERVE_BYTES);
    if has_space && !file(data_dir).exists() {
        fallocate(File::create(file(data_dir))?, FallocateFlags::empty(), 0, RESERVE_BYTES)?;
    }
    Ok(())
}

/// Gives the space up if the disk is full. Blocks.
pub(crate) fn release_if_full(data_dir: &Path) -> io::Result<()> {
    if free_bytes(data_dir).is_some_and(|free| free < RESERVE_BYTES) {
        remove_if_present(&file(data_dir))?;
    }
    Ok(())
}
