//! Checks whether a disk has room for a file, and for changes after it.
//!
//! A pacemaker whose log lacks room accepts no changes. So other files leave [`DISK_RESERVE_BYTES`] free if the log is
//! on the same disk.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::assignment::DISK_RESERVE_BYTES;
use common::size::ByteSize;
use host::free_bytes;

/// A file that does not fit on its disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the {} needs {} on the disk of {}, and {} are free there{}",
    .what,
    ByteSize(*.needed),
    .directory.display(),
    ByteSize(*.free),
    match .reserved {
        0 => String::new(),
        reserved => format!(", of which {} are kept for changes", ByteSize(*reserved)),
    }
)]
pub(crate) struct Shortage {
    what: &'static str,
    directory: PathBuf,
    needed: u64,
    free: u64,
    reserved: u64,
}

/// Checks whether this many more bytes fit into a directory. Passes if the free space is unknown. Blocks.
pub(super) fn check(directory: &Path, what: &'static str, needed: u64) -> Result<(), Shortage> {
    let Some(free) = free_bytes(directory) else {
        return Ok(());
    };

    let reserved = if has_log(directory).unwrap_or(true) { DISK_RESERVE_BYTES } else { 0 };
    if needed.saturating_add(reserved) <= free {
        return Ok(());
    }
    Err(Shortage { what, directory: directory.to_owned(), needed, free, reserved })
}

/// True if the log, which is next to the directory, is on the same disk.
fn has_log(directory: &Path) -> io::Result<bool> {
    let parent = directory.parent().unwrap_or(directory);
    Ok(fs::metadata(directory)?.dev() == fs::metadata(parent)?.dev())
}
