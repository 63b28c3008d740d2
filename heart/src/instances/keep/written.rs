//! Lists the files that a process has written where they do not persist.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use common::application::keep::KeptPath;
use rustix::fs::{Dir, OFlags};

use super::contents::is_placeholder_page;
use super::generated::{is_disposable, is_generated};
use super::names::strip_sidecar_suffix;
use super::record::KeepRecord;
use crate::machine::directories::WorkDirectory;
use crate::sandbox::{descriptor_path, open_below};

/// The most entries that one search looks at, which takes about a second.
pub(super) const ENTRIES_MAX: usize = 100_000;

/// The time from which an instance's files count. The files of startup commands are made again for each instance, and a
/// copy of the package is older than the file with its size.
pub(super) fn start_of(directory: &WorkDirectory) -> SystemTime {
    let markers = [directory.startup(), directory.package_size()];
    markers.iter().filter_map(|marker| modification_time(marker).ok()).max().unwrap_or(SystemTime::UNIX_EPOCH)
}

fn modification_time(path: &Path) -> io::Result<SystemTime> {
    fs::metadata(path)?.modified()
}

/// Lists up to `limit` entries of a process outside its kept paths, as [`walk`] does.
///
/// If the record of kept paths is damaged, this logs the damage and lists all entries, so that no search misses data.
/// A caller that copies or deletes entries must check the record.
pub(super) fn list_entries(
    directory: &WorkDirectory,
    limit: usize,
    enters: impl Fn(&Path) -> bool,
) -> Vec<(PathBuf, Metadata)> {
    let Ok(record) = KeepRecord::read(directory) else {
        return walk(&directory.written(), limit, |_| true, enters);
    };

    let kept = BTreeSet::from_iter(record.paths.iter().map(KeptPath::relative));
    let is_unkept = |path: &Path| !kept.contains(&*strip_sidecar_suffix(path));
    walk(&directory.written(), limit, is_unkept, enters)
}

/// Lists up to `limit` entries that `lists` accepts, each directory before its entries. It follows no link, enters only
/// the directories that `enters` accepts, and skips entries that vanish.
pub(super) fn walk(
    root: &Path,
    limit: usize,
    lists: impl Fn(&Path) -> bool,
    enters: impl Fn(&Path) -> bool,
) -> Vec<(PathBuf, Metadata)> {
    let Ok(root) = File::open(root) else {
        return Vec::new();
    };

    let mut pending = vec![PathBuf::new()];
    let mut entries = Vec::new();
    while let Some(parent) = pending.pop() {
        let opened = open_below(&root, &Path::new(".").join(&parent), OFlags::DIRECTORY);
        for entry in opened.and_then(Dir::new).into_iter().flatten().map_while(Result::ok) {
            if entries.len() >= limit {
                return entries;
            }
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let path = parent.join(name);
            if name == "." || name == ".." || !lists(&path) {
                continue;
            }

            let opened = open_below(&root, &path, OFlags::PATH | OFlags::NOFOLLOW);
            let Some(metadata) = opened.ok().and_then(|file| file.metadata().ok()) else {
                continue;
            };
            if metadata.is_dir() && enters(&path) {
                pending.push(path.clone());
            }
            entries.push((path, metadata));
        }
    }
    entries
}

/// The files that may be data, among up to `limit` entries.
fn data_files(directory: &WorkDirectory, limit: usize) -> Vec<(PathBuf, Metadata)> {
    let mut files = list_entries(directory, limit, |path| !is_disposable(directory, path));
    files.retain(|(path, metadata)| metadata.is_file() && metadata.len() > 0 && !is_generated(path));
    files.retain(|(path, _)| !is_placeholder_page(&directory.written(), path));
    files
}

