//! Copies all directories of an application to another machine: for a move, for a standby, or to rescue what a former
//! primary has written.
//!
//! ```text
//! send, send-round ─► receive, receive-round ─► a complete copy ─► receive, take-over ─► the live directories
//! ```

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use common::assignment::{REPLACED_FILES, TEMPORARY_COPY, copy_directory, service_of_directory};
use host::remove_if_present;

use super::kept::{KeptFiles, all_replaced, force_rename, sync};
use super::moment::LeftOut;
use super::moment::{self, Selection, StoredCopy};
use super::part::Part;
use super::unchanged::read_left_out;
use super::{copy_error, replace_error, unpack};
use crate::error::ToolError;
use crate::{ClientTask, DataSelector, failed};

/// Bits that turn the ID of a tree into the numbers of its files, and of the files that they replace.
const ARRIVED_BIT: u64 = 1 << 53;
const OUTDATED_BIT: u64 = 1 << 54;

pub(crate) fn run(task: ClientTask, paths: &[PathBuf], selector: &DataSelector) -> Result<(), ToolError> {
    let first = paths.first().ok_or_else(|| failed("the application has no directory service"))?;
    let replaced = all_replaced(first).map_err(copy_error)?;
    let number = selector.with.unwrap_or(TEMPORARY_COPY);
    let root = replaced.join(copy_directory(number));

    let input = io::stdin().lock();
    let output = io::BufWriter::new(io::stdout().lock());
    let mut parts: Vec<Part> = paths.iter().filter_map(|path| Part::named(path)).collect();
    match task {
        ClientTask::SendRound => {
            let frozen = moment::send_round(parts, &root, input, output).map_err(copy_error)?;
            // The leader reads the last line.
            return writeln!(io::stderr(), "{}", frozen.as_millis()).map_err(copy_error);
        }
        ClientTask::Send => {
            if selector.keep.is_none() {
                parts.extend(replaced_parts(&replaced).map_err(copy_error)?);
            }
            let earlier_parts = paths
                .iter()
                .flat_map(|path| selector.also.iter().map(|number| replaced_name(path, *number)))
                .filter_map(|name| Some(Part { directory: replaced.parent()?.to_owned(), name }))
                .filter(|part| part.path().exists());
            parts.extend(earlier_parts);

            let is_rescue = selector.keep.is_some();
            let left_out = if is_rescue { read_left_out(paths).map_err(copy_error)? } else { LeftOut::default() };
            moment::send_move(Selection { parts, left_out }, &root, input, output).map_err(copy_error)?;

            // The agent must start nothing here from now on. It must remember that even after a power cut, because
            // another machine will soon have the files.
            return sync(&replaced).map_err(|error| failed(format!("could not write to the disk: {error}")));
        }
        _ => drop((input, output)),
    }

    let copy = StoredCopy::open(&root).map_err(copy_error)?;
    let copy = if selector.keep.is_some() { copy.leaving_half() } else { copy };
    if number != TEMPORARY_COPY {
        return receive(task, &copy, paths, selector);
    }

    copy.clear().map_err(copy_error)?;
    let received = receive(task, &copy, paths, selector);
    // Runs even after a failure.
    let cleared = copy.clear().map_err(copy_error);
    received.and(cleared)
}

/// The files that restores have replaced in each directory.
fn replaced_parts(replaced: &Path) -> io::Result<Vec<Part>> {
    let mut parts = Vec::new();
    for entry in fs::read_dir(replaced)? {
        let name = entry?.file_name();
        if !name.as_encoded_bytes().starts_with(b"@") {
            parts.extend(Part::named(replaced).map(|part| Part { name: part.name.join(name), ..part }));
        }
    }
    Ok(parts)
}

/// The name in a copy of the files that are kept under a number next to a directory.
fn replaced_name(directory: &Path, number: u64) -> PathBuf {
    Path::new(".").join(REPLACED_FILES).join(directory.file_name().unwrap_or_default()).join(number.to_string())
}

fn receive(task: ClientTask, copy: &StoredCopy, paths: &[PathBuf], selector: &DataSelector) -> Result<(), ToolError> {
    // Parts of the copy may have moved to the live directories already.
    if copy.has_tree() {
        install(copy, paths).map_err(replace_error)?;
    }

    match task {
        ClientTask::TakeOver => {}
        ClientTask::Unpack => {
            let tree = copy.begin_tree().map_err(replace_error)?;
            unpack(&tree)?;
            copy.complete_tree().map_err(replace_error)?;
        }
        _ => copy.receive(copy.yielding(io::stdin()), io::stdout()).map_err(copy_error)?,
    }

    match (task, selector.keep) {
        (ClientTask::ReceiveRound, _) => Ok(()),
        (_, Some(number)) => set_aside(copy, paths, number, &selector.also),
        (_, None) => install(copy, paths),
    }
    .map_err(replace_error)
}

/// Puts a copy in place of any files that are left here from an earlier move. Continues where an earlier process
/// stopped, and does nothing if the copy is installed.
pub(super) fn install(copy: &StoredCopy, paths: &[PathBuf]) -> io::Result<()> {
    let tree = copy.tree()?;
    let id = copy.tree_id()?;
    if let Some(tree) = tree {
        for path in paths {
            let files = KeptFiles::open(path)?;
            let directory = tree.join(path.file_name().unwrap_or_default());
            if directory.exists() {
                force_rename(&directory, &files.replaced_path(id | ARRIVED_BIT))?;
            }
            // The copy lacks a directory that was added after it.
            if files.has(id | ARRIVED_BIT) || files.is_swapping(id | OUTDATED_BIT) {
                files.swap(id | ARRIVED_BIT, id | OUTDATED_BIT)?;
            }
        }
    }

    let rest = copy.mark_installed()?;
    for path in paths {
        let files = KeptFiles::open(path)?;
        files.discard(id | OUTDATED_BIT)?;

        let target = files.replaced_directory();
        let received_files = rest.join(REPLACED_FILES).join(target.file_name().unwrap_or_default());
        if received_files.exists() {
            remove_if_present(target)?;
            force_rename(&received_files, target)?;
        }
    }

    sync(&rest)
}

/// Keeps a copy next to the live directories under `number`, and the `earlier` files under their own numbers. The
/// leader reads the sizes from the last line of the output.
fn set_aside(copy: &StoredCopy, paths: &[PathBuf], number: u64, earlier: &[u64]) -> io::Result<()> {
    let tree = copy.tree()?.ok_or(io::ErrorKind::NotFound)?;
    let mut sizes = BTreeMap::new();
    for path in paths {
        let files = KeptFiles::open(path)?;
        let name = path.file_name().unwrap_or_default();
        let kept = files.replaced_path(number);
        if !kept.exists() {
            force_rename(&tree.join(name), &kept)?;
        }

        for number in earlier.iter().filter(|number| !files.has(**number)) {
            let arrived = tree.join(replaced_name(path, *number));
            if arrived.exists() {
                force_rename(&arrived, &files.replaced_path(*number))?;
            }
        }

        let service = service_of_directory(&name.to_string_lossy()).to_owned();
        sizes.insert(service, host::directory_size(&kept));
    }

    sync(&tree)?;
    writeln!(io::stderr(), "{}", serde_json::json!(sizes))
}
