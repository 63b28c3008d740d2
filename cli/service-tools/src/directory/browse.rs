//! Lists the folders of a directory, and reads its files, for the console.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use common::api::services::{FOLDER_ENTRIES_MAX, FolderEntry};
use common::time::Timestamp;

use crate::ClientTask;

pub(super) fn run(task: ClientTask, root: &Path) -> io::Result<()> {
    let path = resolve_inside_root(root, &io::read_to_string(io::stdin())?)?;
    if task == ClientTask::List {
        return Ok(serde_json::to_writer(io::stdout().lock(), &list(&path)?)?);
    }

    if !path.is_file() {
        return Err(io::Error::other("it is not a file"));
    }
    io::copy(&mut File::open(path)?, &mut io::stdout().lock()).map(drop)
}

/// The real path of a name below the root. Links may not lead out of it.
fn resolve_inside_root(root: &Path, name: &str) -> io::Result<PathBuf> {
    let root = root.canonicalize()?;
    let path = root.join(name).canonicalize()?;
    if !path.starts_with(&root) {
        return Err(io::Error::other("it is outside the directory"));
    }
    Ok(path)
}

/// The first entries: folders, and then files, each by name.
fn list(folder: &Path) -> io::Result<Vec<FolderEntry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        // The application may have deleted the entry meanwhile.
        let Ok(metadata) = entry.metadata() else { continue };
        entries.push(FolderEntry {
            is_file: !metadata.is_dir(),
            name: entry.file_name().to_string_lossy().into_owned(),
            size: metadata.len(),
            modified: Timestamp(u64::try_from(metadata.mtime()).unwrap_or(0).saturating_mul(1000)),
        });
    }

    entries.sort();
    entries.truncate(FOLDER_ENTRIES_MAX);
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_or_link_leads_out_of_the_directory() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("files");
        fs::create_dir_all(root.join("folder")).unwrap();
        fs::write(root.join("a file"), "text").unwrap();
        std::os::unix::fs::symlink(parent.path(), root.join("link")).unwrap();

        let names: Vec<String> =
            list(&resolve_inside_root(&root, "").unwrap()).unwrap().into_iter().map(|entry| entry.name).collect();

        assert_eq!(names, ["folder", "a file", "link"]);
        for name in ["..", "link", "folder/../..", &parent.path().to_string_lossy()] {
            assert!(resolve_inside_root(&root, name).is_err(), "{name}");
        }
    }
}
