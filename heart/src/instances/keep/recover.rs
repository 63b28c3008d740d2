//! Merges what the instances of an application wrote to a path before it was kept, including removed instances.
//!
//! If several wrote the same file, the chosen or else the latest instance's version is used, and the others are set
//! aside. The heart does this outside of a sandbox, so it follows no link, and writes only to a directory that no
//! application can enter.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use common::application::keep::KeptPath;
use common::assignment::DISK_RESERVE_BYTES;
use common::id::{ApplicationId, InstanceId, InstanceTypeName};
use host::{create_private_directory, remove_if_present, set_owner};
use logs::StoredLog;
use rustix::fs::OFlags;
use rustix::io::Errno;

use super::names::{is_database_marker, strip_sidecar_suffix};
use super::record::KeepRecord;
use super::retained::{RECOVERY_COUNT, RetainedInstance};
use super::written::changes;
use crate::machine::directories::{Directories, WorkDirectory};
use crate::process::shim::{ExitRecord, ProcessRecord};
use crate::records;
use crate::sandbox::{descriptor_path, open_below};

/// An instance on this node, which may have been removed.
#[derive(Clone, Debug)]
pub(crate) struct FileWriter {
    pub(crate) directory: WorkDirectory,
    pub(crate) instance_type: Option<InstanceTypeName>,
    /// True if it belongs to the release that was current when the path was first kept.
    pub(crate) is_current: bool,
}

impl FileWriter {
    /// All instances of an application whose files are on this node. Blocks.
    pub(crate) fn list(
        directories: &Directories,
        application: ApplicationId,
        current: &[InstanceId],
    ) -> io::Result<Vec<Self>> {
        let paths = [logs::list(&directories.instances())?, logs::list(&directories.retained())?];

        let mut writers = Vec::new();
        for directory in paths.concat().into_iter().map(WorkDirectory::at) {
            let is_current = current.iter().any(|id| directories.instance(*id).root() == directory.root());
            let (owner, instance_type, is_current) = match records::live_log(&directory.log(), &directories.logs()) {
                Ok(StoredLog { owner, .. }) => (owner.application, owner.instance_type, is_current),
                // Without this instance, older files or none would be carried over in place of its files.
                Err(error) if is_current && error.kind() != io::ErrorKind::NotFound => return Err(error),
                Err(_) => match RetainedInstance::read(&directory) {
                    Ok(record) => (record.application, record.instance_type, false),
                    // Damage is only logged, because the files may belong to another application.
                    Err(_) => continue,
                },
            };
            if owner == application {
                writers.push(Self { directory, instance_type, is_current });
            }
        }
        Ok(writers)
    }

    /// The ID of the instance that wrote the files; none for release commands.
    pub(super) fn instance(&self) -> Option<InstanceId> {
        self.directory.root().file_name()?.to_str()?.parse().ok()
    }

    /// True if the process is still running, or if damaged records leave that open.
    fn may_write(&self) -> bool {
        let run = self.directory.run();
        let has_not_started = matches!(records::read_with(&run, ProcessRecord::read), Ok(None));
        let has_ended = matches!(records::read_with(&run, ExitRecord::read), Ok(Some(_)));
        !has_not_started && !has_ended
    }

    /// The writer's changes at `path` that have not been carried over. Blocks.
    pub(crate) fn changes_at(&self, path: &KeptPath) -> Vec<(PathBuf, Metadata)> {
        if self.directory.has_image() != path.is_in_image() {
            return Vec::new();
        }

        let mut entries = changes(&self.directory, path.relative());
        // The path itself cannot become a link, and an image's directory cannot become a file.
        entries.retain(|(entry, metadata)| {
            let is_below = entry.parent().is_some_and(|parent| parent.starts_with(path.relative()));
            let may_be_file = !(path.is_in_image() && path.is_directory());
            is_below || metadata.is_dir() || (metadata.is_file() && may_be_file)
        });
        entries
    }
}

/// A directory next to a service in which files are merged. It is removed when dropped.
#[derive(Debug)]
pub(crate) struct Recovery {
    /// The instance whose version of a file is used.
    pub(crate) preferred: Option<InstanceId>,
    root: PathBuf,
    user: Option<u32>,
    copied: BTreeSet<PathBuf>,
    carried: Vec<(WorkDirectory, KeptPath)>,
}

impl Recovery {
    /// Begins without files. The caller holds the application's lock.
    pub(crate) fn begin(store: &Path, user: Option<u32>) -> io::Result<Self> {
        let root = store.with_file_name("@filling");
        remove_if_present(&root)?;
        *RECOVERY_COUNT.lock() += 1;
        Ok(Self { preferred: None, root, user, copied: BTreeSet::new(), carried: Vec::new() })
    }

