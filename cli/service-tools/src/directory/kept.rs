//! The live files of a directory, and the files that restores replaced.
//!
//! ```text
//! uploads/                       live
//! @replaced/uploads/backup.index the blocks that the last backup has stored
//! @replaced/uploads/7            replaced by restore 7, or the copy that it made
//! @replaced/uploads/8.partial    restore 8 is unpacking a backup
//! @replaced/uploads/8.new        the backup is complete, and the live files move to `8.old`
//! @replaced/uploads/8.entering   `8.old` has all of them, and the backup moves into the live directory
//! @replaced/uploads/8            was `8.old` until restore 8 was complete
//! ```
//! Running instances have the live directory mounted. So it stays, and its entries are renamed one by one. If the
//! process is killed, the names tell the next one where to continue. If a step fails, all entries return to where they
//! were.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use common::assignment::REPLACED_FILES;
use common::manifest::service::ALL_DIRECTORIES;
use common::shared_directory::{CLIENT_FOLDERS, LIVE_FILES};
use host::remove_if_present;
use rustix::fs::{FlockOperation, flock, syncfs};

use super::replace_error;
use crate::error::ToolError;

const PARTIAL_SUFFIX: &str = "partial";
const NEW_SUFFIX: &str = "new";
const OLD_SUFFIX: &str = "old";
const ENTERING_SUFFIX: &str = "entering";
/// A link to the number that the files in `new` had if an earlier restore replaced them.
const ORIGIN_SUFFIX: &str = "origin";

/// The permissions that the owner of a directory needs to rename its entries.
pub(super) const OWNER_PERMISSIONS: u32 = 0o700;

/// The files of a directory, locked for one process at a time.
pub(super) struct KeptFiles {
    live: PathBuf,
    /// The directory with everything that was replaced in the live directory.
    replaced: PathBuf,
    _lock: File,
}

impl KeptFiles {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let live = on_common_mount(path)?;
        let replaced = replaced_of(&live);
        fs::create_dir_all(&replaced)?;

        let lock = if live.starts_with(CLIENT_FOLDERS) {
            // NFS only shares locks between machines for files that are open for writing.
            let path = replaced.with_extension("lock");
            File::options().create(true).append(true).open(path)?
        } else {
            File::open(&replaced)?
        };
        // A process whose agent was lost may take a moment to end.
        flock(&lock, FlockOperation::LockExclusive)?;

