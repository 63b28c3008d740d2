//! The base of a server: its files as of some time of its archive, from which copies are cloned.
//!
//! ```text
//! BASE/used           when a user last wanted a copy
//! BASE/data           a server that has stopped in the middle of a recovery, so it can continue with more log
//! BASE/progress.json  how far it has got; missing while that changes
//! ```
//! A base is a cache. It is never flushed, so it is worthless after a reboot. The lock of `BASE` is shared while a
//! copy is cloned. The files are readable for everyone who has them mounted, because the copy may be for another
//! server, which has another user.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use common::api::disks::DiskFill;
use common::server_copies::{BaseProgress, BaseStatus};
use host::{create_private_directory, remove_if_present};
use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

use super::files::{clone_tree, list_tree, shares_blocks};
use super::places::{BASE_VARIABLE, ROOM_VARIABLE};
use crate::machine::disk_usage::disk_fill;
use crate::machine::processes::boot_id;
use crate::runtimes::server::postgres::{VERSION_FILE, program_for};
use crate::runtimes::server::side_server::{Clients, SideServer, SideServerSpec, UNFLUSHED};
use crate::runtimes::server::space::Reserve;
use crate::runtimes::server::unpack::{ReplayTarget, SEGMENT_DIGITS, begin_replay, stop_position, unpack};
use crate::runtimes::server::variable;

/// A second copy within this time gets a base, and a base that is unused for as long is deleted.
pub(crate) const BASE_LIFETIME: Duration = Duration::from_secs(7 * 24 * 3_600);

const USED_FILE: &str = "used";
const DATA_DIRECTORY: &str = "data";
const PROGRESS_FILE: &str = "progress.json";
/// The digits at the beginning of a segment's name that are its timeline.
const TIMELINE_DIGITS: usize = 8;

/// The content of [`PROGRESS_FILE`].
#[derive(Debug, Serialize, Deserialize)]
struct BaseRecord {
    progress: BaseProgress,
    /// The position in the log up to which a clone must replay.
    position: u64,
    boot_id: String,
}

/// A base that cannot change while it is cloned.
pub(super) struct ReadableBase {
    data: PathBuf,
    position: u64,
    _lock: File,
}

impl ReadableBase {
    /// Fails unless the base has this progress: it may have been advanced or deleted since it was described.
    pub(super) fn open(progress: &BaseProgress) -> io::Result<Self> {
        let directory = directory()?;
        let lock = lock(&directory, FlockOperation::LockShared)?;
        let record = read_record(&directory)?.filter(|record| record.progress == *progress).ok_or_else(changed)?;
        Ok(Self { data: directory.join(DATA_DIRECTORY), position: record.position, _lock: lock })
    }

    /// True if a clone below this directory needs no space for the blocks that it does not change.
    pub(super) fn shares_blocks_with(&self, parent: &Path) -> bool {
        shares_blocks(&self.data.join(VERSION_FILE), parent)
    }

    /// Clones the files, and returns the position up to which their log must be replayed.
    pub(super) fn clone_into(self, data: &Path, reserve: Reserve) -> io::Result<u64> {
        clone_tree(&self.data, data, reserve)?;
        Ok(self.position)
    }
}

/// The base, or whether there should be one. With `wanted_bytes`, also records that a user wants a copy of this size.
pub(super) fn describe(wanted_bytes: Option<u64>) -> io::Result<BaseStatus> {
    let directory = directory()?;
    let _lock = lock(&directory, FlockOperation::LockShared)?;
    let is_copied_often = last_use(&directory).is_some_and(|age| age < BASE_LIFETIME);
    if wanted_bytes.is_some() {
        File::create(directory.join(USED_FILE))?.set_modified(SystemTime::now())?;
    }

    // In the room, a copy shares the blocks of its base, and only needs space for what it changes.
    let needed = wanted_bytes.map(|bytes| bytes.saturating_add(if has_room() { bytes / 4 } else { bytes }));
    Ok(match (read_record(&directory)?, needed) {
        (Some(record), _) => BaseStatus::Present(record.progress),
        (None, Some(bytes)) if is_copied_often && is_within_budget(disk_fill(&directory), bytes) => BaseStatus::Wanted,
        (None, _) => BaseStatus::Unwanted,
    })
}

fn has_room() -> bool {
    std::env::var_os(ROOM_VARIABLE).is_some()
}

/// True if the bytes of a base and a copy leave the disk so empty that the node keeps its caches.
fn is_within_budget(fill: DiskFill, needed: u64) -> bool {
    let afterwards = DiskFill { used: fill.used.saturating_add(needed), free: fill.free.saturating_sub(needed) };
    afterwards.excess() == 0 && afterwards.spare() > 0
}

