//! Finds the entries of a catalog that a user's paths name.

use std::collections::{BTreeSet, BinaryHeap, HashSet};

use common::api::backup_files::{BackupEntry, BackupEntryKind, BackupListing, LISTED_ENTRIES_MAX};
use common::file_backups::{CatalogEntry, CatalogEntryType};
use common::time::Timestamp;

/// The endings of the files that hold transactions of an SQLite database.
const LOG_SUFFIXES: [&[u8]; 2] = [b"-wal", b"-journal"];
/// The ending of the index of such a file.
const LOG_INDEX_SUFFIX: &[u8] = b"-shm";

/// A path as catalogs have it. It is empty for the directory itself.
fn normalize(path: &str) -> String {
    let names: Vec<&str> = path.split('/').filter(|name| !["", "."].contains(name)).collect();
    names.join("/")
}

/// The directory itself, the folders that lead to a path, and the path.
fn with_parents(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    let slashes = path.iter().enumerate().filter(|(_, byte)| **byte == b'/').map(|(position, _)| position);
    [0].into_iter().chain(slashes).chain([path.len()]).map(move |end| &path[..end])
}

/// The path of the database that a file belongs to, if it is an SQLite database or one of its files.
fn database_of(path: &[u8]) -> &[u8] {
    let mut suffixes = LOG_SUFFIXES.into_iter().chain([LOG_INDEX_SUFFIX]);
    suffixes.find_map(|suffix| path.strip_suffix(suffix)).unwrap_or(path)
}

/// Files and folders that a user has named.
#[derive(Clone, Debug)]
pub(crate) struct FileSelection {
    paths: HashSet<Vec<u8>>,
    /// The folders that lead to the paths, without the directory itself.
    parents: HashSet<Vec<u8>>,
    /// A database and its logs are only correct together, so each of their names selects all of them.
    databases: HashSet<Vec<u8>>,
}

impl FileSelection {
    pub(crate) fn new(paths: &[String]) -> Self {
        let paths: HashSet<Vec<u8>> = paths.iter().map(|path| normalize(path).into_bytes()).collect();
        let parents = paths.iter().flat_map(|path| with_parents(path)).filter(|parent| !parent.is_empty());
        let parents = parents.map(<[u8]>::to_vec).collect();
        let databases = paths.iter().map(|path| database_of(path).to_vec()).collect();
        Self { paths, parents, databases }
    }

    /// True if an archive of the selection has the entry.
    pub(crate) fn includes(&self, entry: &CatalogEntry) -> bool {
        let path = entry.path.bytes();
        let is_named = with_parents(&path).any(|parent| self.paths.contains(parent));
        let is_parent = entry.file_type() == CatalogEntryType::Folder && self.parents.contains(&*path);
        let belongs_to_database = entry.is_database && self.databases.contains(database_of(&path));
        is_named || is_parent || belongs_to_database
    }
}

/// The part of a selection that a backup has.
#[derive(Debug)]
pub(crate) struct SelectionSummary {
    selection: FileSelection,
    found: BTreeSet<Vec<u8>>,
    /// The number of entries that are not folders.
    pub(crate) files: u64,
    /// One of the selected SQLite databases.
    pub(crate) database: Option<String>,
}

impl SelectionSummary {
    pub(crate) fn new(selection: FileSelection) -> Self {
        Self { selection, found: BTreeSet::from([Vec::new()]), files: 0, database: None }
    }

    pub(crate) fn add(&mut self, entry: &CatalogEntry) {
        if !self.selection.includes(entry) {
            return;
        }

        let path = entry.path.bytes();
        if self.selection.paths.contains(&*path) {
            self.found.insert(path.to_vec());
        }
        if entry.file_type() != CatalogEntryType::Folder {
            self.files += 1;
        }
        if entry.is_database && self.database.is_none() {
            self.database = Some(String::from_utf8_lossy(database_of(&path)).into_owned());
        }
    }

    /// True if the backup has one of the selection's paths.
    pub(crate) fn has(&self, path: &str) -> bool {
        self.found.contains(normalize(path).as_bytes())
    }
}

/// The search for one file.
#[derive(Debug)]
pub(crate) struct FileSearch {
    path: Vec<u8>,
    pub(crate) entry: Option<CatalogEntry>,
    /// True if it is an SQLite database that lacks the transactions in its log.
    pub(crate) has_log: bool,
}

impl FileSearch {
    pub(crate) fn new(path: &str) -> Self {
        Self { path: normalize(path).into_bytes(), entry: None, has_log: false }
    }

    pub(crate) fn add(&mut self, entry: &CatalogEntry) {
        let path = entry.path.bytes();
        let Some(suffix) = path.strip_prefix(self.path.as_slice()) else { return };

        if suffix.is_empty() {
            self.entry = Some(entry.clone());
        } else if entry.is_database && entry.size > 0 && LOG_SUFFIXES.contains(&suffix) {
            self.has_log = true;
        }
    }
}

/// The entries of a folder that a listing has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListingDepth {
    /// Its own files and folders.
    Shallow,
    /// All files below it.
    Recursive,
}

/// A listing that is being collected. It only keeps the entries that will be listed.
#[derive(Debug)]
pub(crate) struct FolderListing {
    folder: Vec<u8>,
    depth: ListingDepth,
    exists: bool,
    first: BinaryHeap<BackupEntry>,
    total: usize,
}

