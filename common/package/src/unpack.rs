//! Unpacks an untrusted package, or refuses it and leaves nothing behind.
//!
//! `archive` reads the entries one by one, and `layout` writes them to disk. This file applies the limits. Anything
//! doubtful is an error: an archive that two programs could read differently is refused.
//!
//! Parts take a detour, so that each is read only once: `extracted` stores their entries and files, and `assembly`
//! passes those to `layout`, with the same checks. `update` does that for a tree that has most of the files already.

mod archive;
mod assembly;
mod extracted;
mod layer;
mod layout;
mod linker;
mod prune;
mod stream;
mod update;

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use archive::{Archive, EntryKind};
pub use assembly::{Assembly, Sharing, assemble};
pub use extracted::{ArchiveKind, copy_extracted, extract};
use host::remove_if_present;
pub use layer::{ImageTree, Owners};
use layout::Layout;
pub use update::{TreeRecord, UpdatedTree, UsedTree, trim, update};

use super::limits::Limits;

/// The block size of most file systems.
const BLOCK_BYTES: u64 = 4096;

/// The mode and time of an entry.
#[derive(Clone, Copy, Debug)]
struct EntryMetadata {
    mode: u32,
    /// Seconds since 1970.
    modified: u64,
}

impl EntryMetadata {
    fn modified(self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(self.modified)
    }
}

/// The totals of an unpacked package.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UnpackSummary {
    /// Regular files, hard links included.
    pub files: u64,
    /// Directories, implied ones included.
    pub directories: u64,
    /// Symbolic links.
    pub links: u64,
    /// The size of all regular files, with each hard link counted as a file.
    pub bytes: u64,
    /// The size of these files in whole blocks, as on disk.
    pub bytes_on_disk: u64,
}

impl UnpackSummary {
    /// The number of files, directories and links.
    pub const fn entries(&self) -> u64 {
        self.files + self.directories + self.links
    }
}

/// Why a package could not be unpacked. Nothing is left at the destination.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    /// The archive is hostile, or has an unsupported feature.
    #[error("the package is refused: `{path}` {reason}")]
    Refused {
        /// The entry, as lossy UTF-8, truncated to a sensible length.
        path: String,
        /// What is wrong with the entry.
        reason: &'static str,
    },
    /// Unpacking would exceed a limit.
    #[error("the package is refused: it exceeds the limit of {limit} {what}")]
    LimitExceeded {
        /// The name of the limited quantity.
        what: &'static str,
        /// The limit.
        limit: u64,
    },
    /// The archive is truncated, altered, or followed by other data.
    #[error("the package is damaged: {reason}")]
    Damaged {
        /// What is wrong.
        reason: &'static str,
        /// The error of the decompressor or reader.
        source: Option<io::Error>,
    },
    /// The disk, its inodes or the quota are used up.
    #[error("no space left to unpack {}", path.display())]
    StorageFull {
        /// The file that was being written.
        path: PathBuf,
    },
    /// A file could not be written for another reason.
    #[error("could not write {}", path.display())]
    Write {
        /// The file that was being written.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

impl UnpackError {
    fn refused(path: &[u8], reason: &'static str) -> Self {
        /// Long enough to find the entry, but a hostile name is not repeated in full.
        const EXCERPT_CHARACTERS: usize = 200;
        Self::Refused { path: String::from_utf8_lossy(path).chars().take(EXCERPT_CHARACTERS).collect(), reason }
    }

    fn write(path: PathBuf, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::StorageFull { path },
            _ => Self::Write { path, source },
        }
    }
}

/// Unpacks `package` (tar, compressed with zstd, gzip or not at all, which its first bytes show) into the new
/// directory `destination`.
///
/// Modes and times are those of the archive, but owners always get read access, and files without a time get
/// `NO_TIME`. Owners are not restored. Links are created wherever they lead, but nothing is written through them. The
/// files are not flushed to disk: callers that need them after a power cut must do that.
///
/// # Errors
/// Says what was refused or failed. `destination` is then removed, unless it existed before.
pub fn unpack(package: impl Read, destination: &Path, limits: &Limits) -> Result<UnpackSummary, UnpackError> {
    create_or_remove(destination, || unpack_into(package, destination, limits))
}

/// Creates the directory `destination`, and removes it again if it cannot be filled.
fn create_or_remove(
    destination: &Path,
    fill: impl FnOnce() -> Result<UnpackSummary, UnpackError>,
) -> Result<UnpackSummary, UnpackError> {
    fs::create_dir(destination).map_err(|source| UnpackError::write(destination.to_owned(), source))?;

    let result = fill();
    if result.is_err() {
        // An error here is ignored, because the first error matters. The directory has a temporary name anyway.
        drop(remove_if_present(destination));
    }

    result
}

fn unpack_into(package: impl Read, destination: &Path, limits: &Limits) -> Result<UnpackSummary, UnpackError> {
    let stream = stream::open(package, limits)?;
    let mut archive = Archive::new(stream, limits);
    let mut layout = Layout::new(destination, limits, None)?;

    while let Some(entry) = archive.next_entry()? {
        match &entry.kind {
            EntryKind::Directory => layout.add_directory(&entry.path, entry.metadata)?,
            EntryKind::File { size } => {
                let file = layout.add_file(&entry.path, entry.metadata, *size)?;
                let path = layout.disk_path(&entry.path);
                archive.copy_content(*size, &file, &path)?;
                file.set_modified(entry.metadata.modified()).map_err(|source| UnpackError::write(path, source))?;
            }
            EntryKind::SymbolicLink { target } => layout.add_symbolic_link(&entry.path, target)?,
            EntryKind::HardLink { target } => layout.add_hard_link(&entry.path, target)?,
            EntryKind::Special { reason } => return Err(UnpackError::refused(&entry.path, reason)),
        }
    }

    layout.finish()
}
