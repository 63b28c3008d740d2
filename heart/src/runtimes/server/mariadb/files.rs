//! Reads the size and the last change of a MariaDB's databases from their files.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use common::time::Timestamp;

/// The server's own databases, which change at each start.
const SYSTEM_DATABASES: [&str; 3] = ["mysql", "performance_schema", "sys"];
/// The table with the procedures and functions of all databases.
const ROUTINES_FILE: &str = "mysql/proc.MAD";

/// The bytes of all tables.
pub(super) fn size(data: &Path) -> io::Result<u64> {
    Ok(database_files(data)?.iter().map(Metadata::len).sum())
}

/// The last change of a table or a definition. The server must have shut down, so that its files have every change.
pub(super) fn last_change(data: &Path) -> io::Result<Timestamp> {
    let mut files = database_files(data)?;
    files.push(fs::metadata(data.join(ROUTINES_FILE))?);

    let seconds = files.iter().map(Metadata::ctime).max().unwrap_or_default();
    // The time is rounded up.
    Ok(Timestamp((seconds.unsigned_abs() + 1) * 1_000))
}

/// The directories of the databases, and their files. A directory changes when a table is dropped or renamed.
fn database_files(data: &Path) -> io::Result<Vec<Metadata>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if !entry.file_type()?.is_dir() || SYSTEM_DATABASES.iter().any(|name| entry.file_name() == *name) {
            continue;
        }

        found.push(entry.metadata()?);
        for file in fs::read_dir(entry.path())? {
            found.push(file?.metadata()?);
        }
    }
    Ok(found)
}
