//! A locked directory that belongs to one process, and the small JSON files in it.

use std::fs::{self, DirBuilder, File};
use std::io::{Read as _, Seek as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Error, Reason};

/// The most that is read of a file; these files have a few kilobytes.
const FILE_MAX_BYTES: u64 = 1024 * 1024;

/// A directory, locked until this value is dropped.
#[derive(Debug)]
pub struct LockedDirectory {
    path: PathBuf,
    /// Closing the file releases the lock, even if the process is killed.
    _lock: File,
}

impl LockedDirectory {
    /// Creates the directory if needed, and locks it; refuses a directory that contains something else.
    pub(crate) fn lock(path: &Path) -> Result<Self, Error> {
        let wrap = |error: std::io::Error| Error::new(action(path), error);
        if !path.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(wrap)?;
        }
        Self::lock_existing(path)
    }

    /// Locks an existing directory; never creates it.
    pub(crate) fn lock_existing(path: &Path) -> Result<Self, Error> {
        let operation = action(path);
        let wrap = |error: std::io::Error| Error::new(operation.clone(), error);
        let path = fs::canonicalize(path).map_err(wrap)?;
        if !is_ours(&path) && !is_empty(&path) {
            return Err(Error::new(operation, Reason::ForeignDirectory));
        }

        let mut lock = host::write_in_place().read(true).mode(0o600).open(path.join("lock")).map_err(wrap)?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err() {
            let mut holder = String::new();
            lock.read_to_string(&mut holder).map_err(wrap)?;
            let holder = match holder.trim() {
                "" => "another process".to_owned(),
                holder => format!("process {holder}"),
            };
            return Err(Error::new(operation, Reason::DirectoryInUse { holder, path }));
        }

        lock.set_len(0)
            .and_then(|()| lock.rewind())
            .and_then(|()| writeln!(lock, "{}", std::process::id()))
            .map_err(wrap)?;
        Ok(Self { path, _lock: lock })
    }

    /// The absolute path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The log file of the roles.
    pub fn log(&self) -> PathBuf {
        self.path.join("pm.log")
    }

    /// The directory of one role.
    pub fn role(&self, role: &str) -> PathBuf {
        self.path.join(role)
    }

    /// Reads a file in the directory; `None` if it does not exist.
    pub(crate) fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Error> {
        let path = self.path.join(name);
        let action = || format!("read {}", path.display());

        let mut bytes = Vec::new();
        match File::open(&path).and_then(|file| file.take(FILE_MAX_BYTES).read_to_end(&mut bytes)) {
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(Error::new(action(), error)),
        }

        serde_json::from_slice(&bytes).map(Some).map_err(|error| Error::new(action(), Reason::Damaged(error)))
    }

    /// Replaces a file in the directory; only the owner can read it.
    pub(crate) fn write<T: Serialize>(&self, name: &str, value: &T) -> Result<(), Error> {
        let path = self.path.join(name);
        let bytes = serde_json::to_vec_pretty(value).map_err(|error| {
            let action = format!("write {}", path.display());
            Error::new(action, std::io::Error::from(error))
        })?;
        host::write_private(&path, &bytes).map_err(|error| Error::new(format!("write {}", path.display()), error))
    }

    /// Removes a file from the directory, if it exists.
    pub(crate) fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.path.join(name);
        host::remove_file_if_present(&path).map_err(|error| Error::new(format!("remove {}", path.display()), error))
    }
}

fn action(path: &Path) -> String {
    format!("use the data directory {}", path.display())
}

/// True if a `pm dev`, a `pm agent` or a standalone heart has used the directory before.
fn is_ours(path: &Path) -> bool {
    ["secrets.json", "node.json", "lock", "heart/lock", "heart/instances"].iter().any(|name| path.join(name).exists())
}

/// True if the directory contains nothing, or only what `mkfs` creates on a new disk.
fn is_empty(path: &Path) -> bool {
    let is_made_by_mkfs =
        |entry: std::io::Result<fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == "lost+found");
    fs::read_dir(path).is_ok_and(|mut entries| entries.all(is_made_by_mkfs))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn lock_error_names_the_process_that_holds_the_directory() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        let lock = LockedDirectory::lock(&path).unwrap();

        let refused = LockedDirectory::lock(&path).unwrap_err();

        let holder = format!("process {}", std::process::id());
        assert!(matches!(&refused.reason, Reason::DirectoryInUse { holder: by, .. } if *by == holder), "{refused:?}");
        drop(lock);
        assert!(LockedDirectory::lock(&path).is_ok());
    }

    #[test]
    fn unrelated_directory_is_refused_and_left_untouched() {
        let parent = tempfile::tempdir().unwrap();
        let project = parent.path().join("project");
        fs::create_dir(&project).unwrap();
        fs::set_permissions(&project, fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(project.join("main.rs"), "").unwrap();

        let refused = LockedDirectory::lock(&project).unwrap_err();

        assert!(refused.action.contains("project"), "{}", refused.action);
        let mode = fs::metadata(&project).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        assert!(!project.join("lock").exists());
    }

    #[test]
    fn directory_with_only_lost_and_found_counts_as_empty() {
        let disk = tempfile::tempdir().unwrap();
        fs::create_dir(disk.path().join("lost+found")).unwrap();

        assert!(LockedDirectory::lock(disk.path()).is_ok());
    }

    #[test]
    fn a_new_directory_is_private_and_an_existing_one_keeps_its_mode() {
        let parent = tempfile::tempdir().unwrap();
        let new = parent.path().join("new");
        let empty = parent.path().join("empty");
        fs::create_dir(&empty).unwrap();
        fs::set_permissions(&empty, fs::Permissions::from_mode(0o750)).unwrap();

        for (path, mode) in [(&new, 0o700), (&empty, 0o750)] {
            drop(LockedDirectory::lock(path).unwrap());
            let actual_mode = fs::metadata(path).unwrap().permissions().mode();
            assert_eq!(actual_mode & 0o777, mode, "{}", path.display());
            assert!(LockedDirectory::lock(path).is_ok());
        }
    }

    #[test]
    fn stopping_does_not_create_the_directory() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("none");

        let refused = LockedDirectory::lock_existing(&path).unwrap_err();

        assert!(refused.action.contains("none"), "{}", refused.action);
        assert!(!path.exists());
    }
}