/// The files that were written after a time and may be data, with their sizes.
pub(super) fn written_since(directory: &WorkDirectory, since: SystemTime) -> Vec<(PathBuf, u64)> {
    data_files(directory, ENTRIES_MAX)
        .into_iter()
        .filter(|(path, metadata)| is_written(directory, path, metadata, since))
        .map(|(path, metadata)| (strip_sidecar_suffix(&path), metadata.len()))
        .collect()
}

/// True if the content of a file has changed after a time. A `chown` also copies a file of the release to the layer.
pub(super) fn is_written(directory: &WorkDirectory, path: &Path, metadata: &Metadata, since: SystemTime) -> bool {
    let shipped =
        directory.tree().join(path).symlink_metadata().ok().and_then(|file| Some((file.modified().ok()?, file.len())));
    metadata.modified().is_ok_and(|time| time > since && shipped != Some((time, metadata.len())))
}

/// Removes the entries that are unchanged from the package from `entries`, and returns them. A layer has no such
/// entries. A database counts as changed if its journal has changed.
fn take_unchanged(directory: &WorkDirectory, entries: &mut Vec<(PathBuf, Metadata)>) -> Vec<(PathBuf, Metadata)> {
    if !directory.code().is_dir() {
        return Vec::new();
    }

    let copied_at = fs::metadata(directory.package_size()).ok().map(|marker| (marker.mtime(), marker.mtime_nsec()));
    let changed: BTreeSet<PathBuf> = entries
        .iter()
        .filter(|(_, metadata)| {
            copied_at.is_some_and(|copied_at| (metadata.ctime(), metadata.ctime_nsec()) > copied_at)
        })
        .map(|(path, _)| strip_sidecar_suffix(path))
        .collect();
    entries.extract_if(.., |(path, _)| !changed.contains(&strip_sidecar_suffix(path))).collect()
}

/// True if an instance has ever written data outside its kept paths. Blocks.
pub(super) fn has_data(directory: &WorkDirectory) -> bool {
    let mut files = data_files(directory, usize::MAX);
    take_unchanged(directory, &mut files);
    !files.is_empty()
}

/// Everything that an instance has changed at or below a path that it does not keep. Blocks.
pub(super) fn changes(directory: &WorkDirectory, path: &Path) -> Vec<(PathBuf, Metadata)> {
    let enters = |entry: &Path| entry.starts_with(path) || path.starts_with(entry);
    let mut entries = list_entries(directory, usize::MAX, enters);
    entries.retain(|(entry, _)| entry == path || strip_sidecar_suffix(entry).starts_with(path));
    take_unchanged(directory, &mut entries);
    entries
}

/// Deletes the files of an instance's own copy of the package that it has not changed. Blocks.
pub(super) fn remove_unchanged(directory: &WorkDirectory) -> io::Result<()> {
    if KeepRecord::is_damaged(directory) {
        return Ok(());
    }

    let root = File::open(directory.written())?;
    let mut entries = list_entries(directory, usize::MAX, |_| true);
    for (path, metadata) in take_unchanged(directory, &mut entries).iter().rev() {
        let parent = Path::new(".").join(path.with_file_name(""));
        let parent = open_below(&root, &parent, OFlags::PATH | OFlags::DIRECTORY)?;
        let entry = descriptor_path(&parent).join(path.file_name().unwrap_or_default());

        // Directories with changes stay, and so do the files of read-only ones.
        if metadata.is_dir() {
            fs::remove_dir(entry).ok();
        } else {
            fs::remove_file(entry).ok();
        }
    }
    Ok(())
}

/// True if neither the package nor the image has a path.
pub(super) fn is_new(directory: &WorkDirectory, path: &Path) -> bool {
    match modification_time(&directory.package_size()) {
        Ok(copied_at) if directory.code().is_dir() => directory
            .code()
            .join(path)
            .symlink_metadata()
            .and_then(|metadata| metadata.created())
            .is_ok_and(|created_at| created_at > copied_at),
        _ => directory.tree().join(path).symlink_metadata().is_err(),
    }
}
