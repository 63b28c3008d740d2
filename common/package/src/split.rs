//! Chooses where the parts of a package begin.
//!
//! A part is a run of entries in the order in which they are packed. Whether an entry begins a part depends on a hash of
//! its path, so an added, changed or removed file leaves the other parts as they were.

use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use common::parts::PARTS_MAX;
use xxhash_rust::xxh3::xxh3_64;

use super::contents::{Entry, EntryKind};

/// The usual size of a part is one and a half times this. A changed line costs a node and the bucket one such part.
const PART_BYTES: u64 = 1 << 20;

/// Installed packages rarely change, and each part costs a request and a record. So their parts are this much larger.
const INSTALLED_FACTOR: u64 = 8;

/// A part ends in any case at this multiple of its usual size.
const LARGEST_FACTOR: u64 = 4;

/// The directories that package managers fill. A missing name only leads to more parts.
const INSTALLED_DIRECTORIES: [&str; 6] = ["node_modules", ".venv", "site-packages", "vendor", ".runtimes", ".pm-apt"];

/// Each entry counts in whole blocks, because that is what it takes on a node's disk.
const BLOCK_BYTES: u64 = 4096;

/// The entries of a part, by their paths. Paths sort in the order in which they are packed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartRange {
    /// The first entry; empty for the first part.
    start: PathBuf,
    /// The first entry of the next part.
    end: Option<PathBuf>,
}

impl PartRange {
    /// The entries of `directory` that are in the part, or have content that is.
    pub(super) fn select<'a>(&self, directory: &Path, entries: &'a [Entry]) -> &'a [Entry] {
        let first = entries.partition_point(|entry| {
            let path = directory.join(&entry.name);
            path < self.start && !self.start.starts_with(&path)
        });
        let after_last =
            entries.partition_point(|entry| self.end.as_ref().is_none_or(|end| directory.join(&entry.name) < *end));
        &entries[first..after_last]
    }

    /// True for a selected directory whose own entry is in an earlier part.
    pub(super) fn continues(&self, directory: &Path) -> bool {
        directory < self.start.as_path()
    }
}

/// Splits the entries of a package into at most [`PARTS_MAX`] parts.
pub(super) fn split(entries: &[Entry]) -> Vec<PartRange> {
    let mut part_bytes = PART_BYTES;
    let starts = loop {
        let mut splitter = Splitter { part_bytes, starts: Vec::new(), filled_bytes: 0, is_part_closed: false };
        splitter.add_all(Path::new(""), entries, part_bytes);
        if splitter.starts.len() < PARTS_MAX {
            break splitter.starts;
        }
        part_bytes *= 2;
    };

    let ends = starts.iter().cloned().map(Some).chain([None]);
    let starts = [PathBuf::new()].into_iter().chain(starts.iter().cloned());
    starts.zip(ends).map(|(start, end)| PartRange { start, end }).collect()
}

struct Splitter {
    /// The size for parts outside of installed packages.
    part_bytes: u64,
    /// The first paths of the parts after the first.
    starts: Vec<PathBuf>,
    /// The size of the current part so far.
    filled_bytes: u64,
    /// True if the next entry must begin a part.
    is_part_closed: bool,
}

impl Splitter {
    fn add_all(&mut self, directory: &Path, entries: &[Entry], part_bytes: u64) {
        for entry in entries {
            let path = directory.join(&entry.name);
            let bytes = own_bytes(entry);
            let is_installed = part_bytes == self.part_bytes && has_installed_packages(entry, part_bytes);
            // So a large file, such as the layer of an image, is a part of its own.
            let stands_alone = is_installed || bytes >= part_bytes;

            let is_chosen = xxh3_64(path.as_os_str().as_bytes()) % part_bytes < bytes;
            let is_full = self.filled_bytes >= part_bytes * LARGEST_FACTOR;
            let begins_part =
                stands_alone || self.is_part_closed || is_full || (is_chosen && self.filled_bytes >= part_bytes / 2);
            if begins_part && self.filled_bytes > 0 {
                self.starts.push(path.clone());
                self.filled_bytes = 0;
            }
            self.filled_bytes += bytes;
            self.is_part_closed = false;

            if let EntryKind::Directory { entries, .. } = &entry.kind {
                self.add_all(&path, entries, if is_installed { part_bytes * INSTALLED_FACTOR } else { part_bytes });
            }
            self.is_part_closed |= stands_alone;
        }
    }
}

/// True for a directory of installed packages that would fill a part.
fn has_installed_packages(entry: &Entry, part_bytes: u64) -> bool {
    INSTALLED_DIRECTORIES.iter().any(|name| entry.name == *name) && total_bytes(entry) >= part_bytes
}

fn own_bytes(entry: &Entry) -> u64 {
    match entry.kind {
        EntryKind::File { size } => size.div_ceil(BLOCK_BYTES).max(1) * BLOCK_BYTES,
        EntryKind::Directory { .. } | EntryKind::Link { .. } => BLOCK_BYTES,
    }
}

fn total_bytes(entry: &Entry) -> u64 {
    match &entry.kind {
        EntryKind::Directory { entries, .. } => BLOCK_BYTES + entries.iter().map(total_bytes).sum::<u64>(),
        EntryKind::File { .. } | EntryKind::Link { .. } => own_bytes(entry),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(name: &str, size: u64) -> Entry {
        Entry { name: name.into(), kind: EntryKind::File { size }, is_included: false }
    }

    /// A directory with this many files of this size.
    fn directory(name: &str, count: usize, size: u64) -> Entry {
        let entries = (0..count).map(|number| file(&format!("{number:06}"), size)).collect();
        Entry {
            name: name.into(),
            kind: EntryKind::Directory { mode: 0o755, modified: 0, entries },
            is_included: false,
        }
    }

    fn starts(entries: &[Entry]) -> Vec<String> {
        split(entries).iter().map(|part| part.start.display().to_string()).collect()
    }

    #[test]
    fn small_package_is_one_part() {
        assert_eq!(split(&[directory("src", 100, 2000)]), [PartRange::default()]);
    }

    #[test]
    fn large_file_and_installed_packages_share_no_part_with_their_neighbors() {
        let entries =
            [file("a", 1), file("layer", 5 << 20), file("m", 1), directory("node_modules", 500, 1), file("z", 1)];

        assert_eq!(starts(&entries), ["", "layer", "m", "node_modules", "z"]);
    }

    #[test]
    fn added_files_move_only_the_borders_next_to_them() {
        let before = starts(&[directory("src", 5000, 10_000)]);

        let after = starts(&[directory("assets", 20, 10_000), directory("src", 5000, 10_000)]);

        assert!((25..=60).contains(&before.len()), "{}", before.len());
        let moved = after.iter().filter(|start| !before.contains(start)).count();
        assert!(moved <= 2, "{before:?} {after:?}");
    }

    #[test]
    fn huge_package_gets_larger_parts_instead_of_too_many() {
        let parts = split(&[directory("videos", 4000, 2 << 20)]);

        assert!((PARTS_MAX / 4..=PARTS_MAX).contains(&parts.len()), "{}", parts.len());
    }
}