    /// The directory with the files to use, and the files that were set aside.
    pub(crate) fn result(&self) -> PathBuf {
        self.root.join("result")
    }

    /// The files to use, under their whole paths.
    pub(crate) fn files(&self) -> PathBuf {
        self.result().join("files")
    }

    /// The files that were set aside, in a directory for each instance. It exists only if there are any.
    pub(crate) fn set_aside(&self) -> PathBuf {
        self.result().join("instances")
    }

    /// Copies what was written to a path. Blocks.
    pub(crate) fn merge(&mut self, writers: &[FileWriter], path: &KeptPath) -> io::Result<()> {
        let mut changes_by_writer: Vec<_> = writers.iter().map(|writer| (writer, writer.changes_at(path))).collect();
        changes_by_writer.retain(|(_, entries)| !entries.is_empty());
        for (writer, _) in &changes_by_writer {
            // Only the record says whether these files were carried over before, and would now replace newer files.
            KeepRecord::read(&writer.directory)?;
        }

        changes_by_writer.sort_by_cached_key(|(writer, entries)| {
            let times = entries.iter().map(|(_, metadata)| metadata.modified().ok());
            let is_preferred = self.preferred.is_some() && writer.instance() == self.preferred;
            Reverse((is_preferred, writer.is_current, times.max()))
        });

        let entries = changes_by_writer.iter().flat_map(|(_, entries)| entries);
        self.check_space(entries.fold(0, |sum, (_, metadata)| metadata.len().saturating_add(sum)))?;

        let mut taken: BTreeSet<PathBuf> = BTreeSet::new();
        for (writer, entries) in changes_by_writer {
            let databases: Vec<&Path> = entries
                .iter()
                .filter(|(entry, metadata)| metadata.is_file() && is_database_marker(entry))
                .filter_map(|(entry, _)| entry.parent())
                .collect();
            // The files of a database stay together, because a mix of two such directories is corrupt.
            let unit_of = |entry: &Path| match databases.iter().find(|database| entry.starts_with(database)) {
                Some(database) => database.to_path_buf(),
                None => strip_sidecar_suffix(entry),
            };

            // Without an image or a choice, `pm kept-paths` copies the files of the current instances.
            if path.is_in_image() || !writer.is_current || self.preferred.is_some() {
                let source = File::open(writer.directory.written())?;
                let id = writer.directory.root().file_name().unwrap_or_default();
                for (entry, metadata) in &entries {
                    let is_taken = unit_of(entry).ancestors().any(|ancestor| taken.contains(ancestor));
                    let is_copied = !metadata.is_dir() && self.copied.contains(&self.files().join(entry));
                    let target = if is_taken || is_copied { self.set_aside().join(id) } else { self.files() };
                    self.copy(&source, entry, &target)?;
                }
                // The files of an instance that may still write stay, in case this copy is torn.
                if writer.is_current || !writer.may_write() {
                    self.carried.push((writer.directory.clone(), path.clone()));
                }
            }

            let files = entries.iter().filter(|(_, metadata)| !metadata.is_dir());
            taken.extend(files.map(|(entry, _)| unit_of(entry)));
        }
        Ok(())
    }

    /// Copies the contents of a directory below `source` into `target`, and gives them the owner of `target`. Blocks.
    pub(crate) fn copy_directory(&self, source: &File, path: &Path, target: &Path) -> io::Result<()> {
        let directory = match open_below(source, path, OFlags::DIRECTORY) {
            // No process has used the path yet.
            Err(Errno::NOENT) => return Ok(()),
            opened => opened?,
        };
        let owner = target.metadata()?;

        let mut pending = vec![PathBuf::from(".")];
        while let Some(parent) = pending.pop() {
            let opened = open_below(&directory, &parent, OFlags::DIRECTORY)?;
            for entry in fs::read_dir(descriptor_path(&opened))? {
                let entry = entry?;
                self.check_space(entry.metadata()?.len())?;
                let entry = parent.join(entry.file_name());
                let copy = target.join(&entry);
                copy_entry(&directory, &entry, &copy)?;

                // A socket has no copy.
                let Ok(copied) = copy.symlink_metadata() else {
                    continue;
                };
                lchown(&copy, Some(owner.uid()), Some(owner.gid()))?;
                if copied.is_dir() {
                    pending.push(entry);
                }
            }
        }
        Ok(())
    }

