//! Stores the files of an archive so that many trees can link to them.
//!
//! ```text
//! index        the entries of the archive, in order
//! 1, 2, 3, …   the content of the entry with this number, with its mode, owner and time
//! ```
//! No path of the archive becomes a path here, so nothing needs checking until a tree is made from the index. All links
//! to a file share its metadata, so an archive is extracted separately for each owner.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustix::fs::{AtFlags, Mode, OFlags, linkat, openat};

use super::super::copy::{copy_content, copy_file};
use super::super::pack::NO_TIME;
use super::archive::{Archive, Entry, EntryKind, EntryOwner};
use super::linker::PendingLink;
use super::{BLOCK_BYTES, EntryMetadata, Limits, Owners, UnpackError, UnpackSummary, create_or_remove, stream};

const INDEX: &str = "index";

/// What an archive is, and how its files are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveKind {
    /// A part of a package.
    Part {
        /// The user and group of all files; none for those of this process.
        owner: Option<u32>,
        /// The time for entries that have none. Without it, each tree needs its own copy of such files.
        time: Option<SystemTime>,
    },
    /// A layer of an image.
    Layer {
        /// None if owners cannot be changed.
        owners: Option<Owners>,
    },
}

impl ArchiveKind {
    /// The user and the group of an entry on this node.
    fn owner_of(self, entry: &Entry) -> Option<[u32; 2]> {
        match self {
            Self::Part { owner, .. } => owner.map(|owner| [owner, owner]),
            Self::Layer { owners } => {
                owners.map(|owners| [entry.owner.user, entry.owner.group].map(|id| owners.host_id(id)))
            }
        }
    }
}

/// Extracts an untrusted archive to the new directory `destination`, for [`assemble`](super::assemble) or
/// [`ImageTree::apply_extracted`](super::ImageTree::apply_extracted). Nothing is flushed to disk.
///
/// # Errors
/// Says what was refused or failed. `destination` is then removed, unless it existed before.
pub fn extract(
    archive: impl Read,
    destination: &Path,
    kind: ArchiveKind,
    limits: &Limits,
) -> Result<UnpackSummary, UnpackError> {
    create_or_remove(destination, || {
        let stream = stream::open(archive, limits)?;
        let archive = match kind {
            ArchiveKind::Part { .. } => Archive::new(stream, limits),
            ArchiveKind::Layer { .. } => Archive::for_layer(stream, limits),
        };
        extract_into(archive, destination, kind, limits)
    })
}

/// Copies an extracted part to the new directory `destination`, as if it had been extracted for another owner. The files
/// share their blocks if the file system supports it.
///
/// # Errors
/// If something is unreadable or unwritable. The caller must remove what was copied so far.
pub fn copy_extracted(source: &Path, destination: &Path, owner: Option<u32>) -> io::Result<()> {
    // A file without a time still has none afterwards.
    let no_time = SystemTime::UNIX_EPOCH + Duration::from_secs(NO_TIME);

    fs::create_dir(destination)?;
    for entry in fs::read_dir(source)? {
        let name = entry?.file_name();
        let owner = if name == INDEX { None } else { owner };
        copy_file(&source.join(&name), &destination.join(&name), no_time, owner)?;
    }
    Ok(())
}

fn extract_into(
    mut archive: Archive<impl Read>,
    destination: &Path,
    kind: ArchiveKind,
    limits: &Limits,
) -> Result<UnpackSummary, UnpackError> {
    let index_error = |source| UnpackError::write(destination.join(INDEX), source);
    let mut index = BufWriter::new(File::create_new(destination.join(INDEX)).map_err(index_error)?);
    let mut summary = UnpackSummary::default();

    while let Some(mut entry) = archive.next_entry()? {
        let number = summary.entries() + 1;
        if number > limits.entries {
            return Err(UnpackError::LimitExceeded { what: "files and directories", limit: limits.entries });
        }
        if let ArchiveKind::Part { time: Some(time), .. } = kind {
            entry.metadata = entry.metadata.or_modified(time);
        }

        match entry.kind {
            EntryKind::File { size } => {
                let path = destination.join(number.to_string());
                let file = File::create_new(&path).map_err(|source| UnpackError::write(path.clone(), source))?;
                archive.copy_content(size, &file, &path)?;
                set_metadata(&file, &entry, kind).map_err(|source| UnpackError::write(path, source))?;

                summary.files += 1;
                summary.bytes += size;
                summary.bytes_on_disk += size.next_multiple_of(BLOCK_BYTES);
            }
            EntryKind::Directory => summary.directories += 1,
            EntryKind::SymbolicLink { .. } | EntryKind::HardLink { .. } | EntryKind::Special { .. } => {
                summary.links += 1;
            }
        }
        write_entry(&mut index, &entry).map_err(index_error)?;
    }

    index.flush().map_err(index_error)?;
    summary.bytes_on_disk += index.get_ref().metadata().map_err(index_error)?.len();
    Ok(summary)
}

fn set_metadata(file: &File, entry: &Entry, kind: ArchiveKind) -> io::Result<()> {
    if let Some([user, group]) = kind.owner_of(entry) {
        fchown(file, Some(user), Some(group))?;
    }
    file.set_permissions(Permissions::from_mode(entry.metadata.mode & 0o777))?;
    file.set_modified(entry.metadata.modified())
}

impl EntryMetadata {
    /// True if the archive gives the entry a time.
    pub(super) const fn has_time(self) -> bool {
        self.modified != NO_TIME
    }

    /// This metadata, with `time` if it has none.
    pub(super) fn or_modified(self, time: SystemTime) -> Self {
        if self.has_time() {
            return self;
        }
        Self { modified: time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs(), ..self }
    }
}