impl FolderListing {
    pub(crate) fn new(folder: &str, depth: ListingDepth) -> Self {
        let folder = normalize(folder).into_bytes();
        Self { exists: folder.is_empty(), folder, depth, first: BinaryHeap::new(), total: 0 }
    }

    pub(crate) fn add(&mut self, entry: &CatalogEntry) {
        let path = entry.path.bytes();
        if !with_parents(&path).any(|parent| parent == self.folder.as_slice()) {
            return;
        }
        self.exists = true;

        let is_folder = entry.file_type() == CatalogEntryType::Folder;
        // This is None for the listed path itself.
        let below = path.get(self.folder.len() + 1..);
        let is_listed = match (self.depth, below) {
            (ListingDepth::Shallow, Some(below)) => !below.contains(&b'/'),
            (ListingDepth::Shallow, None) | (ListingDepth::Recursive, _) => !is_folder,
        };
        if !is_listed {
            return;
        }

        self.total += 1;
        self.first.push(listed_entry(entry));
        if self.first.len() > LISTED_ENTRIES_MAX {
            self.first.pop();
        }
    }

    /// None if the backup does not have the folder.
    pub(crate) fn finish(self) -> Option<BackupListing> {
        let listing = BackupListing { entries: self.first.into_sorted_vec(), total: self.total };
        self.exists.then_some(listing)
    }
}

fn listed_entry(entry: &CatalogEntry) -> BackupEntry {
    let seconds = u64::try_from(entry.modified.0).unwrap_or_default();
    BackupEntry {
        path: String::from_utf8_lossy(&entry.path.bytes()).into_owned(),
        kind: match entry.file_type() {
            CatalogEntryType::File => BackupEntryKind::File,
            CatalogEntryType::Folder => BackupEntryKind::Folder,
            CatalogEntryType::Link => BackupEntryKind::Link,
            CatalogEntryType::Pipe | CatalogEntryType::Device => BackupEntryKind::Special,
        },
        size: entry.size,
        modified: Timestamp(seconds.saturating_mul(1_000)),
    }
}

#[cfg(test)]
mod tests {
    use common::file_backups::EscapedBytes;

    use super::*;

    fn catalog() -> Vec<CatalogEntry> {
        let entry = |path: &str, mode: u32| CatalogEntry {
            path: EscapedBytes::new(path.as_bytes()),
            mode,
            size: 1,
            is_database: path.starts_with("app.db"),
            ..CatalogEntry::default()
        };
        let files = ["ab", "a/z", "a/b/100%", "a/b/c", "app.db", "app.db-wal"].map(|path| entry(path, 0o100_644));
        let folders = ["", "a", "a/b", "e"].map(|path| entry(path, 0o040_755));
        files.into_iter().chain(folders).collect()
    }

    fn selected(path: &str) -> Vec<String> {
        let selection = FileSelection::new(&[path.to_owned()]);
        catalog().iter().filter(|entry| selection.includes(entry)).map(|entry| listed_entry(entry).path).collect()
    }

    fn listed(folder: &str, depth: ListingDepth) -> Option<Vec<String>> {
        let mut listing = FolderListing::new(folder, depth);
        for entry in catalog() {
            listing.add(&entry);
        }
        Some(listing.finish()?.entries.into_iter().map(|entry| entry.path).collect())
    }

    #[test]
    fn selection_has_its_content_and_its_parents_however_it_is_spelled() {
        for path in ["a/b", "./a/b", "/a//b/"] {
            assert_eq!(selected(path), ["a/b/100%", "a/b/c", "a", "a/b"]);
        }
        assert_eq!(selected("a"), ["a/z", "a/b/100%", "a/b/c", "a", "a/b"]);
        assert_eq!(selected("/").len(), catalog().len());
    }

    #[test]
    fn database_and_its_log_are_only_selected_together() {
        let mut search = FileSearch::new("./app.db");
        for entry in catalog() {
            search.add(&entry);
        }

        assert!(search.entry.is_some() && search.has_log);
        assert_eq!(selected("app.db"), ["app.db", "app.db-wal"]);
        assert_eq!(selected("app.db-wal"), ["app.db", "app.db-wal"]);
    }

    #[test]
    fn summary_tells_which_paths_are_missing() {
        let paths = ["a/b/", "e", "a/gone", "a/../ab"].map(str::to_owned);
        let mut summary = SelectionSummary::new(FileSelection::new(&paths));

        for entry in catalog() {
            summary.add(&entry);
        }

        assert_eq!(paths.map(|path| summary.has(&path)), [true, true, false, false]);
        assert_eq!((summary.files, summary.database), (2, None));
    }

    #[test]
    fn listing_is_sorted_and_stays_within_its_folder() {
        assert_eq!(listed("a/", ListingDepth::Recursive).unwrap(), ["a/b/100%", "a/b/c", "a/z"]);
        assert_eq!(listed("a", ListingDepth::Shallow).unwrap(), ["a/b", "a/z"]);
        assert_eq!(listed("", ListingDepth::Shallow).unwrap(), ["a", "ab", "app.db", "app.db-wal", "e"]);
        assert_eq!(listed("ab", ListingDepth::Recursive).unwrap(), ["ab"]);
        assert_eq!(listed("e", ListingDepth::Recursive), Some(Vec::new()));
        assert_eq!(listed("gone", ListingDepth::Recursive), None);
    }
}
