//! Writes the archive of a directory, as an export or a backup. A bad file is reported, and does not stop the others.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use common::api::backups::{BackupReport, BackupWarning, FileConsistency};
use common::freeze::SOCKET_VARIABLE;

use super::part::{FileFailure, Part};
use super::sqlite::{Copies, Writers};
use super::{archive, copy_error, moment};
use crate::database::print_notice;
use crate::error::ToolError;
use crate::{failed, report};

/// The faults of a file, in order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum FileFault {
    /// SQLite databases that are damaged or locked. The archive has their bytes.
    Damaged,
    /// Also files that cannot be read. The archive lacks them.
    Unreadable,
}

/// The faults of the files in an archive, each with its reason.
#[derive(Default)]
pub(super) struct BadFiles(BTreeMap<PathBuf, (FileFault, String)>);

impl BadFiles {
    fn add(&mut self, fault: FileFault, failures: Vec<FileFailure>) {
        for FileFailure { path, reason } in failures {
            self.0.insert(path.strip_prefix(".").unwrap_or(&path).to_owned(), (fault, reason));
        }
    }

    /// Fails for a file whose fault is greater than the tolerated one. Otherwise, returns a warning for each file.
    pub(super) fn into_warnings(self, tolerated: Option<FileFault>) -> Result<Vec<BackupWarning>, ToolError> {
        let mut warnings = Vec::new();
        for (path, (fault, reason)) in self.0 {
            let file = path.display().to_string();
            if file.is_empty() {
                return Err(failed(format!("could not read the directory: {reason}")));
            }

            let message = match (fault, Some(fault) <= tolerated) {
                (FileFault::Damaged, true) => format!("The SQLite database `{file}` is stored as it is: {reason}."),
                (FileFault::Unreadable, true) => format!("`{file}` could not be read, and is left out: {reason}."),
                (FileFault::Damaged, false) => {
                    return Err(failed(format!("could not copy the SQLite database `{file}`: {reason}")));
                }
                (FileFault::Unreadable, false) => return Err(failed(format!("could not read `{file}`: {reason}"))),
            };
            warnings.push(BackupWarning { file: Some(file), message });
        }
        Ok(warnings)
    }
}

/// Writes an archive to standard output. If that lacks a file, the command fails, because a script might delete the
/// original next.
pub(super) fn export(path: &Path) -> Result<(), ToolError> {
    let bad_files = pack(path, Writers::Running, io::stdout().lock())?;
    for warning in bad_files.into_warnings(Some(FileFault::Damaged))? {
        print_notice(&warning.message);
    }
    Ok(())
}

/// Writes an archive of one moment to standard output, if that is possible, and reports on it.
pub(super) fn back_up(path: &Path, tolerated: Option<FileFault>) -> Result<(), ToolError> {
    let scratch = tempfile::tempdir().map_err(copy_error)?;
    let copy = scratch.path().join("files");
    let is_local = crate::directories()?.iter().any(|local| local == path);
    let copied = if !is_local {
        Err(io::Error::other("they are on shared storage"))
    } else if std::env::var_os(SOCKET_VARIABLE).is_none() {
        Err(io::Error::other("their node has no sandboxes"))
    } else {
        moment::copy(path, &copy)
    };

    let (consistency, bad_files) = match copied {
        Ok(frozen) => {
            let mut bad_files = pack(&copy, Writers::Absent, io::stdout().lock())?;
            bad_files.add(FileFault::Unreadable, frozen.unreadable);
            (FileConsistency::Frozen(frozen.duration), bad_files)
        }
        Err(error) => {
            drop(scratch);
            (FileConsistency::Live(error.to_string()), pack(path, Writers::Running, io::stdout().lock())?)
        }
    };

    let warnings = bad_files.into_warnings(tolerated)?;
    if tolerated.is_none() {
        // Such a leader reads only the consistency.
        return writeln!(io::stderr(), "{}", serde_json::json!(consistency)).map_err(copy_error);
    }
    report::print(BackupReport { consistency: Some(consistency), warnings })
}

/// Writes an archive with every file that can be read.
pub(super) fn pack(path: &Path, writers: Writers, output: impl Write) -> Result<BadFiles, ToolError> {
    let part = Part::all_of(path);
    let mut copies = Copies::new().map_err(copy_error)?;

    let mut bad_files = BadFiles::default();
    bad_files.add(FileFault::Damaged, copies.add_databases_of(&part, writers));
    bad_files.add(FileFault::Unreadable, archive::pack(&[part], &copies, output)?);
    Ok(bad_files)
}
