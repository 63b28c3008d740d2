//! Writes the export or the backup of a directory. A bad file is reported, and does not stop the others.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use common::api::backups::{BackupReport, BackupWarning, FileConsistency};
use common::file_backups::EarlierPack;
use common::freeze::SOCKET_VARIABLE;

use super::moment::BackupSource;
use super::part::{FileFailure, Part};
use super::sqlite::{Copies, Writers, databases_of};
use super::{archive, copy_error, kept, moment};
use crate::database::print_notice;
use crate::error::ToolError;
use crate::{failed, report};

/// The bytes of a pack that are written at once.
const OUTPUT_BUFFER_BYTES: usize = 256 * 1024;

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

/// Writes a backup to standard output, of one moment if that is possible, and reports on it. Standard input lists the
/// earlier packs that it may refer to.
pub(super) fn back_up(path: &Path, tolerated: Option<FileFault>) -> Result<(), ToolError> {
    let is_local = crate::directories()?.iter().any(|local| local == path);
    let obstacle = if !is_local {
        Some("they are on shared storage")
    } else if std::env::var_os(SOCKET_VARIABLE).is_none() {
        Some("their node has no sandboxes")
    } else {
        None
    };

    let offer = io::read_to_string(io::stdin()).map_err(copy_error)?;
    let (consistency, bad_files) = if offer.is_empty() {
        write_archive(path, obstacle)?
    } else {
        write_pack(path, &offer, obstacle).map_err(copy_error)?
    };

    let warnings = bad_files.into_warnings(tolerated)?;
    report::print(BackupReport { consistency: Some(consistency), warnings })
}

fn write_pack(live: &Path, offer: &str, obstacle: Option<&str>) -> io::Result<(FileConsistency, BadFiles)> {
    let earlier: Vec<EarlierPack> = serde_json::from_str(offer)?;
    let source = BackupSource { live, index: &kept::backup_index(live)?, earlier: &earlier, obstacle };
    let outcome = moment::write_pack(&source, BufWriter::with_capacity(OUTPUT_BUFFER_BYTES, io::stdout().lock()))?;

    let mut bad_files = BadFiles::default();
    bad_files.add(FileFault::Damaged, outcome.damaged);
    bad_files.add(FileFault::Unreadable, outcome.unreadable);
    Ok((outcome.consistency, bad_files))
}

/// Upgrade from format 7: its pacemakers can only read a whole archive, so no packs are offered while one is left.
fn write_archive(path: &Path, obstacle: Option<&str>) -> Result<(FileConsistency, BadFiles), ToolError> {
    let scratch = tempfile::tempdir().map_err(copy_error)?;
    let copy = scratch.path().join("files");
    let copied = match obstacle {
        Some(reason) => Err(io::Error::other(reason)),
        None => moment::copy(path, &copy),
    };

    match copied {
        Ok(frozen) => {
            let mut bad_files = pack(&copy, Writers::Absent, io::stdout().lock())?;
            bad_files.add(FileFault::Unreadable, frozen.unreadable);
            Ok((FileConsistency::Frozen(frozen.duration), bad_files))
        }
        Err(error) => {
            drop(scratch);
            Ok((FileConsistency::Live(error.to_string()), pack(path, Writers::Running, io::stdout().lock())?))
        }
    }
}

/// Writes an archive with every file that can be read.
pub(super) fn pack(path: &Path, writers: Writers, output: impl Write) -> Result<BadFiles, ToolError> {
    let part = Part::all_of(path);
    let mut copies = Copies::new().map_err(copy_error)?;

    let mut bad_files = BadFiles::default();
    bad_files.add(FileFault::Damaged, copies.add_databases(path, &databases_of(&part), writers));
    bad_files.add(FileFault::Unreadable, archive::pack(&[part], &copies, output)?);
    Ok(bad_files)
}
