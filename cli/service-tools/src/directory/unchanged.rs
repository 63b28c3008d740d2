//! Leaves the files that the live directory has too out of the copy of a former primary.
//!
//! ```text
//! fingerprint, on the new primary ─► compare, on the former primary ─► a list in each directory ─► send skips them
//! ```
//! The list travels with the copy. Before such a copy becomes live, it gets these files from the live directory. Hard
//! links would be simpler, but a later write to a live file would then change the copy too.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader, BufWriter, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Component, Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use walkdir::WalkDir;
use xxhash_rust::xxh3::Xxh3;

use super::copy_error;
use super::kept::{OWNER_PERMISSIONS, sync};
use super::moment::{LeftOut, check_room, disk_bytes, has_attributes, read, write};
use super::sqlite::is_database;
use crate::error::ToolError;

/// The list of the files that a copy lacks, at the top of that copy.
pub(super) const LIST_FILE: &str = ".paasmaker-unchanged";
/// A directory of this size is copied whole. It costs little, and its copy then never depends on the live files.
const WHOLE_MAX_BYTES: u64 = 32 << 20;
/// The most names in a message.
const NAMES_SHOWN: usize = 3;

/// A file, with everything that its copy must have too.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Fingerprint {
    /// The path below its directory.
    name: OsString,
    size: u64,
    mode: u32,
    modified: SystemTime,
    hash: u128,
}

impl Fingerprint {
    fn of(directory: &Path, name: &Path) -> io::Result<Self> {
        let mut file = File::open(directory.join(name))?;
        let metadata = file.metadata()?;
        let mut hasher = Xxh3::new();
        io::copy(&mut file, &mut hasher)?;

        let modified = metadata.modified()?;
        Ok(Self { name: name.into(), size: metadata.len(), mode: metadata.mode(), modified, hash: hasher.digest128() })
    }

    /// True if a directory has this file unchanged.
    fn is_in(&self, directory: &Path) -> bool {
        let name = Path::new(&self.name);
        let is_candidate = name.components().all(|part| matches!(part, Component::Normal(_)))
            && fs::symlink_metadata(directory.join(name)).is_ok_and(|file| file.is_file() && file.len() == self.size);
        is_candidate && Self::of(directory, name).is_ok_and(|found| found == *self)
    }
}

/// Prints the name of a directory and a [`Fingerprint`] for each file that can be read.
pub(crate) fn print_fingerprints(directories: &[PathBuf]) -> Result<(), ToolError> {
    let mut output = BufWriter::new(io::stdout().lock());
    write_fingerprints(directories, &mut output).and_then(|()| output.flush()).map_err(copy_error)
}

fn write_fingerprints(directories: &[PathBuf], output: &mut impl io::Write) -> io::Result<()> {
    for directory in directories {
        // The application keeps running. A file that is missing here is only copied once more.
        let files = WalkDir::new(directory).into_iter().flatten().filter(|entry| entry.file_type().is_file());
        for file in files {
            let name = file.path().strip_prefix(directory).map_err(io::Error::other)?;
            if let Ok(fingerprint) = Fingerprint::of(directory, name) {
                write(output, &(directory.file_name(), fingerprint))?;
            }
        }
    }
    Ok(())
}

/// Writes the list of each directory by the fingerprints on standard input. Prints the time of the last write, in
/// milliseconds.
pub(crate) fn compare(directories: &[PathBuf]) -> Result<(), ToolError> {
    let last_write = write_lists(directories, &mut io::stdin().lock()).map_err(copy_error)?;
    let milliseconds = last_write.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    writeln!(io::stdout(), "{milliseconds}").map_err(copy_error)
}

fn write_lists(directories: &[PathBuf], input: &mut impl BufRead) -> io::Result<SystemTime> {
    let mut last_write = UNIX_EPOCH;
    let mut lists = HashMap::new();
    for directory in directories {
        host::remove_file_if_present(&directory.join(LIST_FILE))?;
        last_write = last_write.max(last_write_in(directory)?);

        // A full disk only costs a larger copy.
        if host::directory_size(directory) > WHOLE_MAX_BYTES && check_room(directory, 0).is_ok() {
            let list = BufWriter::new(File::create(directory.join(LIST_FILE))?);
            lists.insert(directory.file_name().map(OsString::from), (directory, list));
        }
    }

    while !input.fill_buf()?.is_empty() {
        let (directory_name, fingerprint): (Option<OsString>, Fingerprint) = read(input)?;
        if let Some((directory, list)) = lists.get_mut(&directory_name)
            && can_leave_out(&directory.join(&fingerprint.name))
            && fingerprint.is_in(directory)
        {
            write(list, &fingerprint)?;
        }
    }

    lists.into_values().try_for_each(|(_, mut list)| list.flush())?;
    Ok(last_write)
}

/// The time of the last change of a file. Directories do not count, because the list changes one.
fn last_write_in(directory: &Path) -> io::Result<SystemTime> {
    let mut last_write = UNIX_EPOCH;
    for entry in WalkDir::new(directory) {
        let metadata = entry?.metadata()?;
        if !metadata.is_dir() {
            last_write = last_write.max(metadata.modified()?);
        }
    }
    Ok(last_write)
}

