//! Chooses where the parts of a package begin.
//!
//! A part is a run of entries in the order in which they are packed. Whether an entry begins a part depends on a hash of
//! its path, so an added, changed or removed file leaves the other parts as they were.
//!
//! Some builds write a few files among the installed packages each time, such as the project's own Python package. Those
//! files get parts of their own, so that their large neighbors stay the same. Later builds keep those borders, because
//! removing one would change a part too.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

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

/// The most borders that new files add within one part. With more, a command has rewritten much of the part anyway.
const ADDED_BORDERS_MAX: usize = 8;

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

/// The hashes of the paths that begin a part only to separate new files from old ones.
pub(super) type AddedBorders = BTreeSet<u64>;

/// Splits the entries of a package into at most [`PARTS_MAX`] parts. Files from after `build_start` are new.
pub(super) fn split(
    entries: &[Entry],
    build_start: Option<SystemTime>,
    earlier: &AddedBorders,
) -> (Vec<PartRange>, AddedBorders) {
    let mut part_bytes = PART_BYTES;
    let splitter = loop {
        let mut splitter = Splitter { part_bytes, build_start, earlier: earlier.clone(), ..Splitter::default() };
        splitter.add_all(Path::new(""), entries, part_bytes);
        if splitter.starts.len() < PARTS_MAX {
            break splitter;
        }
        part_bytes *= 2;
    };

    let added = splitter.added_borders();
    let borders = added.iter().map(|path| hash(path)).collect();
    let mut starts = splitter.starts;
    starts.extend(added);
    starts.sort();
    starts.dedup();

    let ends = starts.iter().cloned().map(Some).chain([None]);
    let starts = [PathBuf::new()].into_iter().chain(starts.iter().cloned());
    (starts.zip(ends).map(|(start, end)| PartRange { start, end }).collect(), borders)
}

fn hash(path: &Path) -> u64 {
    xxh3_64(path.as_os_str().as_bytes())
}

#[derive(Default)]
struct Splitter {
    /// The size for parts outside of installed packages.
    part_bytes: u64,
    /// The first paths of the parts after the first.
    starts: Vec<PathBuf>,
    /// The size of the current part so far.
    filled_bytes: u64,
    /// True if the next entry must begin a part.
    is_part_closed: bool,
    build_start: Option<SystemTime>,
    earlier: AddedBorders,
    /// The paths of the `earlier` borders that still exist.
    kept_borders: BTreeSet<PathBuf>,
    /// Whether the last installed file of the current part is new.
    is_last_file_new: Option<bool>,
    /// The paths where old and new files meet, each with the number of its part.
    new_borders: Vec<(usize, PathBuf)>,
}

impl Splitter {
    fn add_all(&mut self, directory: &Path, entries: &[Entry], part_bytes: u64) {
        let is_among_installed = part_bytes > self.part_bytes;
        for entry in entries {
            let path = directory.join(&entry.name);
            let bytes = own_bytes(entry);
            let is_installed = !is_among_installed && has_installed_packages(entry, part_bytes);
            // So a large file, such as the layer of an image, is a part of its own.
            let stands_alone = is_installed || bytes >= part_bytes;

            let is_chosen = hash(&path) % part_bytes < bytes;
            let is_full = self.filled_bytes >= part_bytes * LARGEST_FACTOR;
            let begins_part =
                stands_alone || self.is_part_closed || is_full || (is_chosen && self.filled_bytes >= part_bytes / 2);
            if begins_part && self.filled_bytes > 0 {
                self.starts.push(path.clone());
                self.filled_bytes = 0;
                self.is_last_file_new = None;
            }
            if is_among_installed {
                self.separate_new_files(&path, entry);
            }
            self.filled_bytes += bytes;
            self.is_part_closed = false;

            if let EntryKind::Directory { entries, .. } = &entry.kind {
                self.add_all(&path, entries, if is_installed { part_bytes * INSTALLED_FACTOR } else { part_bytes });
            }
            self.is_part_closed |= stands_alone;
        }
    }