    /// Sparse files and hard links grow in a copy, and the heart has no quota.
    fn check_space(&self, needed: u64) -> io::Result<()> {
        let free = self.root.parent().and_then(host::free_bytes).unwrap_or(u64::MAX);
        if needed > free.saturating_sub(DISK_RESERVE_BYTES) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    /// Copies an entry and the directories above it.
    fn copy(&mut self, source: &File, entry: &Path, target: &Path) -> io::Result<()> {
        if !target.exists() {
            create_private_directory(target)?;
            set_owner(target, self.user)?;
        }

        let mut path = PathBuf::new();
        for name in entry {
            path.push(name);
            let copy = target.join(&path);
            if self.copied.insert(copy.clone()) {
                copy_entry(source, &path, &copy)?;
            }
            if !copy.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
                break;
            }
        }
        Ok(())
    }

    /// Records that the files are in the service, so that they do not return after the application has deleted them.
    pub(crate) fn finish(&self) -> io::Result<()> {
        self.carried.iter().try_for_each(|(writer, path)| KeepRecord::record_carried(writer, vec![path.clone()]))
    }
}

impl Drop for Recovery {
    fn drop(&mut self) {
        *RECOVERY_COUNT.lock() -= 1;
        if let Err(error) = remove_if_present(&self.root) {
            tracing::warn!(path = %self.root.display(), %error, "could not remove a copy of written files");
        }
    }
}

/// Copies a file, a link, or a directory without its entries, in place of what the image has there.
fn copy_entry(source: &File, path: &Path, copy: &Path) -> io::Result<()> {
    let original = match open_below(source, path, OFlags::PATH | OFlags::NOFOLLOW) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(()),
        opened => opened?,
    };
    let metadata = original.metadata()?;

    let is_existing_directory = metadata.is_dir() && copy.symlink_metadata().is_ok_and(|existing| existing.is_dir());
    if !is_existing_directory {
        remove_if_present(copy)?;
    }

    if metadata.is_dir() {
        fs::create_dir_all(copy)?;
        fs::set_permissions(copy, Permissions::from_mode(metadata.mode() | 0o700))?;
    } else if metadata.is_file() {
        let mut file = File::create_new(copy)?;
        io::copy(&mut File::open(descriptor_path(&original))?, &mut file)?;
        file.set_modified(metadata.modified()?)?;
        file.set_permissions(Permissions::from_mode(metadata.mode() & 0o777))?;
    } else if metadata.is_symlink() {
        let destination = rustix::fs::readlinkat(&original, "", Vec::new())?;
        symlink(&*destination.to_string_lossy(), copy)?;
    } else {
        // A socket, or the mark of a file that the instance has deleted.
        return Ok(());
    }

    lchown(copy, Some(metadata.uid()), Some(metadata.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_not_mixed_and_links_are_not_followed() {
        let heart = tempfile::tempdir().unwrap();
        let writer = |id: &str, files: &[&str]| {
            let directory = WorkDirectory::at(heart.path().join(id));
            for name in files {
                let file = directory.written().join("srv").join(name);
                host::write_private(&file, id.as_bytes()).unwrap();
            }
            fs::write(directory.image_config(), "{}").unwrap();
            FileWriter { directory, instance_type: None, is_current: id == "2" }
        };
        let old = writer("1", &["a.db", "a.db-wal", "photo", "link/file", "pg/1"]);
        let new = writer("2", &["a.db", "pg/PG_VERSION"]);
        symlink(heart.path(), new.directory.written().join("srv/link")).unwrap();
        let mut recovery = Recovery::begin(&heart.path().join("store"), None).unwrap();

        recovery.merge(&[old, new], &KeptPath::in_image("/srv").unwrap()).unwrap();

        let used = recovery.files().join("srv");
        let aside = recovery.set_aside().join("1/srv");
        assert_eq!(fs::read(used.join("a.db")).unwrap(), b"2");
        assert_eq!(fs::read(aside.join("a.db")).unwrap(), b"1");
        assert!(used.join("photo").exists() && used.join("link").is_symlink());
        for name in ["a.db-wal", "link/file", "pg/1"] {
            assert!(aside.join(name).exists() && !used.join(name).exists(), "{name}");
        }
    }

    #[test]
    fn damaged_log_owner_prevents_a_recovery_only_if_its_instance_is_current() {
        let heart = tempfile::tempdir().unwrap();
        let directories = Directories::new(heart.path().to_owned());
        let log = directories.instance(InstanceId(1)).log();
        host::write_private(&log.join("owner.json"), b"{").unwrap();

        let list = |current| FileWriter::list(&directories, ApplicationId(1), &[InstanceId(current)]);

        assert!(list(2).unwrap().is_empty());
        assert!(records::was_reported(&log));
        assert!(list(1).is_err());
    }
}
