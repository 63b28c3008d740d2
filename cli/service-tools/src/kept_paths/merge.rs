//! Moves the entries of one directory into another, so that a killed merge can be repeated.
//!
//! An SQLite database is only complete with its logs. So these are linked first, and renaming the database is the one
//! step that moves them all. Until then, the source still has everything.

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

/// Leaves only those files in `from` that conflict with the ones in `to`.
pub(super) fn merge(from: &Path, to: &Path, replacing: Replacing) -> io::Result<()> {
    if !is_directory(from) {
        return Ok(());
    }
    make_writable(from)?;
    for entry in fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()? {
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if !exists(&source) || is_sidecar(&source) {
            continue;
        }
        let replaces = || match replacing {
            Replacing::Nothing => false,
            Replacing::Older => last_write(&source) > last_write(&target),
            Replacing::All => true,
        };
        if is_directory(&source) && is_directory(&target) {
            merge(&source, &target, replacing)?;
        } else if !exists(&target) || source.is_file() && target.is_file() && replaces() {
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
    let sidecars = SIDECARS.map(|suffix| with_suffix(database, suffix));
    sidecars.iter().filter(|path| path.is_file()).try_for_each(fs::remove_file)
}

fn is_sidecar(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let database = SIDECARS.iter().find_map(|suffix| name.strip_suffix(suffix));
    path.is_file() && database.is_some_and(|database| path.with_file_name(database).is_file())
}

/// The log of a database gets its writes until a checkpoint.
fn last_write(file: &Path) -> Option<SystemTime> {
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    modified(file).max(modified(&with_suffix(file, "-wal")))
}

/// True if the target has the same file with the same logs, as after an interrupted merge.
fn is_duplicate(source: &Path, target: &Path) -> io::Result<bool> {
    if source.is_symlink() || !source.is_file() {
        return Ok(fs::read_link(source).is_ok_and(|link| fs::read_link(target).ok() == Some(link)));
    }
    for suffix in [""].iter().chain(&SIDECARS) {
        let [first, second] = [source, target].map(|path| with_suffix(path, suffix));
        if first.is_file() != second.is_file() || first.is_file() && !has_same_bytes(&first, &second)? {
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
    let (mut first, mut second) = (BufReader::new(first), BufReader::new(second));
    loop {
        let (left, right) = (first.fill_buf()?, second.fill_buf()?);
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
    let (mut open, mut files) = (Vec::from_iter(is_directory(root).then(PathBuf::new)), Vec::new());
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(root.join(&directory))? {
            let entry = entry?;
            let list = if entry.file_type()?.is_dir() { &mut open } else { &mut files };
            list.push(directory.join(entry.file_name()));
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