    /// Notes a border before an installed file, if it is new and the previous file is old, or the reverse.
    fn separate_new_files(&mut self, path: &Path, entry: &Entry) {
        let (EntryKind::File { modified, .. }, Some(build_start)) = (&entry.kind, self.build_start) else {
            return;
        };
        if self.earlier.contains(&hash(path)) {
            self.kept_borders.insert(path.to_owned());
        }
        // Compiled Python is packed without its time, so it only changes with its source.
        if is_compiled_python(path) {
            return;
        }

        let is_new = *modified >= build_start;
        if self.is_last_file_new.is_some_and(|is_last_new| is_last_new != is_new) {
            self.new_borders.push((self.starts.len(), path.to_owned()));
        }
        self.is_last_file_new = Some(is_new);
    }

    /// As many added borders as fit next to the usual ones.
    fn added_borders(&self) -> Vec<PathBuf> {
        let mut added = self.kept_borders.clone();
        for borders in self.new_borders.chunk_by(|(left, _), (right, _)| left == right) {
            if borders.len() <= ADDED_BORDERS_MAX {
                added.extend(borders.iter().map(|(_, path)| path.clone()));
            }
        }

        let room = PARTS_MAX - 1 - self.starts.len();
        added.into_iter().take(room).collect()
    }
}

/// True for a directory of installed packages that would fill a part.
fn has_installed_packages(entry: &Entry, part_bytes: u64) -> bool {
    INSTALLED_DIRECTORIES.iter().any(|name| entry.name == *name) && total_bytes(entry) >= part_bytes
}

pub(super) fn is_compiled_python(path: &Path) -> bool {
    path.parent().is_some_and(|parent| parent.ends_with("__pycache__"))
}

fn own_bytes(entry: &Entry) -> u64 {
    match entry.kind {
        EntryKind::File { size, .. } => size.div_ceil(BLOCK_BYTES).max(1) * BLOCK_BYTES,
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
    use std::time::Duration;

    use super::*;
    use crate::stamp::Stamp;

    fn file(name: &str, size: u64) -> Entry {
        let modified = SystemTime::UNIX_EPOCH;
        let stamp = Stamp { hash: 0, reliable_from: modified };
        Entry { name: name.into(), kind: EntryKind::File { size, modified, stamp }, is_included: false }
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

    fn parts(entries: &[Entry]) -> Vec<PartRange> {
        split(entries, None, &AddedBorders::new()).0
    }

    fn starts(entries: &[Entry]) -> Vec<String> {
        parts(entries).iter().map(|part| part.start.display().to_string()).collect()
    }

    #[test]
    fn small_package_is_one_part() {
        assert_eq!(parts(&[directory("src", 100, 2000)]), [PartRange::default()]);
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

    /// Splits installed packages, of which a build has written the files with these numbers.
    fn split_build(written: impl Iterator<Item = usize>, earlier: &AddedBorders) -> (Vec<PathBuf>, AddedBorders) {
        let build_start = SystemTime::UNIX_EPOCH + Duration::from_secs(1);
        let mut installed = directory(".venv", 500, 1);
        let EntryKind::Directory { entries, .. } = &mut installed.kind else { unreachable!() };
        for number in written {
            let EntryKind::File { modified, .. } = &mut entries[number].kind else { unreachable!() };
            *modified = build_start;
        }

        let (parts, borders) = split(&[installed], Some(build_start), earlier);
        (parts.into_iter().map(|part| part.start).collect(), borders)
    }

    #[test]
    fn few_files_that_a_build_writes_among_installed_packages_get_a_part_of_their_own() {
        let none = AddedBorders::new();

        let (starts, borders) = split_build(200..210, &none);

        assert_eq!(starts, ["", ".venv/000200", ".venv/000210"].map(Path::new));
        assert_eq!(split_build(0..0, &borders), (starts, borders));
        assert_eq!(split_build(0..500, &none).0.len(), 1);
        assert_eq!(split_build((0..500).step_by(2), &none).0.len(), 1);
    }

    #[test]
    fn huge_package_gets_larger_parts_instead_of_too_many() {
        let parts = parts(&[directory("videos", 4000, 2 << 20)]);

        assert!((PARTS_MAX / 4..=PARTS_MAX).contains(&parts.len()), "{}", parts.len());
    }
}
