//! Hands the keys that a build has created to the application's next build on this node.
//!
//! Many applications create their signing key when they first load their settings, which happens in the build. So the
//! next build starts with that file, unless its source has the path. Its commands can still replace or delete the file.
//!
//! The application controls the files of a build, so the heart follows no link in them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, mkdirat, openat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::contents::read_start;
use super::databases::is_key;
use super::generated::{is_build_output, is_disposable};
use super::names::is_one_of;
use super::written::{ENTRIES_MAX, walk};
use crate::machine::directories::WorkDirectory;
use crate::records;
use crate::sandbox::open_below;

/// The most keys that are handed on. An application has one or two.
const KEYS_MAX: usize = 16;
/// The most directories above a key, as in `src/shop/var/keys`. Deeper files belong to libraries.
const DEPTH_MAX: usize = 4;
/// Directories with libraries, compiled code or public files. Nothing in them counts as a key.
const FILLED_DIRECTORIES: [&str; 9] =
    ["assets", "deps", "public", "site-packages", "static", "target", "vendor", "venv", ".git"];

/// A key file. It has no `Debug`, so that no log can show its content.
#[derive(Serialize, Deserialize)]
struct BuiltKey {
    path: PathBuf,
    mode: u32,
    content: Vec<u8>,
}

/// The keys of a build that is in progress.
#[derive(Debug)]
pub(crate) struct BuiltKeys {
    /// The file with the keys of the application's last successful build.
    record: PathBuf,
    directory: WorkDirectory,
    /// The keys that the source has.
    shipped: BTreeSet<PathBuf>,
    /// The keys that were taken from the last build.
    pub(crate) restored: BTreeSet<PathBuf>,
}

impl BuiltKeys {
    /// Adds the keys of the last build to the source, before any command runs. Blocks.
    pub(crate) fn restore(record: PathBuf, directory: WorkDirectory) -> io::Result<Self> {
        let shipped = find_keys(&directory).into_keys().collect();
        let earlier: Vec<BuiltKey> = match records::read(&record) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            result => result?,
        };

        let code = File::open(directory.code())?;
        let mut restored = BTreeSet::new();
        for key in earlier {
            if key.create_below(&code)? {
                restored.insert(key.path);
            }
        }
        Ok(Self { record, directory, shipped, restored })
    }

    /// Records the keys that the commands have left, and returns the paths of the new ones. Blocks.
    pub(crate) fn save(&self, variables: &BTreeMap<String, String>) -> io::Result<Vec<PathBuf>> {
        let mut keys = Vec::new();
        for (path, mode) in find_keys(&self.directory) {
            if self.shipped.contains(&path) || keys.len() >= KEYS_MAX {
                continue;
            }
            let Some(content) = read_start(&self.directory.code(), &path) else {
                return Err(io::Error::other(format!("could not read `{}`", path.display())));
            };

            // A copy of a variable must follow that variable.
            let is_variable = variables.values().any(|value| value.as_bytes().trim_ascii() == content.trim_ascii());
            if !is_variable {
                keys.push(BuiltKey { path, mode, content });
            }
        }

        if keys.is_empty() {
            host::remove_if_present(&self.record)?;
        } else {
            host::write_private(&self.record, &serde_json::to_vec(&keys)?)?;
        }
        Ok(keys.into_iter().map(|key| key.path).filter(|path| !self.restored.contains(path)).collect())
    }
}

impl BuiltKey {
    /// Creates the file and its directories, with the owner of `code`. Returns false if the source is in the way.
    fn create_below(&self, code: &File) -> io::Result<bool> {
        let owner = code.metadata()?;
        let give_to_owner = |file: &File| fchown(file, Some(owner.uid()), Some(owner.gid()));

        let mut parent = code.try_clone()?;
        for name in &self.path.with_file_name("") {
            let is_new = match mkdirat(&parent, name, Mode::from_raw_mode(0o755)) {
                Ok(()) => true,
                Err(Errno::EXIST) => false,
                Err(error) => return Err(error.into()),
            };
            parent = match open_below(&parent, Path::new(name), OFlags::DIRECTORY) {
                Err(Errno::NOTDIR | Errno::LOOP) => return Ok(false),
                opened => opened?,
            };
            if is_new {
                give_to_owner(&parent)?;
                parent.set_permissions(Permissions::from_mode(0o755))?;
            }
        }

        let name = self.path.file_name().unwrap_or_default();
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = match openat(&parent, name, flags, Mode::from_raw_mode(0o600)) {
            Err(Errno::EXIST) => return Ok(false),
            opened => File::from(opened?),
        };
        file.write_all(&self.content)?;
        give_to_owner(&file)?;
        file.set_permissions(Permissions::from_mode(self.mode))?;
        Ok(true)
    }
}

