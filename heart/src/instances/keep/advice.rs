//! Chooses the paths that would keep written files: whole directories where they have no code.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use common::application::keep::{KeptPath, UnkeptFiles};

use super::contents::is_guard;
use super::generated::is_build_output;
use super::names::{DATA_DIRECTORIES, is_code, is_database, is_one_of, is_transient, is_upload};
use super::written::{is_new, start_of, written_since};
use crate::machine::directories::WorkDirectory;

/// Files that a project has in a directory only to create it, or to guard it.
const PLACEHOLDERS: [&str; 5] = [".gitkeep", ".keep", ".gitignore", ".htaccess", "web.config"];

/// The levels of a directory that are searched for code. Even Java packages are rarely deeper.
const CODE_DEPTH_MAX: u32 = 8;

/// The most paths that are reported for an instance, which every report repeats.
pub(super) const REPORTED_MAX: usize = 5;

/// The paths to which a running instance has written, the largest first, without caches, logs and sessions. Its
/// `data_paths` are listed separately and before the others, because a job may keep only these. Blocks.
pub(crate) fn unkept_files(directory: &WorkDirectory, data_paths: &[KeptPath]) -> Vec<UnkeptFiles> {
    let mut sizes = BTreeMap::<PathBuf, u64>::new();
    let mut checked = BTreeMap::new();
    for (file, bytes) in written_since(directory, start_of(directory)) {
        let data_path = data_paths.iter().map(KeptPath::relative).find(|path| file.starts_with(path));
        // Users may store a document in a folder with any name.
        if data_path.is_none() && is_transient(&file) && !is_upload(&file) {
            continue;
        }

        let path = data_path.map_or_else(|| path_to_keep(directory, &file, &mut checked), PathBuf::from);
        *sizes.entry(path).or_default() += bytes;
    }

    let mut unkept: Vec<UnkeptFiles> = sizes
        .into_iter()
        .filter_map(|(path, bytes)| {
            let path = kept_path(directory, &path)?.to_string();
            Some(UnkeptFiles { path, bytes })
        })
        .collect();
    let is_data = |files: &UnkeptFiles| data_paths.iter().any(|path| path.to_string() == files.path);
    unkept.sort_by_cached_key(|files| std::cmp::Reverse((is_data(files), files.bytes)));
    unkept.truncate(REPORTED_MAX);
    unkept
}

/// A path as `pm keep` takes it; none if it cannot be kept.
pub(super) fn kept_path(directory: &WorkDirectory, path: &Path) -> Option<KeptPath> {
    let kept = if directory.has_image() {
        KeptPath::in_image(&format!("/{}/", path.display())).ok()?
    } else {
        KeptPath::try_from(format!("{}/", path.display())).ok()?
    };
    let metadata = directory.written().join(path).symlink_metadata().ok()?;
    Some(if metadata.is_dir() { kept } else { kept.to_file() })
}

/// A directory above a written file.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ancestor {
    pub(super) path: PathBuf,
    /// True if the file is directly in this directory.
    pub(super) is_parent: bool,
}

impl Ancestor {
    /// True if the whole directory can be kept, because it has no code.
    fn can_be_kept(&self, directory: &WorkDirectory) -> bool {
        if is_meant_for_data(directory, &self.path) {
            return true;
        }

        let is_candidate = self.is_parent || is_new(directory, &self.path);
        is_candidate && has_only_data(directory, &self.path)
    }
}

/// The outermost directory of a file that has no code, or else the file itself. `checked` remembers the result for
/// each directory, separately for its own files and for those further down.
fn path_to_keep(directory: &WorkDirectory, file: &Path, checked: &mut BTreeMap<Ancestor, bool>) -> PathBuf {
    let mut outermost = file;
    for path in file.ancestors().skip(1) {
        let ancestor = Ancestor { path: path.to_owned(), is_parent: file.parent() == Some(path) };
        let can_be_kept = *checked.entry(ancestor).or_insert_with_key(|ancestor| ancestor.can_be_kept(directory));
        if can_be_kept {
            outermost = path;
        }
    }
    outermost.to_owned()
}

/// True for a directory that has a name such as `uploads` and ships without code, or that ships with only a database.
pub(super) fn is_meant_for_data(directory: &WorkDirectory, path: &Path) -> bool {
    if is_one_of(path.file_name(), &DATA_DIRECTORIES) {
        return !ships_code(directory, path);
    }

    path.file_name().is_some()
        && has_file(&directory.tree_or_code(), path, 0, &is_database)
        && !ships(directory, path, &|file| !is_database(file))
        && !has_written_code(directory, path)
}

/// True for a directory in which the release has at most placeholders, and to which no code was written.
pub(super) fn has_only_data(directory: &WorkDirectory, path: &Path) -> bool {
    let tree = directory.tree_or_code();
    let is_content = |file: &Path| !is_one_of(file.file_name(), &PLACEHOLDERS) && !is_guard(&tree, file);
    path.file_name().is_some()
        && !is_build_output(path)
        && !ships(directory, path, &is_content)
        && !has_written_code(directory, path)
}

/// True if the release has a file in a directory that `matches`.
fn ships(directory: &WorkDirectory, path: &Path, matches: &dyn Fn(&Path) -> bool) -> bool {
    has_file(&directory.tree_or_code(), path, CODE_DEPTH_MAX, &|file| matches(file) && !is_new(directory, file))
}

/// True if the release has code in a directory. An `index.php` that only guards a directory does not count.
pub(super) fn ships_code(directory: &WorkDirectory, path: &Path) -> bool {
    let tree = directory.tree_or_code();
    ships(directory, path, &|file| is_code(file) && !is_guard(&tree, file))
}

fn has_written_code(directory: &WorkDirectory, path: &Path) -> bool {
    let written = directory.written();
    has_file(&written, path, CODE_DEPTH_MAX, &|file| is_code(file) && !is_guard(&written, file))
}

/// True if a directory below `root` has a file that `matches`.
fn has_file(root: &Path, path: &Path, depth: u32, matches: &dyn Fn(&Path) -> bool) -> bool {
    fs::read_dir(root.join(path)).into_iter().flatten().flatten().any(|entry| {
        let path = path.join(entry.file_name());
        match entry.file_type() {
            Ok(kind) if kind.is_dir() && depth > 0 => has_file(root, &path, depth - 1, matches),
            Ok(_) | Err(_) => matches(&path),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_below_a_shipped_database_are_kept_with_its_whole_directory() {
        let root = tempfile::tempdir().unwrap();
        let directory = WorkDirectory::at(root.path().to_owned());
        for file in ["library/books.db", "app/books.db", "app/index.html"] {
            let path = directory.tree().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
        }

        let advice = |file| path_to_keep(&directory, Path::new(file), &mut BTreeMap::new());

        assert_eq!(advice("library/author/a.epub"), Path::new("library"));
        assert_eq!(advice("app/author/a.epub"), Path::new("app/author"));
    }
}
