//! Finds the databases and keys that a process has written where they do not persist, and the kept paths that
//! it does not use.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::slice;
use std::time::SystemTime;

use common::application::keep::{KeptPath, PATHS_MAX, SQLITE_EXTENSIONS};
use common::assignment::{DISK_RESERVE_BYTES, Subject};
use common::instance::{Failure, FailureCode};
use common::workspace::DEFAULT_WORKSPACE;
use rustix::fs::OFlags;

use super::advice::{REPORTED_MAX, has_only_data, kept_path};
use super::generated::is_disposable;
use super::names::{is_database_marker, is_one_of, is_transient, strip_sidecar_suffix};
use super::record::KeepRecord;
use super::written::{ENTRIES_MAX, is_new, is_written, list_entries, start_of, written_since};
use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::sandbox::open_below;

/// The first bytes of an SQLite database.
const SQLITE_MAGIC: &[u8; 16] = b"SQLite format 3\0";

/// The most new databases that are reported: half of the paths that can be kept. Rails has four.
const DATABASES_MAX: usize = PATHS_MAX / 2;

/// The largest file that counts as a key. An RSA key with its certificates has half this size.
const KEY_MAX_BYTES: u64 = 16 << 10;
/// The words that mark the name of a key, also in the plural.
const KEY_WORDS: [&str; 7] = ["key", "secret", "privkey", "private", "salt", "jwt", "rsa"];
/// The extensions that a key may have, besides these words. Uploads such as `key.png` have others.
const KEY_FORMATS: [&str; 8] = ["txt", "pem", "pub", "json", "xml", "bin", "dat", "py"];

/// The kept paths that are still empty, each with a path of the same name that a running instance has created. Blocks.
pub(crate) fn misplaced_paths(directory: &WorkDirectory) -> BTreeMap<String, String> {
    let Ok(record) = KeepRecord::read(directory) else {
        // The damage is logged, and the result is only advice.
        return BTreeMap::new();
    };
    let empty_paths = record.empty_paths();
    if empty_paths.is_empty() {
        return BTreeMap::new();
    }

    let mut created = searched_entries(directory);
    // The directories above a kept path are created for its mount.
    created.retain(|(path, _)| record.paths.iter().all(|kept| !kept.relative().starts_with(path)));

    let pairs = empty_paths.into_iter().filter_map(|kept| {
        let (path, _) = created.iter().find(|(path, metadata)| {
            path.file_name() == kept.path().file_name()
                && metadata.is_dir() == kept.is_directory()
                && is_new(directory, path)
                && !(kept.is_directory() && is_temporary(path))
        })?;
        let actual = if kept.is_directory() {
            kept_path(directory, path)?.into()
        } else {
            paths_for(directory, slice::from_ref(path)).pop()?
        };
        Some((kept.to_string(), actual))
    });
    pairs.take(REPORTED_MAX).collect()
}

/// The paths that would keep the databases that a running instance has created. Blocks.
pub(crate) fn new_databases(directory: &WorkDirectory) -> Vec<String> {
    let mut files = database_directories(directory, &searched_entries(directory));
    files.retain(|path| is_new(directory, path));
    files.extend(created_since(directory, start_of(directory)));
    paths_for(directory, &files)
}

/// The paths that would keep the keys that an instance has created, and the databases that it has created or changed.
/// Blocks.
pub(crate) fn data_paths(directory: &WorkDirectory) -> Vec<KeptPath> {
    let entries = searched_entries(directory);
    if !knows_release(directory) || !has_room_for(directory, &entries) {
        return Vec::new();
    }
    data_paths_among(directory, &entries)
}

/// The paths that [`data_paths`] leaves out, because their copy does not fit on the disk. Blocks.
pub(super) fn too_large_paths(directory: &WorkDirectory) -> Vec<KeptPath> {
    let entries = searched_entries(directory);
    if has_room_for(directory, &entries) { Vec::new() } else { data_paths_among(directory, &entries) }
}