/// Adds the archive on standard input to the base, and replays it. After a failure, there is no base.
pub(super) fn advance(major: u32, from: Option<&BaseProgress>, to: BaseProgress) -> io::Result<()> {
    let directory = directory()?;
    let lock = lock(&directory, FlockOperation::LockExclusive)?;
    let record = read_record(&directory)?;
    let reached = match from {
        Some(from) => Some(record.filter(|record| record.progress == *from).ok_or_else(changed)?.position),
        None => clear(&directory).map(|()| None)?,
    };
    remove_if_present(&directory.join(PROGRESS_FILE))?;

    let data = directory.join(DATA_DIRECTORY);
    let reserve = if has_room() { Reserve::ROOM } else { Reserve::of_shared_disk(&directory) };
    let spec =
        SideServerSpec { data: &data, lock: &lock, clients: Clients::Administrator, reserve, settings: Vec::new() };
    let position = replay(&program_for(major)?, spec, reached, &to.time.to_string()).inspect_err(|_| {
        // The first error is the one to report. The next base removes the files too.
        clear(&directory).unwrap_or_default();
    })?;

    let record = BaseRecord { progress: to, position, boot_id: boot_id()?.to_owned() };
    let file = directory.join(PROGRESS_FILE);
    fs::write(&file, serde_json::to_vec(&record)?)?;
    fs::set_permissions(file, Permissions::from_mode(0o644))
}

/// Unpacks and replays up to a time, in data that has `reached` a position or is new. Returns the new position.
fn replay(program: &Path, mut spec: SideServerSpec<'_>, reached: Option<u64>, time: &str) -> io::Result<u64> {
    let data = spec.data;
    create_private_directory(data)?;
    fs::set_permissions(data, Permissions::from_mode(0o700))?;

    let oldest = if reached.is_some() { segments(data)?.into_iter().map(|(number, _)| number).min() } else { None };
    unpack(data, spec.reserve)?;
    // A merged file repeats log that the server has deleted. Such a segment would be incomplete.
    for (_, name) in segments(data)?.into_iter().filter(|(number, _)| Some(number) < oldest.as_ref()) {
        fs::remove_file(data.join("pg_wal").join(name))?;
    }

    let stop = stop_position(program, data, time, reached)?
        .ok_or_else(|| io::Error::other("the log ends before that time"))?;

    // A clone replays everything after the last checkpoint anyway, so only a new checkpoint makes a replay useful.
    if reached.is_none_or(|reached| stop.last_checkpoint > reached) {
        spec.settings = begin_replay(data, ReplayTarget::Position(stop.position), "shutdown")?;
        spec.settings.push(UNFLUSHED.to_owned());
        SideServer::spawn(&spec)?.wait()?;
    }

    for (path, metadata) in list_tree(data)? {
        let mode = if metadata.is_dir() { 0o755 } else { 0o644 };
        fs::set_permissions(data.join(path), Permissions::from_mode(mode))?;
    }
    fs::set_permissions(data, Permissions::from_mode(0o755))?;
    Ok(stop.position)
}

/// The segments of the log, each with its number in any timeline, and its name.
fn segments(data: &Path) -> io::Result<Vec<(String, OsString)>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(data.join("pg_wal"))? {
        let name = entry?.file_name();
        let number =
            name.to_str().filter(|name| name.len() == SEGMENT_DIGITS).and_then(|name| name.get(TIMELINE_DIGITS..));
        segments.extend(number.map(|number| (number.to_owned(), name.clone())));
    }
    Ok(segments)
}

/// Does work that needs disk space. If there is too little, deletes the base that this task may change, and tries again.
pub(super) fn retry_without<T>(work: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match work() {
        Err(error) if host::is_full(&error) && directory().and_then(|base| delete_base(&base)).is_ok() => work(),
        outcome => outcome,
    }
}

/// The time since a user last wanted a copy of the server whose base is in this directory.
pub(crate) fn last_use(directory: &Path) -> Option<Duration> {
    let used_at = fs::symlink_metadata(directory.join(USED_FILE)).ok()?.modified().ok()?;
    Some(used_at.elapsed().unwrap_or_default())
}

/// Deletes the base in a directory. Fails with `WouldBlock` while it is in use.
pub(crate) fn delete_base(directory: &Path) -> io::Result<()> {
    let _lock = lock(directory, FlockOperation::NonBlockingLockExclusive)?;
    clear(directory)
}

fn clear(directory: &Path) -> io::Result<()> {
    remove_if_present(&directory.join(PROGRESS_FILE))?;
    remove_if_present(&directory.join(DATA_DIRECTORY))
}

fn directory() -> io::Result<PathBuf> {
    variable(BASE_VARIABLE).map(PathBuf::from)
}

fn lock(directory: &Path, operation: FlockOperation) -> io::Result<File> {
    let lock = File::open(directory)?;
    flock(&lock, operation)?;
    Ok(lock)
}

/// The record of a complete base from this boot.
fn read_record(directory: &Path) -> io::Result<Option<BaseRecord>> {
    let json = match fs::read(directory.join(PROGRESS_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        json => json?,
    };
    let this_boot = boot_id()?;
    // A power cut may have left half a file.
    Ok(serde_json::from_slice(&json).ok().filter(|record: &BaseRecord| record.boot_id == this_boot))
}

fn changed() -> io::Error {
    io::Error::other("another task has changed the base")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base_is_only_wanted_if_it_leaves_room_for_a_copy_and_the_caches() {
        let fill = DiskFill { used: 50 << 30, free: 50 << 30 };

        assert!(is_within_budget(fill, 20 << 30));
        assert!(!is_within_budget(fill, 40 << 30));
    }
}
