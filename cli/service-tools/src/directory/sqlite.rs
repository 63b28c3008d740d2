//! Consistent copies of SQLite databases while applications write to them.
//!
//! SQLite itself makes them, including the changes in `-wal` and `-journal` files. It is linked into `pm` (the crate
//! `rusqlite`, with its own SQLite), which costs half a minute of compilation and 1.3 MB. The programs `sqlite3` or
//! `python3` would have to be installed on every machine, and an old one may not read a database that a newer SQLite
//! made.

use std::fs::{self, File, FileTimes};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, ErrorCode, OpenFlags};

use super::part::{FAILURES_MAX, FileFailure, Part};

/// The first bytes of a database.
const HEADER: &[u8] = b"SQLite format 3\0";
/// The size of a database is a multiple of this, the smallest page.
const PAGE_BYTES: u64 = 512;
/// The endings of files that belong to a database.
pub(crate) const SIDECARS: [&str; 3] = ["-wal", "-shm", "-journal"];
/// How long a copy waits for a transaction to end.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether a program may write to the databases while they are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Writers {
    Running,
    /// The files are a copy of one moment.
    Absent,
}

/// Copies of databases, which are deleted when this value is dropped.
pub(super) struct Copies {
    temp_dir: tempfile::TempDir,
    list: File,
    originals: File,
}

impl Copies {
    pub(super) fn new() -> io::Result<Self> {
        let temp_dir = tempfile::tempdir()?;
        fs::create_dir(temp_dir.path().join("copies"))?;
        Ok(Self {
            list: File::create(temp_dir.path().join("list"))?,
            originals: File::create(temp_dir.path().join("originals"))?,
            temp_dir,
        })
    }

    /// The directory with the copies, under the paths of their originals.
    pub(super) fn directory(&self) -> PathBuf {
        self.temp_dir.path().join("copies")
    }

    /// The file that lists the copies, for `tar`.
    pub(super) fn list(&self) -> PathBuf {
        self.temp_dir.path().join("list")
    }

    /// The file that lists what `tar` must leave out.
    pub(super) fn originals(&self) -> PathBuf {
        self.temp_dir.path().join("originals")
    }

    /// Copies the databases with these names below `root`. Returns those that are damaged or could not be copied: an
    /// archive gets their original files.
    pub(super) fn add_databases(&mut self, root: &Path, names: &[PathBuf], writers: Writers) -> Vec<FileFailure> {
        let mut failures = Vec::new();
        for name in names {
            let path = root.join(name);
            if is_database(&path)
                && let Err(error) = self.add(&path, name, writers)
                && path.exists()
                && failures.len() < FAILURES_MAX
            {
                failures.push(FileFailure { path: name.clone(), reason: error.to_string() });
            }
        }
        failures
    }

    fn add(&mut self, path: &Path, name: &Path, writers: Writers) -> io::Result<()> {
        // SQLite's copy has other bytes, and an application may have stored the checksum of an uploaded database.
        if writers == Writers::Absent && !has_pending_changes(path) {
            return check(path);
        }

        if name.as_os_str().as_bytes().contains(&b'\n') {
            return Err(io::Error::other("its name has a line break"));
        }

        let member = name.strip_prefix(".").unwrap_or(name);
        let copy = self.directory().join(member);
        fs::create_dir_all(copy.parent().unwrap_or(&copy))?;
        if let Err(error) = copy_database(path, &copy) {
            // The first error is the one to report.
            fs::remove_file(&copy).ok();
            return Err(error);
        }
        copy_attributes(path, &copy)?;

        for file in files_of_database(name) {
            let line = [file.as_os_str().as_bytes(), b"\n"].concat();
            self.originals.write_all(&line)?;
        }
        let list_entry = [member.as_os_str().as_bytes(), b"\0"].concat();
        self.list.write_all(&list_entry)
    }
}

/// The names of the databases in a part.
pub(super) fn databases_of(part: &Part) -> Vec<PathBuf> {
    let mut databases = Vec::new();
    let mut pending = vec![part.name.clone()];
    while let Some(directory) = pending.pop() {
        // Files that vanish in the meantime are not in the archive either.
        for entry in fs::read_dir(part.directory.join(&directory)).into_iter().flatten().flatten() {
            let name = directory.join(entry.file_name());
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                pending.push(name);
            } else if is_database(&entry.path()) {
                databases.push(name);
            }
        }
    }
    databases
}

/// The path of a database, and the paths of the files that can belong to it.
pub(super) fn files_of_database(path: &Path) -> impl Iterator<Item = PathBuf> {
    [""].into_iter().chain(SIDECARS).map(move |suffix| with_suffix(path, suffix))
}

/// The path of a file that belongs to a database.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

pub(super) fn is_database(path: &Path) -> bool {
    let Ok(metadata) = fs::symlink_metadata(path) else {
        return false;
    };
    let is_candidate = metadata.is_file() && metadata.len() > 0 && metadata.len().is_multiple_of(PAGE_BYTES);
    let mut header = [0; HEADER.len()];
    is_candidate && File::open(path).is_ok_and(|mut file| file.read_exact(&mut header).is_ok()) && header == HEADER
}

/// True if a database is not complete without its `-wal` or `-journal` file.
fn has_pending_changes(path: &Path) -> bool {
    let has_content = |suffix: &str| fs::metadata(with_suffix(path, suffix)).is_ok_and(|file| file.len() > 0);
    has_content("-wal") || has_content("-journal")
}

/// Copies a database as it is between two transactions, and checks the copy.
fn copy_database(from: &Path, to: &Path) -> io::Result<()> {
    // Reads the file into the page cache, which makes the copy faster: meanwhile, the application may have to wait
    // with its writes.
    io::copy(&mut File::open(from)?, &mut io::sink())?;

    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let source = Connection::open_with_flags(from, flags).map_err(io::Error::other)?;
    source.busy_timeout(TRANSACTION_TIMEOUT).map_err(io::Error::other)?;
    let mut copy = Connection::open(to).map_err(io::Error::other)?;
    // After a power cut, the copy is useless anyway.
    copy.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = OFF;").map_err(io::Error::other)?;

    // In a single step, because a copy in several steps would start again at each write.
    let step = Backup::new(&source, &mut copy).and_then(|backup| backup.step(-1));
    match step.map_err(io::Error::other)? {
        StepResult::Done => {}
        _ => return Err(io::Error::other("the application has locked it for a minute")),
    }

    drop(copy);
    check(to)
}

/// Checks a database without pending changes, and neither changes nor creates any file.
fn check(path: &Path) -> io::Result<()> {
    let escaped: Vec<String> = path.as_os_str().as_bytes().iter().map(|byte| format!("%{byte:02X}")).collect();
    let uri = format!("file:{}?immutable=1", escaped.concat());
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_URI;
    let copy = Connection::open_with_flags(uri, flags).map_err(io::Error::other)?;

    match copy.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0)) {
        Ok(answer) if answer == "ok" => Ok(()),
        Ok(answer) => Err(io::Error::other(format!("it is damaged: {answer}"))),
        Err(error) => match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
                Err(io::Error::other(format!("it is damaged: {error}")))
            }
            // The database needs functions or collations that only the application has.
            _ => Ok(()),
        },
    }
}

fn copy_attributes(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = fs::metadata(from)?;
    chown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    let times = FileTimes::new().set_modified(metadata.modified()?);
    File::options().write(true).open(to)?.set_times(times)?;
    fs::set_permissions(to, metadata.permissions())
}
