//! The content of a directory that goes into a package, listed before anything is written.
//!
//! Nothing is opened through a symbolic link, because a build may leave any link behind.

mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CString, OsString};
use std::io::Write as _;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use rustix::fs::{Mode, OFlags, openat};
use rustix::io::Errno;

use super::error::{LargeFile, PackError};
use super::left_out::SkippedFile;
use super::stamp::Stamp;

/// Names that are never packed, at any depth: version control, and the command line's own files.
pub const EXCLUDED_NAMES: &[&str] = &[".git", ".hg", ".svn", ".paasmaker"];

/// Lists what else not to pack of a source, in gitignore's syntax.
pub const PMIGNORE: &str = ".pmignore";

/// The first line of the files that `pm env pull` writes. They are left out of sources, whatever their names.
pub const PULLED_HEADER: &str =
    "# Written by `pm env pull`, which replaces it. It contains secrets: do not commit or deploy it.\n";

/// Lists what git ignores.
pub(super) const GITIGNORE: &str = ".gitignore";

/// The block size of an archive, which is also the size of each entry's header.
pub(super) const BLOCK_BYTES: u64 = 512;

/// The files of a directory that go into a package.
#[derive(Debug)]
pub struct Contents {
    pub(super) directory: PathBuf,
    pub(super) origin: Origin,
    /// True to pack a source with its exact modes, which a Dockerfile copies into its image.
    pub keeps_modes: bool,
    /// When the commands of a build began. The next build will probably write the same files as they did.
    pub build_start: Option<SystemTime>,
    /// When the listing began.
    pub(super) listed: SystemTime,
    pub(super) entries: Vec<Entry>,
    pub(super) skipped: Vec<SkippedFile>,
    pub(super) largest: Vec<LargeFile>,
    hidden: Vec<PathBuf>,
    bytes: u64,
}

/// The paths of a project that are packed although `.gitignore` lists them.
#[derive(Debug, Default)]
pub struct Exemptions {
    /// Single entries, such as the files that git tracks.
    pub tracked: BTreeSet<PathBuf>,
    /// The paths that a Dockerfile names. A directory is packed whole only if git ignores the directory itself.
    pub named: BTreeSet<PathBuf>,
}

/// The origin of a directory.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq)]
pub(super) enum Origin {
    /// A user's source: equal content gives the same package, whenever and wherever it was checked out.
    Source,
    /// The result of commands on a node, which is kept unchanged.
    Build,
}

/// A file, directory or link.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) name: OsString,
    pub(super) kind: EntryKind,
    /// True if `.pmignore` explicitly includes the entry, or it is ignored but a Dockerfile names it.
    pub(super) is_included: bool,
}

/// The type of an entry.
#[derive(Debug)]
pub(super) enum EntryKind {
    Directory { mode: u32, modified: i64, entries: Vec<Entry> },
    File { size: u64, modified: SystemTime, stamp: Stamp },
    Link { modified: i64, target: CString },
}

/// The CRC-32 of the names and contents of a directory's entries.
fn fingerprint(directory: &Path, entries: &[Entry]) -> io::Result<u32> {
    let mut sum = flate2::CrcWriter::new(io::sink());
    for entry in entries {
        let path = directory.join(&entry.name);
        sum.write_all(entry.name.as_encoded_bytes())?;
        match &entry.kind {
            EntryKind::Directory { entries, .. } => {
                sum.write_all(&fingerprint(&path, entries)?.to_le_bytes())?;
            }
            EntryKind::File { .. } => {
                io::copy(&mut fs::File::open(path)?, &mut sum)?;
            }
            EntryKind::Link { target, .. } => sum.write_all(target.as_bytes())?,
        }
    }

    Ok(sum.crc().sum())
}

impl Contents {
    /// Lists a user's directory, without [`EXCLUDED_NAMES`] and what [`PMIGNORE`] lists.
    ///
    /// # Errors
    /// Names what is unreadable, or exceeds the limits of a package.
    pub fn from_source(directory: &Path) -> Result<Self, PackError> {
        walk::list(directory, Origin::Source, &[PMIGNORE], &Exemptions::default())
    }