/// The files of a build that are named like keys, with their modes.
fn find_keys(directory: &WorkDirectory) -> BTreeMap<PathBuf, u32> {
    let enters = |path: &Path| {
        let is_filled = is_build_output(path) || is_one_of(path.file_name(), &FILLED_DIRECTORIES);
        path.iter().count() <= DEPTH_MAX && !is_filled && !is_disposable(directory, path)
    };

    let mut keys = BTreeMap::new();
    for (path, metadata) in walk(&directory.code(), ENTRIES_MAX, |_| true, enters) {
        let is_program = metadata.mode() & 0o111 != 0;
        // The record is JSON, which can only have paths in UTF-8.
        if is_key(&path, &metadata) && !is_program && path.to_str().is_some() {
            keys.insert(path, metadata.mode() & 0o777);
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    /// Lays out a source in place of the last build.
    fn lay_out(heart: &Path, source: &[(&str, &str)]) -> WorkDirectory {
        let directory = WorkDirectory::at(heart.join("build"));
        host::remove_if_present(directory.root()).unwrap();
        fs::create_dir_all(directory.code()).unwrap();
        for (path, text) in source {
            host::write_private(&directory.code().join(path), text.as_bytes()).unwrap();
        }
        directory
    }

    /// Runs a build that writes `text` to `path` unless that exists. Returns the file's content afterwards.
    fn build(heart: &Path, source: &[(&str, &str)], path: &str, text: &str) -> String {
        let directory = lay_out(heart, source);
        let file = directory.code().join(path);

        let keys = BuiltKeys::restore(heart.join("keys"), directory).unwrap();
        if !file.exists() {
            host::write_private(&file, text.as_bytes()).unwrap();
        }
        keys.save(&BTreeMap::from([("KEY".to_owned(), "variable".to_owned())])).unwrap();
        fs::read_to_string(file).unwrap()
    }

    #[test]
    fn key_of_the_first_build_stays_the_same() {
        for path in [".secret_key", "src/data/.secret"] {
            let heart = tempfile::tempdir().unwrap();

            let keys = ["first", "second", "third"].map(|text| build(heart.path(), &[], path, text));

            assert_eq!(keys, ["first"; 3], "{path}");
        }
    }

    #[test]
    fn key_of_the_source_follows_the_source() {
        let heart = tempfile::tempdir().unwrap();
        build(heart.path(), &[], "jwt.pem", "created");

        assert_eq!(build(heart.path(), &[("jwt.pem", "old")], "jwt.pem", "unused"), "old");
        assert_eq!(build(heart.path(), &[("jwt.pem", "new")], "jwt.pem", "unused"), "new");
        assert_eq!(build(heart.path(), &[], "jwt.pem", "created again"), "created again");
    }

    #[test]
    fn libraries_and_copies_of_variables_are_not_handed_on() {
        for (path, text) in [("vendor/a/key.pem", "first"), ("dist/keys.json", "first"), ("jwt.pem", "variable\n")] {
            let heart = tempfile::tempdir().unwrap();
            build(heart.path(), &[], path, text);

            assert_eq!(build(heart.path(), &[], path, "second"), "second", "{path}");
        }
    }

    #[test]
    fn key_is_not_written_through_a_link_of_the_source() {
        let heart = tempfile::tempdir().unwrap();
        build(heart.path(), &[], "data/.secret", "first");
        let directory = lay_out(heart.path(), &[]);
        symlink(heart.path(), directory.code().join("data")).unwrap();

        let keys = BuiltKeys::restore(heart.path().join("keys"), directory).unwrap();

        assert!(keys.restored.is_empty());
        assert!(!heart.path().join(".secret").exists());
    }
}
