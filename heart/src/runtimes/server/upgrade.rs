//! `pm server task`: upgrades the data of a managed PostgreSQL to another major version, in the server's sandbox.
//!
//! ```text
//! postgres             the live data
//! postgres.7.partial   upgrade 7 is converting and checking a copy
//! postgres.7           the complete copy, and a moment later the old data: the two are exchanged atomically
//! ```
//! One process holds the server's lock from before the copy until after the exchange. So `postgres` is complete and has
//! every write, whenever that process is killed and whenever the server starts.

use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use common::assignment::DISK_RESERVE_BYTES;
use common::size::ByteSize;
use host::{free_bytes, remove_if_present, sync_directory};
use rustix::fs::{CWD, FlockOperation, RenameFlags, renameat_with};

use super::conversion::convert;
use super::postgres::{LIVE_DIRECTORY, major_of_data, newest, program_for, remove_partial_copies};
use super::{ServerSettings, lock};

/// Space for the catalogs and the write-ahead log of the new version, in addition to the copy.
const OVERHEAD_BYTES: u64 = 100 << 20;

/// Runs the task that these arguments name.
pub(super) fn run(args: &[String]) -> io::Result<()> {
    let usage = || io::Error::other("`pm server task` is started by the leader: TASK NUMBERS");
    let (task, numbers) = args.split_first().ok_or_else(usage)?;
    let numbers: Result<Vec<u64>, _> = numbers.iter().map(|word| word.parse()).collect();
    let major = |number: &u64| u32::try_from(*number).map_err(|_| usage());

    // A task chooses its own programs, and opens no port.
    let settings = ServerSettings::from_environment(PathBuf::new(), 0, true)?;
    let data = &settings.data;

    match (task.as_str(), &numbers.map_err(|_| usage())?[..]) {
        ("check", []) => check(data, None),
        ("check-to", [to]) => check(data, Some(major(to)?)),
        ("check", [number]) => check_undo(data, *number),
        ("upgrade", [number, to]) => upgrade(&settings, *number, major(to)?),
        ("undo", [number, to]) => undo(data, *number, major(to)?),
        ("delete", [number]) => delete(data, *number),
        _ => Err(usage()),
    }
}

/// Prints the major versions before and after an upgrade, if it is possible. The server is still running, and must not
/// be stopped if its programs are gone.
fn check(data: &Path, requested: Option<u32>) -> io::Result<()> {
    let from = major_of_data(&data.join(LIVE_DIRECTORY))?;
    program_for(from).map_err(|error| {
        io::Error::other(format!(
            "{error}. An upgrade needs the old programs too. If the server still runs, make a backup now, and \
             do not reboot"
        ))
    })?;

    let to = match requested {
        // The server has already started with the new minor release.
        Some(to) if to == from => return writeln!(io::stdout(), "{from} {to}"),
        Some(to) if to < from => {
            return Err(io::Error::other(format!("its data needs PostgreSQL {from} or later")));
        }
        Some(to) => {
            program_for(to)?;
            to
        }
        None => newest()?.version.major(),
    };
    if to <= from {
        return Err(io::Error::other(format!(
            "PostgreSQL {from} is the newest version on its machine: \
             name a version to fetch with `--to`, or install a newer one first"
        )));
    }

    let needed = host::directory_size(&data.join(LIVE_DIRECTORY)).saturating_add(OVERHEAD_BYTES);
    let free = free_bytes(data).map_or(u64::MAX, |free| free.saturating_sub(DISK_RESERVE_BYTES));
    if free < needed {
        return Err(io::Error::other(format!(
            "the upgraded copy needs {} next to the live data, but its machine only has {} of disk space free",
            ByteSize(needed),
            ByteSize(free)
        )));
    }

    writeln!(io::stdout(), "{from} {to}")
}

/// Prints the major versions before and after going back to old data, if that is possible.
fn check_undo(data: &Path, number: u64) -> io::Result<()> {
    let old = data.join(name(number));
    if !old.try_exists()? {
        return Err(io::Error::other("the old data is not on its machine"));
    }

    let from = major_of_data(&data.join(LIVE_DIRECTORY))?;
    let to = major_of_data(&old)?;
    program_for(to)?;
    writeln!(io::stdout(), "{from} {to}")
}

/// Replaces the live data with a copy in another major version, unless an earlier attempt has done so.
fn upgrade(settings: &ServerSettings, number: u64, to: u32) -> io::Result<()> {
    let data = &settings.data;
    // An earlier attempt whose agent was killed may take a moment to end.
    let _lock = lock(data, FlockOperation::LockExclusive)?;
    if major_of_data(&data.join(LIVE_DIRECTORY))? == to {
        return sync_directory(data);
    }

    // The server may have accepted writes since an earlier attempt completed its copy.
    delete(data, number)?;
    let live = data.join(LIVE_DIRECTORY);
    let copy = settings.directory(&name(number), |copy| convert(settings, &live, copy, to)).map_err(|error| {
        // On a full disk, the programs often cannot even log why they fail.
        let is_full = free_bytes(data).is_some_and(|free| free < DISK_RESERVE_BYTES);
        let cause = if is_full { "the disk is full: " } else { "" };
        // The first error is the one to report. The server removes the copy too, when it starts.
        remove_partial_copies(data).unwrap_or_default();
        io::Error::other(format!("{cause}{error}"))
    })?;

    exchange(data, &copy)
}

/// Exchanges the live data with old data, unless an earlier attempt has done so.
fn undo(data: &Path, number: u64, to: u32) -> io::Result<()> {
    let _lock = lock(data, FlockOperation::LockExclusive)?;
    if major_of_data(&data.join(LIVE_DIRECTORY))? == to {
        return sync_directory(data);
    }
    exchange(data, &data.join(name(number)))
}

fn exchange(data: &Path, other: &Path) -> io::Result<()> {
    renameat_with(CWD, data.join(LIVE_DIRECTORY), CWD, other, RenameFlags::EXCHANGE)?;
    sync_directory(data)
}

/// Deletes the data with a number. It is renamed first, so that no remains are ever taken for complete data.
fn delete(data: &Path, number: u64) -> io::Result<()> {
    let old = data.join(name(number));
    let leftover = data.join(format!("{}.partial", name(number)));
    remove_if_present(&leftover)?;
    if old.try_exists()? {
        fs::rename(&old, &leftover)?;
        sync_directory(data)?;
    }
    remove_if_present(&leftover)
}

fn name(number: u64) -> String {
    format!("{LIVE_DIRECTORY}.{number}")
}