    /// Like [`from_source`](Self::from_source), for a project without a manifest, but also without what `.gitignore`
    /// lists. `.gitignore` does not apply to the `exemptions`, nor to the `.htaccess` of a subdirectory, which may
    /// protect the files there.
    ///
    /// # Errors
    /// The same as [`from_source`](Self::from_source).
    pub fn from_project(directory: &Path, exemptions: &Exemptions) -> Result<Self, PackError> {
        walk::list(directory, Origin::Source, &[GITIGNORE, PMIGNORE], exemptions)
    }

    /// Lists the result of a build, without [`EXCLUDED_NAMES`].
    ///
    /// # Errors
    /// Names what is unreadable, or exceeds the limits of a package.
    pub fn from_build(directory: &Path) -> Result<Self, PackError> {
        walk::list(directory, Origin::Build, &[], &Exemptions::default())
    }

    /// True if there is an entry at this path, or a link on the way.
    pub fn has(&self, path: &Path) -> bool {
        let mut entries = &self.entries;
        for name in path.iter().filter(|name| *name != ".") {
            match entries.iter().find(|entry| entry.name == name).map(|entry| &entry.kind) {
                Some(EntryKind::Directory { entries: inner, .. }) => entries = inner,
                kind => return kind.is_some(),
            }
        }
        true
    }

    /// A fingerprint for each entry of a directory, which changes with any file below that entry. A directory with more
    /// than `max_entries` entries has a single fingerprint, under the empty name.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn fingerprints(&self, directory: &Path, max_entries: usize) -> io::Result<BTreeMap<String, u32>> {
        let entries = self.entries_of(directory);
        let directory = self.directory.join(directory);
        if entries.len() > max_entries {
            return Ok([(String::new(), fingerprint(&directory, entries)?)].into());
        }

        entries
            .iter()
            .map(|entry| {
                let name = entry.name.to_string_lossy().into_owned();
                Ok((name, fingerprint(&directory, std::slice::from_ref(entry))?))
            })
            .collect()
    }

    /// The regular files at any depth below a directory, relative to that directory.
    pub fn files_below(&self, directory: &Path) -> Vec<PathBuf> {
        let mut files = Vec::new();
        let mut pending = vec![(PathBuf::new(), self.entries_of(directory))];
        while let Some((parent, entries)) = pending.pop() {
            for entry in entries {
                let path = parent.join(&entry.name);
                match &entry.kind {
                    EntryKind::Directory { entries, .. } => pending.push((path, entries.as_slice())),
                    EntryKind::File { .. } => files.push(path),
                    EntryKind::Link { .. } => {}
                }
            }
        }
        files
    }

    /// The entries of a directory; none if there is no such directory.
    fn entries_of(&self, directory: &Path) -> &[Entry] {
        let mut entries = &self.entries[..];
        for name in directory.iter().filter(|name| *name != ".") {
            entries = match entries.iter().find(|entry| entry.name == name).map(|entry| &entry.kind) {
                Some(EntryKind::Directory { entries: inner, .. }) => inner,
                Some(_) | None => &[],
            };
        }
        entries
    }

    /// The paths that were left out only because of `.gitignore`, without the contents of directories.
    pub fn hidden_by_gitignore(&self) -> &[PathBuf] {
        &self.hidden
    }

    /// The size of the uncompressed archive.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// True if an entry was deleted or replaced after it was listed.
pub(super) fn is_gone(errno: Errno) -> bool {
    matches!(errno, Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NXIO)
}

pub(super) fn open_directory(
    parent: impl AsFd,
    name: impl rustix::path::Arg,
    extra_flags: OFlags,
) -> Result<OwnedFd, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC | extra_flags;
    openat(parent, name, flags, Mode::empty())
}

pub(super) fn read_error(directory: &Path, relative: &Path, source: io::Error) -> PackError {
    PackError::Read {
        path: if relative.as_os_str().is_empty() { directory.to_owned() } else { directory.join(relative) },
        source,
    }
}

pub(super) fn padded(size: u64) -> u64 {
    size.checked_next_multiple_of(BLOCK_BYTES).unwrap_or(size)
}
