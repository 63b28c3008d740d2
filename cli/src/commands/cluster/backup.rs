//! Opens backups of the cluster for the client, which cannot read the state inside them.

pub(crate) mod check;
pub(crate) mod source;

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use client::error::{CommandError, CommandResult, code};
use pacemaker::ClusterBackup;

/// Reads and checks a backup. Returns the number of its missing packages.
pub(crate) fn verify(path: &Path, action: &str) -> CommandResult<usize> {
    let file = File::open(path).map_err(|error| CommandError::file(action, &error))?;
    let backup = ClusterBackup::read(BufReader::new(file), None)
        .map_err(|error| CommandError::new(code::FILE, action, host::error_chain(&error)))?;
    Ok(backup.missing_packages())
}
