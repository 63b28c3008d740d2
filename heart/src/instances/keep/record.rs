//! The record of an instance's kept paths, and the rescue of kept files whose links were replaced.
//!
//! Many programs save a file by writing a new one and renaming it. That replaces the link with a file of the instance.
//! So the heart copies such files to the store: regularly, before any process of the application starts (including
//! backups and moves), and before the instance's files are deleted.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, FileTimes, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use common::application::image::Volume;
use common::application::keep::KeptPath;
use parking_lot::{Mutex, MutexGuard};
use rustix::fs::{AtFlags, Mode, OFlags, openat, renameat, unlinkat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::machine::directories::WorkDirectory;
use crate::records;
use crate::sandbox::{KeptMounts, descriptor_path, open_below};

/// The endings of the files that belong to an SQLite database.
pub(crate) const SIDECAR_SUFFIXES: [&str; 3] = ["-wal", "-shm", "-journal"];

/// The name of a copy until it is complete.
const PARTIAL_COPY_NAME: &str = ".pm-saving";

/// Identifies a state of a file: its inode, its size, and the seconds and nanoseconds of its last change.
type Stamp = (u64, u64, i64, i64);

/// The kept paths of an instance or build.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct KeepRecord {
    /// The paths whose files are in the store.
    pub(crate) paths: Vec<KeptPath>,
    /// The directory that stores them.
    pub(super) store: PathBuf,
    /// The paths that were made links, each with the state of the files that were last saved from there.
    links: BTreeMap<KeptPath, Vec<Stamp>>,
    /// The paths that are directories, each with its inode in the store.
    directories: BTreeMap<PathBuf, u64>,
    /// The places in the store of the paths of an image. A package's paths are stored under their own names.
    #[serde(default)]
    volumes: BTreeMap<KeptPath, PathBuf>,
}

/// Held while changing any record, or saving files.
fn lock_records() -> MutexGuard<'static, ()> {
    static LOCK: Mutex<()> = Mutex::new(());
    LOCK.lock()
}