/// True for a file that programs would refuse if it had several links, so each tree needs a copy. Sandboxes show the
/// real number of links.
pub(super) fn needs_single_link(path: &Path) -> bool {
    /// Debian's cron skips a table with several links.
    const CRON_TABLES: [&str; 3] = ["etc/crontab", "etc/cron.d", "var/spool/cron"];
    /// `gunzip` and its relatives refuse to replace such a file.
    const COMPRESSED: [&str; 3] = ["gz", "xz", "bz2"];
    /// Compressed assets are served as they are, and there may be thousands.
    const ASSETS: [&str; 6] = ["js", "mjs", "css", "map", "svg", "html"];

    if CRON_TABLES.iter().any(|table| path.starts_with(table)) {
        return true;
    }

    let has_extension = |path: &Path, names: &[&str]| names.iter().any(|name| path.extension() == Some(name.as_ref()));
    has_extension(path, &COMPRESSED)
        && !has_extension(&path.with_extension(""), &ASSETS)
        && !path.starts_with("usr/share")
}

/// An extracted archive that is being read.
pub(super) struct Extracted {
    path: PathBuf,
    directory: Arc<File>,
    index: BufReader<File>,
    /// The number of the current entry, from 1.
    number: u64,
}

impl Extracted {
    pub(super) fn open(path: &Path) -> Result<Self, UnpackError> {
        let directory = Arc::new(File::open(path).map_err(unreadable)?);
        let index = BufReader::new(File::open(path.join(INDEX)).map_err(unreadable)?);
        Ok(Self { path: path.to_owned(), directory, index, number: 0 })
    }

    /// The next entry; none at the end.
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>, UnpackError> {
        if self.index.fill_buf().map_err(unreadable)?.is_empty() {
            return Ok(None);
        }
        self.number += 1;
        read_entry(&mut self.index).map(Some).map_err(unreadable)
    }

    /// Identifies the current entry among those of all archives.
    pub(super) fn position(&self) -> (&Path, u64) {
        (&self.path, self.number)
    }

    /// Creates a hard link to the file of the current entry.
    pub(super) fn link_file(&self, parent: impl AsFd, name: &[u8]) -> rustix::io::Result<()> {
        linkat(&self.directory, self.number.to_string(), parent, name, AtFlags::empty())
    }

    /// A link to the file of the current entry, which is to be created at `path` in `parent`.
    pub(super) fn pending_link(&self, parent: Arc<OwnedFd>, path: PathBuf) -> PendingLink {
        PendingLink { archive: Arc::clone(&self.directory), number: self.number, parent, path }
    }

    /// Fills an empty file with the content of the current entry.
    pub(super) fn copy_file(&self, target: &File, modified: SystemTime) -> io::Result<()> {
        let source = openat(&self.directory, self.number.to_string(), OFlags::CLOEXEC, Mode::empty())
            .map_err(|errno| io::Error::other(format!("could not read a file in {}: {errno}", self.path.display())))?;
        copy_content(&source.into(), target)?;
        target.set_modified(modified)
    }
}

fn unreadable(source: io::Error) -> UnpackError {
    UnpackError::Damaged { reason: "its copy on this node could not be read", source: Some(source) }
}

/// Writes an entry as numbers of eight bytes, followed by its path and its target. Its type is the one of tar.
fn write_entry(index: &mut impl Write, entry: &Entry) -> io::Result<()> {
    let (kind, size, target): (u8, u64, &[u8]) = match &entry.kind {
        EntryKind::File { size } => (b'0', *size, &[]),
        EntryKind::HardLink { target } => (b'1', 0, target),
        EntryKind::SymbolicLink { target } => (b'2', 0, target),
        EntryKind::Special { .. } => (b'3', 0, &[]),
        EntryKind::Directory => (b'5', 0, &[]),
    };

    let EntryMetadata { mode, modified } = entry.metadata;
    let EntryOwner { user, group } = entry.owner;
    index.write_all(&[kind])?;
    for number in [size, mode.into(), modified, user, group, entry.path.len() as u64, target.len() as u64] {
        index.write_all(&number.to_le_bytes())?;
    }
    index.write_all(&entry.path)?;
    index.write_all(target)
}

fn read_entry(index: &mut impl Read) -> io::Result<Entry> {
    let mut kind = [0];
    index.read_exact(&mut kind)?;
    let mut numbers = [[0; 8]; 7];
    index.read_exact(numbers.as_flattened_mut())?;
    let [size, mode, modified, user, group, path_length, target_length] = numbers.map(u64::from_le_bytes);

    let path = read_bytes(index, path_length)?;
    let target = read_bytes(index, target_length)?;
    let kind = match &kind {
        b"0" => EntryKind::File { size },
        b"1" => EntryKind::HardLink { target },
        b"2" => EntryKind::SymbolicLink { target },
        b"3" => EntryKind::Special { reason: "is a device or a named pipe" },
        b"5" => EntryKind::Directory,
        _ => return Err(io::ErrorKind::InvalidData.into()),
    };

    let metadata = EntryMetadata { mode: u32::try_from(mode).map_err(io::Error::other)?, modified };
    Ok(Entry { path, metadata, owner: EntryOwner { user, group }, kind })
}

fn read_bytes(index: &mut impl Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    index.take(length).read_to_end(&mut bytes)?;
    if (bytes.len() as u64) < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cron_tables_and_compressed_data_are_not_linked() {
        for path in ["etc/crontab", "etc/cron.d/backup", "var/spool/cron/crontabs/root", "db/seed.sql.gz", "geo.xz"] {
            assert!(needs_single_link(Path::new(path)), "{path}");
        }
        for path in ["etc/passwd", "static/app.js.gz", "usr/share/doc/apt/changelog.gz", "app.py"] {
            assert!(!needs_single_link(Path::new(path)), "{path}");
        }
    }
}
