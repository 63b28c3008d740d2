//! Finds data that a process has written where it does not persist.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use common::application::keep::{KeptPath, UnkeptFiles};
use common::assignment::Subject;
use common::instance::{Failure, FailureCode};
use common::workspace::DEFAULT_WORKSPACE;
use rustix::fs::{Dir, OFlags};

use super::record::{KeepRecord, SIDECAR_SUFFIXES};
use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::sandbox::open_below;

/// Directories whose files programs can make again.
const DISPOSABLE: [&str; 18] = [
    "__pycache__",
    "node_modules",
    "cache",
    "caches",
    "log",
    "logs",
    "sessions",
    "temp",
    "tmp",
    "vendor",
    ".bundle",
    ".cache",
    ".composer",
    ".gunicorn",
    ".next",
    ".npm",
    ".pki",
    ".venv",
];

/// Extensions of such files.
const DISPOSABLE_FILES: [&str; 6] = ["pyc", "log", "pid", "lock", "tmp", "cache"];

/// Directories of a package that are meant for data. Keeping another one could freeze the code in it.
const DATA_DIRECTORIES: [&str; 7] = [
    "data", "files", "instance", "media", "storage", "upload", "uploads",
];

/// The most paths that are reported for an instance, which every report repeats.
const REPORTED_MAX: usize = 5;

/// The most entries that one search looks at, which takes about a second.
const ENTRIES_MAX: usize = 100_000;

/// The first bytes of an SQLite database.
const SQLITE: &[u8; 16] = b"SQLite format 3\0";

/// The paths to which a running instance has written, the largest first. Blocks.
pub(crate) fn unkept_files(directory: &WorkDirectory) -> Vec<UnkeptFiles> {
    // The files of startup commands are made again for each instance. A copy of the package is older than its size.
    let markers = [directory.startup(), directory.package_size()];
    let times = markers.iter().filter_map(|mark| modified(mark).ok());
    let since = times.max().unwrap_or(SystemTime::UNIX_EPOCH);
    let mut sizes: BTreeMap<PathBuf, u64> = BTreeMap::new();
    for (file, bytes) in written_since(directory, since) {
        *sizes.entry(path_to_keep(directory, &file)).or_default() += bytes;
    }
    let found = sizes.into_iter().map(|(path, bytes)| UnkeptFiles {
        path: path.to_string_lossy().into_owned(),
        bytes,
    });
    let mut found: Vec<UnkeptFiles> = found.collect();
    found.retain(|one| KeptPath::try_from(one.path.clone()).is_ok());
    found.sort_by_key(|one| std::cmp::Reverse(one.bytes));
    found.truncate(REPORTED_MAX);
    found
}

/// Fails if release commands have written to an SQLite database that is about to be deleted with their directory.
pub(crate) fn check_no_lost_database(
    directory: &WorkDirectory,
    since: SystemTime,
    subject: &Subject,
) -> Result<(), Failure> {
    let is_database = |path: &Path| {
        let mut header = [0; SQLITE.len()];
        let read = File::open(directory.written())
            .and_then(|root| open_below(&root, path, OFlags::NONBLOCK)?.read_exact(&mut header));
        read.is_ok() && header == *SQLITE
    };
    let mut files = written_since(directory, since).into_iter();
    let Some((path, _)) = files.find(|(path, _)| is_database(path)) else {
        return Ok(());
    };
    let path = path.to_string_lossy();
    let application = match subject.workspace_stub.as_str() {
        DEFAULT_WORKSPACE => subject.application.to_string(),
        workspace => format!("{} --workspace {workspace}", subject.application),
    };
    let text = format!(
        "they wrote to the SQLite database `{path}`, which no instance would see. Keep it with `pm keep {application} {}` or `keep` in the manifest, or use a database service, and deploy again. If it is not needed, let the last command delete it",
        common::launch::quoted(&path)
    );
    Err(failure(FailureCode::ReleaseFailed, text))
}

fn modified(path: &Path) -> io::Result<SystemTime> {
    fs::metadata(path)?.modified()
}

/// The files that were written after a time and may be data, with their sizes. Files that vanish are skipped.
fn written_since(directory: &WorkDirectory, since: SystemTime) -> Vec<(PathBuf, u64)> {
    let Ok(root) = File::open(directory.written()) else {
        return Vec::new();
    };
    let kept_paths = KeepRecord::read(directory).unwrap_or_default().paths;
    let (mut open, mut found, mut count) = (vec![PathBuf::new()], Vec::new(), 0);
    while let Some(parent) = open.pop() {
        let opened = open_below(&root, &Path::new(".").join(&parent), OFlags::DIRECTORY);
        let entries = opened.and_then(Dir::new).into_iter().flatten();
        for entry in entries.map_while(Result::ok) {
            count += 1;
            if count > ENTRIES_MAX {
                return found;
            }
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let path = parent.join(name);
            let owner = strip_sidecar_suffix(&path);
            if name == "." || name == ".." || kept_paths.iter().any(|one| one.path() == owner) {
                continue;
            }
            let opened = open_below(&root, &path, OFlags::PATH | OFlags::NOFOLLOW);
            let Some(metadata) = opened.ok().and_then(|file| file.metadata().ok()) else {
                continue;
            };
            let is_new = metadata.modified().is_ok_and(|time| time > since);
            if metadata.is_dir() && !is_one_of(Some(name), &DISPOSABLE) {
                open.push(path);
            } else if metadata.is_file()
                && metadata.len() > 0
                && is_new
                && !is_one_of(path.extension(), &DISPOSABLE_FILES)
            {
                found.push((owner, metadata.len()));
            }
        }
    }
    found
}

fn is_one_of(name: Option<&OsStr>, names: &[&str]) -> bool {
    name.is_some_and(|name| names.iter().any(|one| name.eq_ignore_ascii_case(one)))
}

/// The database that a journal belongs to; any other path is returned unchanged.
fn strip_sidecar_suffix(path: &Path) -> PathBuf {
    let text = path.to_str().unwrap_or_default();
    let database = SIDECAR_SUFFIXES
        .iter()
        .find_map(|one| text.strip_suffix(one));
    database.map_or_else(|| path.to_owned(), PathBuf::from)
}

/// The outermost directory of a file that has no code, or else the file itself.
fn path_to_keep(directory: &WorkDirectory, file: &Path) -> PathBuf {
    let is_new = |path: &Path| match modified(&directory.package_size()) {
        Ok(copied) if directory.code().is_dir() => {
            let found = directory.code().join(path).symlink_metadata();
            let created = found.and_then(|found| found.created());
            created.is_ok_and(|created| created > copied)
        }
        _ => directory.tree().join(path).symlink_metadata().is_err(),
    };
    let parents = file.ancestors().skip(1);
    let parents = parents.filter(|path| path.file_name().is_some());
    let suitable =
        parents.filter(|path| is_one_of(path.file_name(), &DATA_DIRECTORIES) || is_new(path));
    suitable.last().unwrap_or(file).to_owned()
}