impl KeepRecord {
    /// Reads the record; it is empty if there is none. Damage is logged, and is an error.
    pub(crate) fn read(directory: &WorkDirectory) -> io::Result<Self> {
        match records::read::<Self>(&directory.keep_record()) {
            Ok(mut record) => {
                record.store = current_path(&record.store, directory).unwrap_or(record.store);
                Ok(record)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(error),
        }
    }

    /// True if the record exists but cannot be read.
    pub(crate) fn is_damaged(directory: &WorkDirectory) -> bool {
        Self::read(directory).is_err()
    }

    /// Fails if the record is damaged and the instance has its own file at one of these kept paths. That file may not
    /// have been saved, and a start would replace it with a link. Blocks.
    pub(crate) fn check_nothing_unsaved(directory: &WorkDirectory, paths: &[KeptPath]) -> io::Result<()> {
        let Err(damage) = Self::read(directory) else {
            return Ok(());
        };

        let written = File::open(directory.written())?;
        for path in paths {
            if regular_file(&written, path.relative())?.is_some() {
                let file = directory.written().join(path.relative());
                let text = format!("{damage}: make a copy of {}, then delete the record", file.display());
                return Err(io::Error::new(damage.kind(), text));
            }
        }
        Ok(())
    }

    fn write(&self, directory: &WorkDirectory) -> io::Result<()> {
        host::write_private(&directory.keep_record(), &serde_json::to_vec(self)?)
    }

    /// The place of a kept path in the store.
    pub(super) fn stored_path<'a>(&'a self, path: &'a KeptPath) -> &'a Path {
        self.volumes.get(path).map_or_else(|| path.path(), PathBuf::as_path)
    }

    /// The paths for which the store has no file, or an empty directory. Blocks.
    pub(super) fn empty_paths(&self) -> Vec<&KeptPath> {
        let Ok(store) = File::open(&self.store) else {
            return Vec::new();
        };

        let is_empty = |path: &&KeptPath| {
            let stored = self.stored_path(path);
            match open_below(&store, stored, OFlags::PATH | OFlags::DIRECTORY) {
                Ok(opened) => fs::read_dir(descriptor_path(&opened)).is_ok_and(|mut entries| entries.next().is_none()),
                Err(errno) => errno == Errno::NOENT,
            }
        };

        self.paths.iter().filter(is_empty).collect()
    }

    /// Records that the store has what an instance wrote to these paths.
    pub(crate) fn record_carried(directory: &WorkDirectory, paths: Vec<KeptPath>) -> io::Result<()> {
        let _guard = lock_records();
        let mut record = Self::read(directory)?;
        record.paths.extend(paths);
        record.write(directory)
    }

    /// Records that the script has placed these paths, and returns the mounts for the paths that are not links.
    pub(crate) fn record_placed(
        directory: &WorkDirectory,
        store: PathBuf,
        paths: Vec<KeptPath>,
    ) -> io::Result<KeptMounts> {
        let _guard = lock_records();
        let store_directory = File::open(&store)?;

        let mut record = Self::default();
        for path in &paths {
            if let Some(inode) = inode_of_directory(&store_directory, path.path()) {
                record.directories.insert(path.path().into(), inode);
            } else {
                record.links.insert(path.clone(), Vec::new());
            }
        }

        let mounts = KeptMounts { store: store.clone(), directories: record.directories.keys().cloned().collect() };
        record.paths = paths;
        record.store = store;
        record.write(directory)?;
        Ok(mounts)
    }
}

/// The path of a store, `<heart>/data/<application>/<name>`, in the heart's directory that contains `directory`. The
/// data directory may have been moved since the path was recorded.
fn current_path(store: &Path, directory: &WorkDirectory) -> Option<PathBuf> {
    let relative = store.strip_prefix(store.ancestors().nth(3)?).ok()?;
    let heart = directory.root().ancestors().nth(2)?;
    relative.starts_with("data").then(|| heart.join(relative))
}

fn inode_of_directory(store: &File, path: &Path) -> Option<u64> {
    let opened = open_below(store, path, OFlags::PATH | OFlags::DIRECTORY).ok()?;
    Some(opened.metadata().ok()?.ino())
}

/// Records the volumes of an image, which a restore replaces like kept directories. Blocks.
pub(crate) fn record_volumes(directory: &WorkDirectory, store: PathBuf, volumes: &[Volume]) -> io::Result<()> {
    let _guard = lock_records();
    let paths: Vec<KeptPath> = volumes.iter().filter_map(Volume::kept_path).collect();
    KeepRecord::check_nothing_unsaved(directory, &paths)?;

    let store_directory = File::open(&store)?;
    let directories = volumes
        .iter()
        .map(|volume| Path::new(&volume.name))
        .filter_map(|name| Some((name.to_owned(), inode_of_directory(&store_directory, name)?)))
        .collect();
    let mut record = KeepRecord { store, directories, ..KeepRecord::default() };

    for (path, volume) in volumes.iter().filter_map(|volume| Some((volume.kept_path()?, volume))) {
        if volume.is_file {
            // Until the sandbox makes the link, the file may be the image's own, which must never be saved.
            let files = match File::open(directory.written()) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
                written => open_replacements(&written?, &path)?,
            };
            record.links.insert(path.clone(), read_stamps(&files)?);
        }
        record.volumes.insert(path.clone(), volume.stored_path());
        record.paths.push(path);
    }

    record.write(directory)
}

/// True if a restore has replaced a directory that an instance has mounted: the mount follows the old one. Blocks.
pub(crate) fn has_stale_mounts(directory: &WorkDirectory) -> bool {
    let Ok(record) = KeepRecord::read(directory) else {
        // The damage is logged. Reporting stale mounts would restart an instance that may be healthy.
        return false;
    };
    File::open(&record.store).is_ok_and(|store| {
        record.directories.iter().any(|(path, inode)| inode_of_directory(&store, path) != Some(*inode))
    })
}

/// Saves the replaced files of all instances that use a store. Blocks.
pub(crate) fn save_replaced_of_all(instances: &Path, store: &Path) -> io::Result<()> {
    if !instances.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(instances)? {
        let directory = WorkDirectory::at(entry?.path());
        // A damaged record is only logged, because it may belong to another application.
        if KeepRecord::read(&directory).is_ok_and(|record| record.store == store) {
            save_replaced(&directory)?;
        }
    }
    Ok(())
}