        Ok(Self { live, replaced, _lock: lock })
    }

    pub(super) fn live(&self) -> &Path {
        &self.live
    }

    /// The directory with everything that was replaced in the live directory.
    pub(super) fn replaced_directory(&self) -> &Path {
        &self.replaced
    }

    /// True if files are kept under a number.
    pub(super) fn has(&self, number: u64) -> bool {
        self.replaced_path(number).exists()
    }

    /// True if an earlier process has begun the restore with this number, but not completed it.
    pub(super) fn is_swapping(&self, number: u64) -> bool {
        self.state(number, NEW_SUFFIX).exists() || self.state(number, ENTERING_SUFFIX).exists()
    }

    /// The path of the files that were replaced under a number.
    pub(super) fn replaced_path(&self, number: u64) -> PathBuf {
        self.replaced.join(number.to_string())
    }

    fn state(&self, number: u64, state: &str) -> PathBuf {
        self.replaced.join(format!("{number}.{state}"))
    }

    /// Lets `fill` use an empty directory, which is deleted afterwards.
    pub(super) fn with_scratch(&self, fill: impl FnOnce(&Path) -> Result<(), ToolError>) -> Result<(), ToolError> {
        let scratch = self.replaced.join(PARTIAL_SUFFIX);
        remove_if_present(&scratch).map_err(replace_error)?;
        fs::create_dir(&scratch).map_err(replace_error)?;

        let filled = fill(&scratch);
        // Runs even after a failure.
        let removed = remove_if_present(&scratch).map_err(replace_error);
        filled.and(removed)
    }

    /// Keeps the files that `fill` puts into an empty directory under a number, and leaves the live ones alone.
    pub(super) fn load(&self, number: u64, fill: impl FnOnce(&Path) -> Result<(), ToolError>) -> Result<(), ToolError> {
        let kept = self.replaced_path(number);
        if !kept.exists() {
            self.fill(number, &kept, fill)?;
        }
        sync(&self.replaced).map_err(replace_error)
    }

    /// Lets `fill` use an empty directory, which is renamed to `target` when it is complete.
    fn fill(
        &self,
        number: u64,
        target: &Path,
        fill: impl FnOnce(&Path) -> Result<(), ToolError>,
    ) -> Result<(), ToolError> {
        let partial = self.state(number, PARTIAL_SUFFIX);
        remove_if_present(&partial).map_err(replace_error)?;
        fs::create_dir(&partial).map_err(replace_error)?;

        if let Err(error) = fill(&partial) {
            // The first error is the one to report.
            remove_if_present(&partial).ok();
            return Err(error);
        }

        sync(&self.replaced).and_then(|()| fs::rename(&partial, target)).map_err(replace_error)
    }

    /// Replaces the live files with the files kept under `from`, and keeps the replaced files under `number`.
    pub(super) fn swap(&self, from: u64, number: u64) -> io::Result<()> {
        let [new, origin] = [NEW_SUFFIX, ORIGIN_SUFFIX].map(|state| self.state(number, state));
        if !self.has(number) && !self.is_swapping(number) {
            if !self.has(from) {
                let reason = "the old files are no longer on this machine";
                return Err(io::Error::new(io::ErrorKind::NotFound, reason));
            }
            remove_if_present(&origin)?;
            symlink(from.to_string(), &origin)?;
            fs::rename(self.replaced_path(from), &new)?;
        }

        self.swap_in(number)
    }

    /// Deletes everything that is kept under a number. If its restore is incomplete, it is undone first.
    pub(super) fn discard(&self, number: u64) -> io::Result<()> {
        if !self.replaced_path(number).exists() {
            self.undo(number)?;
        }
        for state in [PARTIAL_SUFFIX, NEW_SUFFIX, ENTERING_SUFFIX, ORIGIN_SUFFIX] {
            remove_if_present(&self.state(number, state))?;
        }
        remove_if_present(&self.replaced_path(number))
    }

    /// Exchanges the live files with the files in `new`. Continues where an earlier process stopped.
    fn swap_in(&self, number: u64) -> io::Result<()> {
        if !self.replaced_path(number).exists()
            && let Err(error) = self.exchange(number)
        {
            self.undo(number).map_err(|undo_error| {
                let text = format!("{error}. In addition, not all old files could be put back: {undo_error}");
                io::Error::new(error.kind(), text)
            })?;
            remove_if_present(&self.state(number, NEW_SUFFIX))?;
            return Err(error);
        }

        for state in [ENTERING_SUFFIX, ORIGIN_SUFFIX] {
            remove_if_present(&self.state(number, state))?;
        }
        sync(&self.replaced)
    }

    fn exchange(&self, number: u64) -> io::Result<()> {
        let [new, entering, old] = [NEW_SUFFIX, ENTERING_SUFFIX, OLD_SUFFIX].map(|state| self.state(number, state));
        if !entering.exists() {
            if !old.exists() {
                fs::create_dir(&old)?;
                for (from, to) in [(&self.live, &old), (&new, &self.live), (&new, &new)] {
                    copy_mode(from, to)?;
                }
            }
            move_entries(&self.live, &old, &old)?;
            fs::rename(&new, &entering)?;
        }

        move_entries(&entering, &self.live, &old)?;
        fs::rename(&old, self.replaced_path(number))
    }

    /// Puts everything back that an incomplete exchange has renamed.
    fn undo(&self, number: u64) -> io::Result<()> {
        let [new, entering, old, origin] =
            [NEW_SUFFIX, ENTERING_SUFFIX, OLD_SUFFIX, ORIGIN_SUFFIX].map(|state| self.state(number, state));
        if entering.exists() {
            move_entries(&self.live, &entering, &entering)?;
            fs::rename(&entering, &new)?;
        }

        if old.exists() {
            move_entries(&old, &self.live, &new)?;
            copy_mode(&old, &self.live)?;
            fs::remove_dir(&old)?;
        }

        if let Ok(origin_number) = fs::read_link(&origin) {
            if new.exists() {
                fs::rename(&new, self.replaced.join(origin_number))?;
            }
            fs::remove_file(&origin)?;
        }

        Ok(())
    }
}

