//! Checks whether a disk has room for a file, and for changes after it.
//!
//! A pacemaker whose log lacks room accepts no changes. So other files leave [`DISK_KEPT_BYTES`] free if the log is on
//! the same disk.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common::assignment::DISK_KEPT_BYTES;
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
    match .kept {
        0 => String::new(),
        kept => format!(", of which {} are kept for changes", ByteSize(*kept)),
    }
)]
pub(crate) struct Shortage {
    what: &'static str,
    directory: PathBuf,
    needed: u64,
    free: u64,
    kept: u64,
}

/// Checks whether this many more bytes fit into a directory. If the disk does not say, they do. Blocks.
pub(super) fn check(directory: &Path, what: &'static str, needed: u64) -> Result<(), Shortage> {
    let Some(free) = free_bytes(directory) else {
        return Ok(());
    };
    let kept = if has_log(directory).unwrap_or(true) {
        DISK_KEPT_BYTES
    } else {
        0
    };
    if needed.saturating_add(kept) <= free {
        return Ok(());
    }
    Err(Shortage {
        what,
        directory: directory.to_owned(),
        needed,
        free,
        kept,
    })
}

/// True if the log, which is next to the directory, is on the same disk.
fn has_log(directory: &Path) -> io::Result<bool> {
    let beside = directory.parent().unwrap_or(directory);
    Ok(fs::metadata(directory)?.dev() == fs::metadata(beside)?.dev())
}
