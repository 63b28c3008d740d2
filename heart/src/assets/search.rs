//! Lists the files of a release that have a hash in their path.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use common::assets::{AssetKind, FILE_MAX_BYTES, is_hashed};
use walkdir::{DirEntry, WalkDir};

use crate::machine::directories::WorkDirectory;

/// The most files of one release. Its instance gets a request for each.
const FILES_MAX: usize = 10_000;

/// The names of directories with packages or with the code of servers, which would only cost time and failing requests.
const SKIPPED_NAMES: [&str; 9] =
    ["node_modules", "site-packages", ".venv", ".git", ".cache", "__pycache__", "gems", "server", "ssr"];
/// The same for paths from the top of a release or an image.
const SKIPPED_PATHS: [&str; 12] = [
    "vendor",
    "tmp",
    ".next/cache",
    "proc",
    "sys",
    "lib",
    "usr/lib",
    "usr/include",
    "usr/local/go",
    "usr/local/include",
    "usr/share/doc",
    "usr/share/man",
];

/// The hashed files with the same extension in one directory. They get the same headers.
#[derive(Debug)]
pub(crate) struct FileGroup {
    /// The directory within the release, with a final slash unless it is the top.
    pub(crate) directory: String,
    pub(crate) kind: AssetKind,
    /// The smallest file comes first.
    pub(crate) files: Vec<FoundFile>,
}

#[derive(Debug)]
pub(crate) struct FoundFile {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    pub(crate) size: u64,
    /// The file's owner, if the instance could replace the file with a link to any other file.
    pub(crate) required_owner: Option<u32>,
}

/// The groups of a release, those with code first. Follows no links. Blocks.
pub(crate) fn groups(instance: &WorkDirectory, kept: &[PathBuf]) -> io::Result<Vec<FileGroup>> {
    let root = instance.tree_or_code();
    let required_owner = if root == instance.code() { Some(root.metadata()?.uid()) } else { None };
    let is_searched = |entry: &DirEntry| {
        let relative = entry.path().strip_prefix(&root).unwrap_or_else(|_| entry.path());
        let is_skipped = SKIPPED_NAMES.iter().any(|name| entry.file_name() == *name && !is_project(entry))
            || SKIPPED_PATHS.iter().any(|path| relative == Path::new(path));
        entry.depth() == 0 || !(is_skipped || kept.iter().any(|path| relative == path))
    };

    let mut groups: BTreeMap<(AssetKind, String, String), Vec<FoundFile>> = BTreeMap::new();
    let mut count = 0;
    // An unreadable directory, or one that the instance has just deleted, has nothing to serve.
    for entry in WalkDir::new(&root).same_file_system(true).into_iter().filter_entry(is_searched).flatten() {
        let Some(relative) = entry.path().strip_prefix(&root).ok().and_then(Path::to_str) else { continue };
        let Some(kind) = AssetKind::of(relative).filter(|_| entry.file_type().is_file() && is_hashed(relative)) else {
            continue;
        };
        let size = entry.metadata()?.len();
        if !(1..=FILE_MAX_BYTES).contains(&size) {
            continue;
        }

        let name = entry.file_name().to_string_lossy().into_owned();
        let directory = relative.strip_suffix(&name).unwrap_or_default().to_owned();
        let extension = entry.path().extension().and_then(OsStr::to_str).unwrap_or_default().to_owned();
        let file = FoundFile { name, path: entry.into_path(), size, required_owner };
        groups.entry((kind, directory, extension)).or_default().push(file);

        count += 1;
        if count == FILES_MAX {
            break;
        }
    }

    let sorted = groups.into_iter().map(|((kind, directory, _), mut files)| {
        files.sort_by_key(|file| file.size);
        FileGroup { directory, kind, files }
    });
    Ok(sorted.collect())
}

/// True for a directory `server` that is a member of a workspace, and not the output of a build.
fn is_project(entry: &DirEntry) -> bool {
    let has_public_files = ["public", "static", "staticfiles"].iter().any(|name| entry.path().join(name).is_dir());
    entry.file_name() == "server" && has_public_files
}