fn data_paths_among(directory: &WorkDirectory, entries: &[(PathBuf, Metadata)]) -> Vec<KeptPath> {
    let start = start_of(directory);
    let files = entries.iter().filter_map(|(path, metadata)| {
        // A reader also writes to the shared memory, and creates an empty log.
        let is_changed = is_written(directory, path, metadata, start)
            && metadata.len() > 0
            && !path.to_string_lossy().ends_with("-shm");
        let file = strip_sidecar_suffix(path);
        let is_new = is_new(directory, &file);
        let is_database = (is_new || is_changed) && is_database(directory, &file, metadata);
        let is_new_key = is_new && is_key(path, metadata);
        (is_database || is_new_key).then_some(file)
    });
    let mut found = database_directories(directory, entries);
    found.extend(files);
    covering_paths(directory, &found)
}

/// The directories of databases such as LevelDB that an instance has opened. Their records may be in files that look
/// like logs.
fn database_directories(directory: &WorkDirectory, entries: &[(PathBuf, Metadata)]) -> Vec<PathBuf> {
    let start = start_of(directory);
    let markers = entries.iter().filter(|(path, metadata)| metadata.is_file() && is_database_marker(path));

    markers
        .filter(|(path, metadata)| is_new(directory, path) || is_written(directory, path, metadata, start))
        .filter(|(path, _)| !is_transient(path))
        .filter_map(|(path, _)| path.parent())
        .filter(|parent| parent.file_name().is_some())
        .map(Path::to_owned)
        .collect()
}

/// False without the instance's tree or the size of its package. The files of the release would then look new.
pub(super) fn knows_release(directory: &WorkDirectory) -> bool {
    directory.tree().is_dir() || directory.package_size().exists()
}

/// True if a copy of these entries fits on the disk. No instance could start with a kept path whose copy does not.
pub(super) fn has_room_for(directory: &WorkDirectory, entries: &[(PathBuf, Metadata)]) -> bool {
    let needed = entries.iter().map(|(_, metadata)| metadata.len()).fold(DISK_RESERVE_BYTES, u64::saturating_add);
    host::free_bytes(directory.root()).is_none_or(|free| free >= needed)
}

/// Fails if release commands have created a database that would be deleted with their directory. Blocks.
pub(crate) fn check_no_new_database(
    directory: &WorkDirectory,
    since: SystemTime,
    subject: &Subject,
) -> Result<(), Failure> {
    let mut files = created_since(directory, since);
    files.retain(|file| has_header(directory, file));
    let Some(file) = files.first() else {
        return Ok(());
    };

    let mut failure = lost_database(directory, file, subject);
    failure.fields.new_databases = paths_for(directory, &files);
    Err(failure)
}

/// True if one of these paths is a file that would be taken for a directory once it is gone. Blocks.
pub(crate) fn has_file_without_extension(directory: &WorkDirectory, paths: &[String]) -> bool {
    paths
        .iter()
        .map(Path::new)
        .any(|path| path.is_relative() && path.extension().is_none() && has_header(directory, path))
}

/// Fails if release commands have written to a database that would be deleted with their directory. Blocks.
pub(crate) fn check_no_lost_database(
    directory: &WorkDirectory,
    since: SystemTime,
    subject: &Subject,
) -> Result<(), Failure> {
    let lost = written_since(directory, since)
        .into_iter()
        .find(|(path, _)| !is_temporary(path) && has_header(directory, path));
    match lost {
        Some((path, _)) => Err(lost_database(directory, &path, subject)),
        None => Ok(()),
    }
}

fn lost_database(directory: &WorkDirectory, path: &Path, subject: &Subject) -> Failure {
    let to_keep = covering_paths(directory, &[path.to_owned()]).pop();
    let path = path.to_string_lossy();
    let application = match subject.workspace_stub.as_str() {
        DEFAULT_WORKSPACE => subject.application.to_string(),
        workspace => format!("{} --workspace {workspace}", subject.application),
    };

    let text = format!(
        "they wrote to the SQLite database `{path}`, which no instance would see. Keep it with \
         `pm keep {application} {}` or `keep` in the manifest, or use a database service, and deploy again. \
         If it is not needed, let the last command delete it",
        common::launch::quoted(&to_keep.map_or_else(|| path.to_string(), |kept| kept.to_string()))
    );
    failure(FailureCode::ReleaseFailed, text)
}

