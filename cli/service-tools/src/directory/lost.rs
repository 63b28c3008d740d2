//! Finds the files that only the copy of a former primary has, and adds them to the live directory.

use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use common::api::losses::LostFiles;
use common::time::Timestamp;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use walkdir::WalkDir;

use super::kept::{KeptFiles, sync};
use super::sqlite::{SIDECARS, is_database};
use super::unchanged::LIST_FILE;
use crate::error::ToolError;
use crate::{ClientTask, failed};

/// A file this much older than the lost interval still counts, because the old machine's clock may have been behind.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// The names of [`LostFiles`], which need not be text.
#[derive(Debug, Default)]
struct Differences {
    missing: Vec<PathBuf>,
    changed: Vec<PathBuf>,
    older: Vec<PathBuf>,
}

/// Prints the differences as JSON, after it has restored the missing files if the task says so.
pub(super) fn run(task: ClientTask, files: &KeptFiles, number: u64, since: Timestamp) -> Result<(), ToolError> {
    let copy = files.replaced_path(number);
    let since = UNIX_EPOCH + Duration::from_millis(since.0);
    let differences =
        compare(&copy, files.live(), since).map_err(|error| failed(format!("could not read the copy: {error}")))?;

    if task == ClientTask::RestoreLost {
        restore_all(files, &copy, &differences.missing)?;
    }

    let Differences { missing, changed, older } = differences;
    let [missing, changed, older] =
        [missing, changed, older].map(|names| names.iter().map(|name| name.display().to_string()).collect());
    writeln!(io::stdout(), "{}", serde_json::json!(LostFiles { missing, changed, older }))
        .map_err(|error| failed(format!("could not write the names of the files: {error}")))
}

fn compare(copy: &Path, live: &Path, since: SystemTime) -> io::Result<Differences> {
    let mut differences = Differences::default();
    for entry in WalkDir::new(copy).sort_by_file_name() {
        let entry = entry?;
        let name = entry.path().strip_prefix(copy).map_err(io::Error::other)?;
        let is_data = entry.file_type().is_file() || entry.file_type().is_symlink();
        if !is_data || name == Path::new(LIST_FILE) {
            continue;
        }

        let old = entry.path().symlink_metadata()?;
        let is_recent = old.modified()? + CLOCK_TOLERANCE >= since;
        let is_missing = match live.join(name).symlink_metadata() {
            Ok(current) if is_same(&current, &old) => continue,
            Ok(_) => false,
            Err(error) => error.kind() == io::ErrorKind::NotFound && !belongs_to_database(&live.join(name)),
        };
        match (is_missing, is_recent) {
            (true, true) => differences.missing.push(name.to_owned()),
            (true, false) => differences.older.push(name.to_owned()),
            (false, true) => differences.changed.push(name.to_owned()),
            // The standby had this version, and the application has changed it since.
            (false, false) => {}
        }
    }
    Ok(differences)
}

fn is_same(first: &Metadata, second: &Metadata) -> bool {
    let has_same_time = (first.mtime(), first.mtime_nsec()) == (second.mtime(), second.mtime_nsec());
    first.len() == second.len() && (has_same_time || (first.is_symlink() && second.is_symlink()))
}

/// True for the journal of a live SQLite database. An old journal would damage that database.
fn belongs_to_database(path: &Path) -> bool {
    let path = path.to_string_lossy();
    SIDECARS.iter().filter_map(|suffix| path.strip_suffix(suffix)).any(|database| is_database(Path::new(database)))
}

fn restore_all(files: &KeptFiles, copy: &Path, names: &[PathBuf]) -> Result<(), ToolError> {
    files.with_scratch(|scratch| {
        for name in names {
            restore(copy, files.live(), name, &scratch.join("file"))
                .map_err(|error| failed(format!("could not bring back `{}`: {error}", name.display())))?;
        }
        sync(files.live()).map_err(|error| failed(format!("could not write to the disk: {error}")))
    })
}

/// Adds one file to the live directory, complete or not at all. It never replaces a file.
fn restore(copy: &Path, live: &Path, name: &Path, partial: &Path) -> io::Result<()> {
    let parents: Vec<&Path> = name.ancestors().skip(1).take_while(|parent| !live.join(parent).exists()).collect();
    for parent in parents.into_iter().rev() {
        fs::create_dir_all(live.join(parent))?;
        copy_owner(&copy.join(parent), &live.join(parent))?;
    }

    let source = copy.join(name);
    let metadata = source.symlink_metadata()?;
    if metadata.is_symlink() {
        symlink(fs::read_link(&source)?, partial)?;
    } else {
        fs::copy(&source, partial)?;
        File::open(partial)?.set_modified(metadata.modified()?)?;
    }
    copy_owner(&source, partial)?;

    match renameat_with(CWD, partial, CWD, live.join(name), RenameFlags::NOREPLACE) {
        // The application has just created a file with this name.
        Err(Errno::EXIST) => fs::remove_file(partial),
        renamed => Ok(renamed?),
    }
}

fn copy_owner(from: &Path, to: &Path) -> io::Result<()> {
    // With volumes, this runs as root of a user namespace. Otherwise, all files belong to the application's user.
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let metadata = from.symlink_metadata()?;
    lchown(to, Some(metadata.uid()), Some(metadata.gid()))
}

#[cfg(test)]
mod tests {
    use super::super::moment::tests::shell;
    use super::*;

    /// K2
    #[test]
    fn only_missing_files_of_the_lost_interval_come_back() {
        let root = tempfile::tempdir().unwrap();
        shell(
            root.path(),
            r"mkdir -p copy/new/folder live; cd copy
            { printf 'SQLite format 3\0'; head -c 496 /dev/zero; } >db; echo same >same; cp -a db same ../live
            echo lost >new/folder/lost; ln -s same link; echo old >edited; echo newer >../live/edited; : >db-wal
            touch -d '1 day ago' deleted",
        );
        let copy = root.path().join("copy");
        let files = KeptFiles::open(&root.path().join("live")).unwrap();

        let found = compare(&copy, files.live(), SystemTime::now()).unwrap();
        restore_all(&files, &copy, &found.missing).unwrap();

        assert_eq!(found.missing, ["link", "new/folder/lost"].map(PathBuf::from));
        assert_eq!(found.changed, ["db-wal", "edited"].map(PathBuf::from));
        assert_eq!(found.older, [PathBuf::from("deleted")]);
        assert_eq!(shell(files.live(), "cat link new/folder/lost edited; ls -d d*"), "same\nlost\nnewer\ndb\n");
        assert!(compare(&copy, files.live(), SystemTime::now()).unwrap().missing.is_empty());
    }
}
