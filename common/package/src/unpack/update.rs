//! Turns a tree in which commands have run into a fresh copy of a package, without copying what it still has.
//!
//! A file stays only if it is an untouched copy of the same entry of the same part. Everything else is moved away, and
//! the missing entries are then created as in a new tree.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{AtFlags, fstat, statat};

use super::super::stamp::{self, Stamp};
use super::archive::{Entry, EntryKind};
use super::assembly::{self, Assembly};
use super::extracted::Extracted;
use super::layout::Layout;
use super::prune::prune;
use super::{Limits, UnpackError};

/// The entries that an update has given a tree: hashes of their owner, of each path, and of each file's origin and stamp.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeRecord(HashSet<u128>);

impl TreeRecord {
    /// Reads the result of [`to_bytes`](Self::to_bytes). A damaged hash only matches no entry.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.as_chunks().0.iter().copied().map(u128::from_le_bytes).collect())
    }

    /// The hashes, for storing them next to the tree.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|hash| hash.to_le_bytes()).collect()
    }
}

/// An existing directory that is to become a copy of a package.
#[derive(Clone, Copy, Debug)]
pub struct UsedTree<'a> {
    /// The directory, which may be empty. No process may be using it.
    pub path: &'a Path,
    /// The result of its last update.
    pub record: &'a TreeRecord,
    /// An empty directory on the same disk, which receives the entries that must go.
    pub trash: &'a Path,
}

/// The result of an update.
#[derive(Clone, Debug)]
pub struct UpdatedTree {
    /// The entries, for the next update.
    pub record: TreeRecord,
    /// The number of files that were not copied again.
    pub kept_count: usize,
    /// Nothing may change the tree before this time, or the next update could miss that change.
    pub usable_from: SystemTime,
}

/// Gives a tree exactly the entries of all parts.
///
/// # Errors
/// Says what was refused or failed. The caller must then remove the tree.
pub fn update(assembly: &Assembly<'_>, tree: &UsedTree<'_>, limits: &Limits) -> Result<UpdatedTree, UnpackError> {
    let wanted = wanted_entries(assembly)?;
    let kept = remove_outdated(tree, &wanted, assembly.owner)
        .map_err(|source| UnpackError::write(tree.path.to_owned(), source))?;

    let paths = wanted.iter().map(|(path, entry)| stamp::hash(&(path, matches!(entry, WantedEntry::Directory))));
    let record = TreeRecord(paths.chain([stamp::hash(&assembly.owner)]).collect());
    let mut updated = UpdatedTree { record, kept_count: kept.files.len(), usable_from: SystemTime::UNIX_EPOCH };

    let mut layout = Layout::over_existing(tree.path, limits, assembly.owner)?;
    assembly.for_each_entry(|entry, extracted| {
        let metadata = entry.metadata.or_modified(assembly.deployed);
        let size = match entry.kind {
            EntryKind::File { size } => size,
            EntryKind::Directory if kept.directories.contains(path_of(entry)) => {
                return layout.keep_directory(&entry.path, metadata);
            }
            _ => return assembly::add(&mut layout, entry, extracted, assembly),
        };

        let origin = origin(entry, extracted, assembly);
        let stamp = if let Some(stamp) = kept.files.get(&origin) {
            layout.keep_file(&entry.path, size)?;
            *stamp
        } else {
            let file = layout.copy_file(&entry.path, metadata, size, extracted)?;
            let stat = fstat(file).map_err(|errno| UnpackError::write(layout.disk_path(&entry.path), errno.into()))?;
            Stamp::of(&stat)
        };

        updated.record.0.insert(copy_hash(origin, stamp));
        updated.usable_from = updated.usable_from.max(stamp.reliable_from);
        Ok(())
    })?;

    layout.finish()?;
    Ok(updated)
}

/// Moves the entries that were added since the last update to the trash, so that the tree takes less space until the next.
///
/// # Errors
/// If a directory is unreadable or unwritable.
pub fn trim(tree: &UsedTree<'_>) -> io::Result<()> {
    prune(tree.path, tree.trash, &mut |entry| {
        Ok(tree.record.0.contains(&stamp::hash(&(entry.path, entry.is_directory))))
    })
}

/// An entry of the package that the tree may already have. Links are cheaper to create than to check.
#[derive(Clone, Copy)]
enum WantedEntry {
    Directory,
    File { origin: u128 },
}

fn wanted_entries(assembly: &Assembly<'_>) -> Result<HashMap<PathBuf, WantedEntry>, UnpackError> {
    let mut wanted = HashMap::new();
    assembly.for_each_entry(|entry, extracted| {
        let wanted_entry = match entry.kind {
            EntryKind::Directory => WantedEntry::Directory,
            EntryKind::File { .. } => WantedEntry::File { origin: origin(entry, extracted, assembly) },
            EntryKind::SymbolicLink { .. } | EntryKind::HardLink { .. } | EntryKind::Special { .. } => return Ok(()),
        };
        wanted.insert(path_of(entry).to_owned(), wanted_entry);
        Ok(())
    })?;
    Ok(wanted)
}

/// Identifies the content and the metadata that a file gets.
fn origin(entry: &Entry, extracted: &Extracted, assembly: &Assembly<'_>) -> u128 {
    let modified = entry.metadata.or_modified(assembly.deployed).modified;
    stamp::hash(&(extracted.position(), assembly.owner, modified))
}

fn copy_hash(origin: u128, stamp: Stamp) -> u128 {
    stamp::hash(&(origin, stamp.hash))
}

fn path_of(entry: &Entry) -> &Path {
    Path::new(OsStr::from_bytes(&entry.path))
}

/// The entries that a tree already has.
#[derive(Default)]
struct KeptEntries {
    directories: HashSet<PathBuf>,
    /// The stamps of the files, by their origins.
    files: HashMap<u128, Stamp>,
}

/// Moves everything to the trash that the package lacks, or that may differ.
fn remove_outdated(
    tree: &UsedTree<'_>,
    wanted: &HashMap<PathBuf, WantedEntry>,
    owner: Option<u32>,
) -> io::Result<KeptEntries> {
    let has_same_owner = tree.record.0.contains(&stamp::hash(&owner));

    let mut kept = KeptEntries::default();
    prune(tree.path, tree.trash, &mut |entry| match wanted.get(entry.path) {
        Some(WantedEntry::Directory) if entry.is_directory && has_same_owner => {
            kept.directories.insert(entry.path.to_owned());
            Ok(true)
        }
        Some(&WantedEntry::File { origin }) if !entry.is_directory => {
            let stamp = Stamp::of(&statat(entry.parent, entry.name, AtFlags::SYMLINK_NOFOLLOW)?);
            let is_untouched = tree.record.0.contains(&copy_hash(origin, stamp));
            if is_untouched {
                kept.files.insert(origin, stamp);
            }
            Ok(is_untouched)
        }
        Some(_) | None => Ok(false),
    })?;
    Ok(kept)
}
