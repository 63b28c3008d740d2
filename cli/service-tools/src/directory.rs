//! Backups, restores and imports of a directory service.
//!
//! ```text
//! backup             the changed blocks of one moment, and a list of all files ─► standard output
//! export             copies of SQLite databases, all other files ─► tar ─► gzip ─► standard output
//! restore, import    standard input ─► unpacked next to the live files, checked ─► renamed into place
//! ```

mod archive;
mod browse;
mod export;
mod kept;
mod lost;
mod merge;
mod moment;
mod part;
pub(crate) mod prune;
pub(crate) mod schemas;
mod sqlite;
pub(crate) mod transfer;
pub(crate) mod unchanged;

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use common::time::Timestamp;
use walkdir::WalkDir;

pub(crate) use self::export::FileFault;
use self::kept::KeptFiles;
pub(crate) use self::kept::sync;
pub(crate) use self::sqlite::{SIDECARS, with_suffix};
use super::{ClientTask, DataSelector, failed};
use crate::database::test_restore::print_contents;
use crate::error::ToolError;

pub(super) fn run(task: ClientTask, path: &Path, selector: &DataSelector) -> Result<(), ToolError> {
    match (task, selector.with, selector.keep) {
        (ClientTask::Shell, copy, _) => {
            let path = match copy {
                Some(number) => open(path)?.replaced_path(number),
                None => path.to_owned(),
            };
            let error = Command::new("bash").current_dir(path).exec();
            Err(failed(format!("could not start bash: {error}")))
        }
        (ClientTask::List | ClientTask::Read, ..) => {
            browse::run(task, path).map_err(|error| failed(format!("could not read that path: {error}")))
        }
        (ClientTask::Export, ..) => export::export(path),
        (ClientTask::Backup, ..) => export::back_up(path, selector.tolerate),
        (ClientTask::Import, ..) => import(path),
        (ClientTask::Load, _, Some(number)) => open(path)?.load(number, unpack),
        (ClientTask::Load, Some(kept), None) => {
            let files = open(path)?;
            unchanged::complete(&files.replaced_path(kept), files.live()).map_err(replace_error)
        }
        (ClientTask::Test, ..) => open(path)?.with_scratch(|scratch| {
            unpack(scratch)?;
            let files = count_files(scratch).map_err(|error| failed(format!("could not count the files: {error}")))?;
            print_contents(&[(files, "file")])
        }),
        (ClientTask::Swap, Some(kept), Some(number)) => {
            let files = open(path)?;
            unchanged::complete(&files.replaced_path(kept), files.live()).map_err(replace_error)?;
            files.swap(kept, number).map_err(replace_error)?;
            print_size(&files, number)
        }
        (ClientTask::ListLost | ClientTask::RestoreLost, Some(copy), _) => {
            lost::run(task, &open(path)?, copy, Timestamp(selector.since.unwrap_or_default()))
        }
        (ClientTask::Discard, Some(kept), _) => {
            open(path)?.discard(kept).map_err(|error| failed(format!("could not delete the old files: {error}")))
        }
        (ClientTask::Load | ClientTask::Swap | ClientTask::Discard, ..) => {
            Err(failed("`--with` and `--keep` must choose the files"))
        }
        _ => Err(failed("the service is a directory: use `pm service export` and `import`")),
    }
}

/// Replaces only the files that are in the archive.
fn import(path: &Path) -> Result<(), ToolError> {
    let files = open(path)?;
    files.with_scratch(|scratch| {
        let [new, old] = ["new", "old"].map(|name| scratch.join(name));
        fs::create_dir(&new).and_then(|()| fs::create_dir(&old)).map_err(replace_error)?;
        unpack(&new)?;
        merge::merge(&new, files.live(), &old)
    })
}

fn unpack(directory: &Path) -> Result<(), ToolError> {
    archive::unpack(io::stdin().lock(), directory)
}

/// The number of files and links below a directory.
fn count_files(directory: &Path) -> io::Result<u64> {
    let mut count = 0;
    for entry in WalkDir::new(directory) {
        count += u64::from(!entry?.file_type().is_dir());
    }
    Ok(count)
}

fn open(path: &Path) -> Result<KeptFiles, ToolError> {
    KeptFiles::open(path).map_err(|error| failed(format!("could not open the directory: {error}")))
}

fn print_size(files: &KeptFiles, number: u64) -> Result<(), ToolError> {
    writeln!(io::stdout(), "{}", host::directory_size(&files.replaced_path(number)))
        .map_err(|error| failed(format!("could not write the size of the old files: {error}")))
}

#[expect(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
fn copy_error(error: io::Error) -> ToolError {
    failed(format!("could not copy the files: {error}"))
}

#[expect(clippy::needless_pass_by_value, reason = "as `map_err` gives it")]
fn replace_error(error: io::Error) -> ToolError {
    failed(format!("could not replace the files: {error}"))
}

#[cfg(test)]
mod tests;