/// Copies the files that an instance has put in place of its links to the store, if they have changed. Blocks.
pub(crate) fn save_replaced(directory: &WorkDirectory) -> io::Result<()> {
    if !directory.keep_record().exists() {
        return Ok(());
    }

    let _guard = lock_records();
    let mut record = KeepRecord::read(directory)?;
    // The store is gone if its service or application was deleted.
    if record.links.is_empty() || !record.store.is_dir() || !directory.written().is_dir() {
        return Ok(());
    }

    let written = File::open(directory.written())?;
    let store = File::open(&record.store)?;
    let mut has_saved = false;
    for (kept, saved_stamps) in record.links.clone() {
        let files = open_replacements(&written, &kept)?;
        let stamps = read_stamps(&files)?;
        let path = record.stored_path(&kept);
        if files.is_empty() || stamps == saved_stamps || inode_of_directory(&store, path).is_some() {
            continue;
        }

        let parent = Path::new(".").join(path.parent().unwrap_or(path));
        let parent = match open_below(&store, &parent, OFlags::DIRECTORY) {
            // A backup without this file was restored.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => continue,
            opened => opened?,
        };

        for (path, file) in files {
            replace(&parent, path.file_name().unwrap_or_default(), file)?;
        }
        parent.sync_all()?;
        record.links.insert(kept, stamps);
        has_saved = true;
    }

    if has_saved {
        record.write(directory)?;
    }
    Ok(())
}

/// The file that an instance has put in place of a link, and the journals that it may have. Empty if the link is there.
fn open_replacements(written: &File, path: &KeptPath) -> io::Result<Vec<(PathBuf, Option<File>)>> {
    let path = path.relative();
    let Some(file) = regular_file(written, path)? else {
        return Ok(Vec::new());
    };

    let mut files = vec![(path.to_owned(), Some(file))];
    for suffix in SIDECAR_SUFFIXES {
        let mut sidecar = OsString::from(path);
        sidecar.push(suffix);
        let file = regular_file(written, sidecar.as_ref())?;
        files.push((sidecar.into(), file));
    }
    Ok(files)
}

fn read_stamps(files: &[(PathBuf, Option<File>)]) -> io::Result<Vec<Stamp>> {
    files.iter().filter_map(|(_, file)| file.as_ref()).map(read_stamp).collect()
}

/// Opens a file of the instance; none if something else is there, such as the link.
pub(super) fn regular_file(written: &File, path: &Path) -> io::Result<Option<File>> {
    // Opening a device or a pipe could block, so only its name is opened first.
    let entry = match open_below(written, path, OFlags::PATH | OFlags::NOFOLLOW) {
        Ok(entry) => entry,
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(None),
        Err(errno) => return Err(errno.into()),
    };
    if !entry.metadata()?.is_file() {
        return Ok(None);
    }

    Ok(Some(open_below(written, path, OFlags::NONBLOCK)?))
}

fn read_stamp(file: &File) -> io::Result<Stamp> {
    let metadata = file.metadata()?;
    Ok((metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec()))
}

/// Replaces a file of the store with a copy of `original`, or removes it if there is no original.
fn replace(parent: &File, name: &OsStr, original: Option<File>) -> io::Result<()> {
    let remove = |name: &OsStr| match unlinkat(parent, name, AtFlags::empty()) {
        Err(Errno::NOENT) => Ok(()),
        removed => removed,
    };
    let Some(mut original) = original else {
        return Ok(remove(name)?);
    };

    remove(PARTIAL_COPY_NAME.as_ref())?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let mut copy = File::from(openat(parent, PARTIAL_COPY_NAME, flags, Mode::RUSR | Mode::WUSR)?);
    io::copy(&mut original, &mut copy)?;

    let metadata = original.metadata()?;
    fchown(&copy, Some(metadata.uid()), Some(metadata.gid()))?;
    copy.set_permissions(Permissions::from_mode(metadata.mode() & 0o777))?;
    copy.set_times(FileTimes::new().set_modified(metadata.modified()?))?;

    copy.sync_all()?;
    Ok(renameat(parent, PARTIAL_COPY_NAME, parent, name)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_is_found_in_a_data_directory_that_was_moved() {
        let heart = tempfile::tempdir().unwrap();
        let directory = WorkDirectory::at(heart.path().join("instances/1"));
        let record = KeepRecord { store: "/old/heart/data/6/keep".into(), ..KeepRecord::default() };
        record.write(&directory).unwrap();

        let store = KeepRecord::read(&directory).unwrap().store;

        assert_eq!(store, heart.path().join("data/6/keep"));
    }
}
