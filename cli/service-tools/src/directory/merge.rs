//! Moves the files of an import into a directory with other files: all of them or none.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::kept::{OWNER_PERMISSIONS, force_rename};
use super::replace_error;
use super::sqlite::{SIDECARS, is_database, with_suffix};
use crate::error::ToolError;
use crate::failed;

/// Moves everything in `new` into `live`. The files that this replaces are in `displaced` afterwards. Directories that
/// exist already keep their modes and their other files.
pub(super) fn merge(new: &Path, live: &Path, displaced: &Path) -> Result<(), ToolError> {
    let names = names_to_move(new, live)?;
    let mut moved = MovedPaths::default();
    for (number, name) in names.iter().enumerate() {
        let target = displaced.join(number.to_string());
        if let Err(error) = moved.replace(&new.join(name), &live.join(name), &target) {
            moved.undo().map_err(replace_error)?;
            return Err(replace_error(error));
        }
    }
    Ok(())
}

/// The files in `new`, and the directories that `live` does not have.
fn names_to_move(new: &Path, live: &Path) -> Result<Vec<PathBuf>, ToolError> {
    let mut names = Vec::new();
    let mut pending = vec![PathBuf::new()];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(new.join(&directory)).map_err(replace_error)? {
            let entry = entry.map_err(replace_error)?;
            let name = directory.join(entry.file_name());
            let is_directory = entry.file_type().map_err(replace_error)?.is_dir();
            let is_live_directory = fs::symlink_metadata(live.join(&name)).is_ok_and(|existing| existing.is_dir());

            if !is_live_directory {
                names.push(name);
            } else if is_directory {
                pending.push(name);
            } else {
                return Err(failed(format!(
                    "`{}` is a file in the archive, but a directory here: delete the directory first",
                    name.display()
                )));
            }
        }
    }
    Ok(names)
}

/// The paths that were moved, in order.
#[derive(Default)]
struct MovedPaths(Vec<MovedPath>);

struct MovedPath {
    current: PathBuf,
    original: PathBuf,
}

impl MovedPaths {
    fn replace(&mut self, from: &Path, to: &Path, displaced: &Path) -> io::Result<()> {
        if is_database(from) {
            // SQLite would apply the old transactions to the new database.
            for suffix in SIDECARS {
                let old = with_suffix(to, suffix);
                if old.exists() && !with_suffix(from, suffix).exists() {
                    self.rename(&old, &with_suffix(displaced, suffix))?;
                }
            }
        }

        if to.symlink_metadata().is_ok() {
            // A hard link lets the old file stay in place until the new file replaces it.
            fs::hard_link(to, displaced)?;
            self.0.push(MovedPath { current: displaced.to_owned(), original: to.to_owned() });
        }

        self.rename(from, to)
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        rename(from, to)?;
        self.0.push(MovedPath { current: to.to_owned(), original: from.to_owned() });
        Ok(())
    }

    fn undo(self) -> io::Result<()> {
        self.0.into_iter().rev().try_for_each(|path| rename(&path.current, &path.original))
    }
}

/// Also renames in directories that their owner may not change, and keeps their modes.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match force_rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let mut modes = Vec::new();
            for directory in [from, to].into_iter().filter_map(Path::parent) {
                let mode = fs::metadata(directory)?.permissions();
                fs::set_permissions(directory, Permissions::from_mode(mode.mode() | OWNER_PERMISSIONS))?;
                modes.push((directory, mode));
            }

            let renamed = force_rename(from, to);
            for (directory, mode) in modes {
                fs::set_permissions(directory, mode)?;
            }
            renamed
        }
        renamed => renamed,
    }
}