/// The directory with everything that was replaced in a directory on the common mount.
fn replaced_of(live: &Path) -> PathBuf {
    live.with_file_name(REPLACED_FILES).join(live.file_name().unwrap_or_default())
}

/// The file in which a backup of a directory leaves its index. The application cannot reach it.
pub(super) fn backup_index(path: &Path) -> io::Result<PathBuf> {
    Ok(replaced_of(&on_common_mount(path)?).join("backup.index"))
}

/// The directory with the replaced files of all services, which is next to each service's directory.
pub(super) fn all_replaced(path: &Path) -> io::Result<PathBuf> {
    let replaced = on_common_mount(path)?.with_file_name(REPLACED_FILES);
    fs::create_dir_all(&replaced)?;
    Ok(replaced)
}

/// The path of the same directory in the mount that has all directories of the application. Files cannot be renamed
/// between mounts.
fn on_common_mount(path: &Path) -> io::Result<PathBuf> {
    let identity = |path: &Path| fs::metadata(path).map(|metadata| (metadata.dev(), metadata.ino()));
    let wanted = identity(path)?;

    let shared = Path::new(CLIENT_FOLDERS).join(path.file_name().unwrap_or_default());
    let local_directories =
        fs::read_dir(ALL_DIRECTORIES).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
    let same_directory = local_directories
        .chain([shared.join(LIVE_FILES)])
        .find(|candidate| identity(candidate).is_ok_and(|found| found == wanted));

    Ok(same_directory.unwrap_or_else(|| path.to_owned()))
}

/// Moves all entries of one directory to another. If the application has just created an entry with the same name
/// there, that entry moves to `conflicts`.
fn move_entries(from: &Path, to: &Path, conflicts: &Path) -> io::Result<()> {
    let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name()));
    for name in names.collect::<io::Result<Vec<_>>>()? {
        let target = to.join(&name);
        if is_taken(&target) {
            let mut numbered_paths = (1..).map(|number| {
                let mut name = name.clone();
                name.push(format!("~{number}"));
                conflicts.join(name)
            });
            let free_path = numbered_paths.find(|path| !is_taken(path));
            force_rename(&target, &free_path.unwrap_or_default())?;
        }

        match force_rename(&from.join(&name), &target) {
            // The application has deleted it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
    }
    Ok(())
}

fn is_taken(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// Renames a file or a directory. A directory that its owner may not change cannot be moved to another
/// parent, so it is made writable for the move.
pub(super) fn force_rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let metadata = fs::symlink_metadata(from)?;
            let mode = metadata.permissions();
            let writable = Permissions::from_mode(mode.mode() | OWNER_PERMISSIONS);
            if !metadata.is_dir() || fs::set_permissions(from, writable).is_err() {
                return Err(error);
            }

            let renamed = fs::rename(from, to);
            fs::set_permissions(if renamed.is_ok() { to } else { from }, mode)?;
            renamed
        }
        renamed => renamed,
    }
}

/// Gives a directory the mode of another, but keeps the owner's permission to change it.
fn copy_mode(from: &Path, to: &Path) -> io::Result<()> {
    let mode = fs::metadata(from)?.permissions().mode();
    fs::set_permissions(to, Permissions::from_mode(mode | OWNER_PERMISSIONS))
}

/// Writes everything to the disk, so that it survives a power cut.
pub(crate) fn sync(directory: &Path) -> io::Result<()> {
    Ok(syncfs(File::open(directory)?)?)
}
