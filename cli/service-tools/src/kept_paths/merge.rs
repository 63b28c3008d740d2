//! Moves the entries of one directory into another, so that a killed merge can be repeated.
//!
//! An SQLite database is only complete with its logs. So the logs are linked first, and renaming the database is the
//! one step that moves them all. Until then, the source still has everything.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::directory::{SIDECARS, with_suffix};

/// The files of the target that a merge replaces.
#[derive(Clone, Copy)]
pub(super) enum Replacing {
    Nothing,
    Older,
    All,
}

impl Replacing {
    /// True if the source may replace the existing target. Only a file replaces a file.
    fn allows(self, source: &Path, target: &Path) -> bool {
        if !source.is_file() || !target.is_file() {
            return false;
        }

        match self {
            Self::Nothing => false,
            Self::Older => last_write(source) > last_write(target),
            Self::All => true,
        }
    }
}

/// Moves the entries of `from` into `to`. Only the files that conflict with files in `to` stay in `from`.
pub(super) fn merge(from: &Path, to: &Path, replacing: Replacing) -> io::Result<()> {
    if !is_directory(from) {
        return Ok(());
    }

    make_writable(from)?;
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        let source = entry.path();
        let target = to.join(entry.file_name());
        // A log moves with its database, so it may be gone since the directory was listed.
        if !exists(&source) || is_sidecar(&source) {
            continue;
        }

        if is_directory(&source) && is_directory(&target) {
            merge(&source, &target, replacing)?;
        } else if !exists(&target) || replacing.allows(&source, &target) {
            move_entry(&source, &target)?;
        } else if is_duplicate(&source, &target)? {
            fs::remove_file(&source)?;
            remove_sidecars(&source)?;
        }
    }
    Ok(())
}

fn move_entry(source: &Path, target: &Path) -> io::Result<()> {
    if !source.is_file() {
        if is_directory(source) {
            make_writable(source)?;
        }
        return fs::rename(source, target);
    }

    // The old database goes first, so that it is never next to the logs of the new one.
    host::remove_if_present(target)?;
    remove_sidecars(target)?;
    for suffix in SIDECARS {
        if with_suffix(source, suffix).is_file() {
            fs::hard_link(with_suffix(source, suffix), with_suffix(target, suffix))?;
        }
    }

    fs::rename(source, target)?;
    remove_sidecars(source)
}

fn remove_sidecars(database: &Path) -> io::Result<()> {
    for sidecar in SIDECARS.map(|suffix| with_suffix(database, suffix)) {
        if sidecar.is_file() {
            fs::remove_file(sidecar)?;
        }
    }
    Ok(())
}

fn is_sidecar(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let database = SIDECARS.iter().find_map(|suffix| name.strip_suffix(suffix));
    path.is_file() && database.is_some_and(|database| path.with_file_name(database).is_file())
}

/// The time of the last write to a file or its log, because a database's writes go to the log until a checkpoint.
fn last_write(file: &Path) -> Option<SystemTime> {
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    modified(file).max(modified(&with_suffix(file, "-wal")))
}

/// True if the target has the same file with the same logs, as after an interrupted merge.
fn is_duplicate(source: &Path, target: &Path) -> io::Result<bool> {
    if source.is_symlink() || !source.is_file() {
        // Apart from files, only two links to the same path are duplicates.
        let Ok(source_link) = fs::read_link(source) else { return Ok(false) };
        return Ok(fs::read_link(target).is_ok_and(|target_link| target_link == source_link));
    }

    // The empty suffix stands for the file itself.
    for suffix in [""].iter().chain(&SIDECARS) {
        let source_file = with_suffix(source, suffix);
        let target_file = with_suffix(target, suffix);
        if source_file.is_file() != target_file.is_file() {
            return Ok(false);
        }
        if source_file.is_file() && !has_same_bytes(&source_file, &target_file)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn has_same_bytes(first: &Path, second: &Path) -> io::Result<bool> {
    // A file that cannot be compared is set aside.
    let (Ok(first), Ok(second)) = (File::open(first), File::open(second)) else {
        return Ok(false);
    };

    let mut first = BufReader::new(first);
    let mut second = BufReader::new(second);
    loop {
        let left = first.fill_buf()?;
        let right = second.fill_buf()?;
        let length = left.len().min(right.len());
        if length == 0 || left[..length] != right[..length] {
            return Ok(left == right);
        }
        first.consume(length);
        second.consume(length);
    }
}

fn make_writable(directory: &Path) -> io::Result<()> {
    let mode = fs::metadata(directory)?.permissions().mode();
    fs::set_permissions(directory, Permissions::from_mode(mode | 0o700))
}

/// The relative paths of everything but directories. Empty if the directory does not exist.
pub(super) fn files_below(root: &Path) -> io::Result<Vec<PathBuf>> {
    if !is_directory(root) {
        return Ok(Vec::new());
    }

    let mut pending = vec![PathBuf::new()];
    let mut files = Vec::new();
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let path = directory.join(entry.file_name());
            if entry.file_type()?.is_dir() {
                pending.push(path);
            } else {
                files.push(path);
            }
        }
    }
    Ok(files)
}

/// True also for a link whose target is missing.
pub(super) fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// False for a link to a directory.
pub(super) fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|entry| entry.is_dir())
}