/// The entries that may be databases or keys. Some images store these next to their configuration.
fn searched_entries(directory: &WorkDirectory) -> Vec<(PathBuf, Metadata)> {
    let enters = |path: &Path| path == "etc" || !is_disposable(directory, path);
    list_entries(directory, ENTRIES_MAX, enters)
}

fn is_temporary(path: &Path) -> bool {
    path.iter().any(|name| name == "tmp" || name == "temp")
}

pub(super) fn is_key(path: &Path, metadata: &Metadata) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_key_word = |word: &str| is_one_of(Some(word.trim_end_matches('s').as_ref()), &KEY_WORDS);
    let has_key_name = name.split(['.', '_', '-']).any(is_key_word) || name.to_ascii_lowercase().contains("secretkey");
    let extension = path.extension();
    let has_key_format = extension.is_none() || is_one_of(extension, &KEY_WORDS) || is_one_of(extension, &KEY_FORMATS);

    metadata.is_file() && (1..=KEY_MAX_BYTES).contains(&metadata.len()) && has_key_name && has_key_format
}

/// True for a database that is not a cache. SQLite leaves a file empty until its first table.
fn is_database(directory: &WorkDirectory, path: &Path, metadata: &Metadata) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    let has_extension = SQLITE_EXTENSIONS.iter().any(|extension| name.ends_with(extension));
    let is_empty_database = has_extension && metadata.len() == 0;
    metadata.is_file() && !name.contains("cache") && (is_empty_database || has_header(directory, path))
}

/// The databases that were created after a time.
fn created_since(directory: &WorkDirectory, since: SystemTime) -> Vec<PathBuf> {
    searched_entries(directory)
        .into_iter()
        .filter(|(path, metadata)| {
            // A build that only connects to the database leaves an empty file in the release.
            let was_shipped_empty = || directory.tree().join(path).symlink_metadata().is_ok_and(|file| file.len() == 0);
            metadata.modified().is_ok_and(|time| time > since)
                && (is_new(directory, path) || was_shipped_empty())
                && is_database(directory, path, metadata)
        })
        .map(|(path, _)| path)
        .collect()
}

fn has_header(directory: &WorkDirectory, path: &Path) -> bool {
    let mut header = [0; SQLITE_MAGIC.len()];
    let read = File::open(directory.written())
        .and_then(|root| open_below(&root, path, OFlags::NONBLOCK)?.read_exact(&mut header));
    read.is_ok() && header == *SQLITE_MAGIC
}

/// The [`covering_paths`] as plain text, without the files of an image that would be read as directories.
fn paths_for(directory: &WorkDirectory, files: &[PathBuf]) -> Vec<String> {
    let mut paths = covering_paths(directory, files);
    paths.retain(|path| !path.is_in_image() || !path.is_marked_as_file());
    paths.iter().map(KeptPath::to_string).collect()
}

/// The paths that keep these files. A directory is kept if it has only data, so that it covers later databases too.
fn covering_paths(directory: &WorkDirectory, files: &[PathBuf]) -> Vec<KeptPath> {
    let mut paths = BTreeSet::<&Path>::new();
    for file in files {
        if paths.len() < DATABASES_MAX && !file.ancestors().any(|path| paths.contains(path)) {
            // The neighbors of a database in a project's `tmp`, such as PID files, must not persist.
            let is_kept_alone = !directory.has_image() && is_temporary(file) && file.extension().is_some();
            let parents = file.ancestors().skip(1).take_while(|path| {
                let is_candidate = file.parent() == Some(path) || is_new(directory, path);
                is_candidate && !is_kept_alone && has_only_data(directory, path)
            });
            paths.insert(parents.last().unwrap_or(file));
        }
    }

    paths.iter().filter_map(|path| kept_path(directory, path)).collect()
}