/// True for a file that a plain copy can restore, and that is not sure to change in the live directory.
fn can_leave_out(path: &Path) -> bool {
    let is_writable = |parent: Metadata| parent.mode() & OWNER_PERMISSIONS == OWNER_PERMISSIONS;
    path.file_name().is_some_and(|name| name != LIST_FILE)
        && path.symlink_metadata().is_ok_and(|file| file.is_file() && file.nlink() == 1)
        && path.parent().is_some_and(|parent| parent.metadata().is_ok_and(is_writable))
        && has_attributes(path).is_ok_and(|has_any| !has_any)
        && !is_database(path)
}

fn read_list(directory: &Path) -> io::Result<Vec<Fingerprint>> {
    let mut input = match File::open(directory.join(LIST_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        file => BufReader::new(file?),
    };

    let mut list = Vec::new();
    while !input.fill_buf()?.is_empty() {
        list.push(read(&mut input)?);
    }
    Ok(list)
}

/// Reads the lists that [`compare`] has written.
pub(super) fn read_left_out(directories: &[PathBuf]) -> io::Result<LeftOut> {
    let mut left_out = LeftOut::default();
    for directory in directories {
        let top = Path::new(".").join(directory.file_name().unwrap_or_default());
        for file in read_list(directory)? {
            left_out.names.insert(top.join(file.name));
            left_out.bytes += disk_bytes(file.size);
        }
    }
    Ok(left_out)
}

/// Adds the files that a copy has left out. Fails if the live directory no longer has them as they were.
pub(super) fn complete(copy: &Path, live: &Path) -> io::Result<()> {
    if !copy.join(LIST_FILE).exists() {
        return Ok(());
    }

    let mut needed = read_list(copy)?;
    // An earlier attempt may have added some.
    needed.retain(|file| !file.is_in(copy));
    let changed: Vec<&Fingerprint> = needed.iter().filter(|file| !file.is_in(live)).collect();
    if !changed.is_empty() {
        return Err(outdated(&changed));
    }
    check_room(copy, needed.iter().map(|file| file.size).sum())?;

    for file in &needed {
        let target = copy.join(&file.name);
        host::remove_file_if_present(&target)?;
        fs::copy(live.join(&file.name), &target)?;
        File::open(&target)?.set_modified(file.modified)?;
        if !file.is_in(copy) {
            return Err(outdated(&[file]));
        }
    }

    sync(copy)?;
    fs::remove_file(copy.join(LIST_FILE))
}

fn outdated(files: &[&Fingerprint]) -> io::Error {
    let names: Vec<String> = files.iter().take(NAMES_SHOWN).map(|file| format!("`{}`", file.name.display())).collect();
    io::Error::other(format!(
        "this copy has only the files that differed at the takeover, and the application has since changed or deleted \
         {} of the others, such as {}: `pm service losses --restore` adds its files to the live ones instead",
        files.len(),
        names.join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use super::super::moment::tests::shell;
    use super::*;

    /// The old and the live directory after a takeover, and the copy of the old one without its unchanged files.
    fn rescue(root: &Path) -> [PathBuf; 3] {
        shell(
            root,
            "mkdir -p old/data/photos live; cd old/data; head -c 40M /dev/urandom >photos/large; echo first >edited
            cp -a . ../../live/data; echo late >photos/lost; echo other 1<>edited; touch -r ../../live/data/edited edited",
        );
        let [old, live, copy] = ["old/data", "live/data", "copy"].map(|name| root.join(name));

        let mut fingerprints = Vec::new();
        write_fingerprints(std::slice::from_ref(&live), &mut fingerprints).unwrap();
        write_lists(std::slice::from_ref(&old), &mut &*fingerprints).unwrap();

        let left_out = read_left_out(std::slice::from_ref(&old)).unwrap();
        assert_eq!(left_out.names, [PathBuf::from("./data/photos/large")].into());
        shell(root, "cp -a old/data copy; rm copy/photos/large");
        [old, live, copy]
    }

    /// K1
    #[test]
    fn copy_has_only_what_differs_and_is_completed_from_the_live_files() {
        let root = tempfile::tempdir().unwrap();
        let [old, live, copy] = rescue(root.path());

        complete(&copy, &live).unwrap();

        let list = r"find . -type f -not -name '.paasmaker*' -printf '%p %M %T@\n' -exec md5sum {} + | sort";
        assert_eq!(shell(&copy, list), shell(&old, list));
        assert!(!copy.join(LIST_FILE).exists());
    }

    #[test]
    fn copy_is_not_completed_with_files_that_have_changed_since() {
        let root = tempfile::tempdir().unwrap();
        let [_, live, copy] = rescue(root.path());
        shell(&live, "echo changed 1<>photos/large");

        let error = complete(&copy, &live).unwrap_err();

        assert!(error.to_string().contains("1 of the others, such as `photos/large`"), "{error}");
        assert!(copy.join(LIST_FILE).exists());
    }
}
