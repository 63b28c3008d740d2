//! Finds the SQLite databases that a process has written where they do not persist, and the kept paths that it does
//! not use.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::slice;
use std::time::SystemTime;

use common::application::keep::{KeptPath, PATHS_MAX, SQLITE_EXTENSIONS};
use common::assignment::Subject;
use common::instance::{Failure, FailureCode};
use common::workspace::DEFAULT_WORKSPACE;
use rustix::fs::OFlags;

use super::record::KeepRecord;
use super::written::{
    ENTRIES_MAX, REPORTED_MAX, is_disposable, is_new, is_one_of, kept_path, list_entries,
    path_to_keep, start_of, written_since,
};
use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::sandbox::open_below;

/// The first bytes of an SQLite database.
const SQLITE: &[u8; 16] = b"SQLite format 3\0";

/// The most new databases that are reported: half of the paths that can be kept. Rails has four.
const DATABASES_MAX: usize = PATHS_MAX / 2;

/// The levels of empty directories that an image may have prepared next to its database.
const EMPTY_DEPTH_MAX: u32 = 3;

/// The kept paths that are still empty, each with a path of the same name that a running instance has created. Blocks.
pub(crate) fn misplaced_paths(directory: &WorkDirectory) -> BTreeMap<String, String> {
    let record = KeepRecord::read(directory).unwrap_or_default();
    let empty = record.empty_paths();
    if empty.is_empty() {
        return BTreeMap::new();
    }
    let mut created = list_entries(directory, ENTRIES_MAX, |path| is_searched(directory, path));
    // The directories above a kept path are created for its mount.
    created.retain(|(path, _)| {
        record
            .paths
            .iter()
            .all(|kept| !kept.relative().starts_with(path))
    });
    let pairs = empty.into_iter().filter_map(|kept| {
        let (path, _) = created.iter().find(|(path, metadata)| {
            path.file_name() == kept.path().file_name()
                && metadata.is_dir() == kept.is_directory()
                && is_new(directory, path)
                && !(kept.is_directory()
                    && path
                        .ancestors()
                        .any(|parent| is_disposable(directory, parent)))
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
    let files = created_since(directory, start_of(directory));
    paths_for(directory, &files)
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
    let mut paths = paths.iter().map(Path::new);
    paths
        .any(|path| path.is_relative() && path.extension().is_none() && has_header(directory, path))
}

/// Fails if release commands have written to a database that would be deleted with their directory. Blocks.
pub(crate) fn check_no_lost_database(
    directory: &WorkDirectory,
    since: SystemTime,
    subject: &Subject,
) -> Result<(), Failure> {
    let mut files = written_since(directory, since).into_iter();
    let lost = files.find(|(path, _)| has_header(directory, path));
    lost.map_or(Ok(()), |(path, _)| {
        Err(lost_database(directory, &path, subject))
    })
}

fn lost_database(directory: &WorkDirectory, path: &Path, subject: &Subject) -> Failure {
    let to_keep = if directory.has_image() {
        let own = paths_for(directory, &[path.to_owned()]).pop();
        own.map_or_else(
            || Path::new("/").join(path_to_keep(directory, path)),
            PathBuf::from,
        )
    } else {
        path.to_owned()
    };
    let path = path.to_string_lossy();
    let application = match subject.workspace_stub.as_str() {
        DEFAULT_WORKSPACE => subject.application.to_string(),
        workspace => format!("{} --workspace {workspace}", subject.application),
    };
    let text = format!(
        "they wrote to the SQLite database `{path}`, which no instance would see. Keep it with `pm keep {application} {}` or `keep` in the manifest, or use a database service, and deploy again. If it is not needed, let the last command delete it",
        common::launch::quoted(&to_keep.to_string_lossy())
    );
    failure(FailureCode::ReleaseFailed, text)
}

/// True for a directory that may have a new database. Some frameworks have theirs in the project's `tmp`.
fn is_searched(directory: &WorkDirectory, path: &Path) -> bool {
    let is_own_temporary = is_one_of(path.file_name(), &["tmp", "temp"])
        && !(directory.has_image() && is_one_of(Some(path.as_os_str()), &["tmp", "var/tmp"]));
    is_own_temporary || !is_disposable(directory, path)
}

/// The databases that were created after a time, except for caches. SQLite leaves a file empty until its first table.
fn created_since(directory: &WorkDirectory, since: SystemTime) -> Vec<PathBuf> {
    let entries = list_entries(directory, ENTRIES_MAX, |path| is_searched(directory, path));
    let databases = entries.into_iter().filter(|(path, metadata)| {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_ascii_lowercase();
        let is_named = SQLITE_EXTENSIONS
            .iter()
            .any(|ending| name.ends_with(ending));
        metadata.is_file()
            && metadata.modified().is_ok_and(|time| time > since)
            && !name.contains("cache")
            && is_new(directory, path)
            && (is_named && metadata.len() == 0 || has_header(directory, path))
    });
    databases
        .map(|(path, _)| path)
        .take(DATABASES_MAX)
        .collect()
}

fn has_header(directory: &WorkDirectory, path: &Path) -> bool {
    let mut header = [0; SQLITE.len()];
    let read = File::open(directory.written())
        .and_then(|root| open_below(&root, path, OFlags::NONBLOCK)?.read_exact(&mut header));
    read.is_ok() && header == *SQLITE
}

/// The paths that keep these files. In an image, that is their directory, unless it has files, which may be code.
fn paths_for(directory: &WorkDirectory, files: &[PathBuf]) -> Vec<String> {
    let paths = files.iter().filter_map(|file| {
        if !directory.has_image() {
            let path = if file.extension().is_some() {
                file.clone()
            } else {
                path_to_keep(directory, file)
            };
            return kept_path(directory, &path);
        }
        let parent = file.parent()?;
        if has_files(directory, parent, EMPTY_DEPTH_MAX) {
            let path = KeptPath::found_in_image(&format!("/{}", file.display()));
            path.ok().filter(|path| !path.is_directory())
        } else {
            let created = parent
                .ancestors()
                .take_while(|path| is_new(directory, path));
            kept_path(directory, created.last().unwrap_or(parent))
        }
    });
    let paths = paths.map(String::from);
    let mut paths: Vec<String> = paths.collect();
    paths.sort();
    paths.dedup();
    paths
}

/// True unless the image lacks a directory, or has only empty directories and placeholders in it.
fn has_files(directory: &WorkDirectory, path: &Path, depth: u32) -> bool {
    let entries = fs::read_dir(directory.tree_or_code().join(path));
    entries.into_iter().flatten().flatten().any(|entry| {
        let path = path.join(entry.file_name());
        match entry.file_type() {
            _ if is_new(directory, &path) => false,
            Ok(kind) if kind.is_dir() && depth > 0 => has_files(directory, &path, depth - 1),
            Ok(_) | Err(_) => !is_one_of(path.file_name(), &[".gitkeep", ".keep", ".gitignore"]),
        }
    })
}
