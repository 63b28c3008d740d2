//! Copies of one moment, as after a power cut, for backups, moves and standbys.
//!
//! ```text
//! passes while the application runs ─► freeze ─► last pass ─► thaw ─► the copy gets its names, owners and modes
//! ```
//!
//! Each pass of `tracker` hands over the blocks that have changed since the previous pass. `assembly` keeps them by
//! file number, so that renaming and deleting need no work until the end. Between machines, `stream` connects the two,
//! and `store` keeps the result for the next time. A `backup` stores the blocks in a pack instead.

mod assembly;
mod backup;
mod hashes;
mod store;
mod stream;
mod tracker;

use std::ffi::OsString;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use common::assignment::DISK_RESERVE_BYTES;
use common::freeze::{DONE, FREEZE_LIMIT, SOCKET_VARIABLE};
use common::time::Span;
use rustix::fs::FileType;
use serde::{Deserialize, Serialize};

use self::assembly::Assembly;
pub(super) use self::assembly::check_room;
pub(super) use self::backup::{BackupSource, write_pack};
pub(super) use self::store::StoredCopy;
pub(super) use self::stream::{LeftOut, Selection, disk_bytes, read, send_move, send_round, write};
pub(super) use self::tracker::has_attributes;
use self::tracker::{Index, Tracker};
use super::part::{FileFailure, Part};

/// The unit in which changes are found. In memory, a block's hash takes a two-thousandth of the block's size.
const BLOCK_BYTES: u64 = 64 << 10;
/// The most freezes for one backup. The first may coincide with a burst of writes.
const FREEZES_MAX: usize = 2;
/// The most bytes that wait in memory during a freeze, so that its duration does not depend on the network.
const FROZEN_BUFFER_BYTES: usize = 64 << 20;

/// The position of changed bytes.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Block {
    file: usize,
    offset: u64,
}

/// A name in a directory, with everything but the bytes of its file.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Entry {
    path: OsString,
    /// The number of its file, which hard links share.
    file: usize,
    /// The type and the permissions.
    mode: u32,
    size: u64,
    /// The IDs of the user and the group.
    owner: (u32, u32),
    /// Seconds and nanoseconds.
    modified: (i64, i64),
    /// The target of a symbolic link.
    target: Option<OsString>,
    attributes: Attributes,
}

impl Entry {
    fn is_file(&self) -> bool {
        FileType::from_raw_mode(self.mode) == FileType::RegularFile
    }
}

/// The names and values of extended attributes, which include ACLs.
type Attributes = Vec<(Vec<u8>, Vec<u8>)>;

/// A finished copy for a backup.
pub(super) struct FrozenCopy {
    /// For how long the application was frozen.
    pub(super) duration: Span,
    /// The files that the copy lacks.
    pub(super) unreadable: Vec<FileFailure>,
}

/// Copies a directory to `target`. The text of an error is worded to follow "because".
///
/// Upgrade from format 7: only its leader asks for a backup as a whole archive.
pub(super) fn copy(live: &Path, target: &Path) -> io::Result<FrozenCopy> {
    // SQLite databases are copied once more, to check them.
    let needed = host::directory_size(live).saturating_mul(2).saturating_add(DISK_RESERVE_BYTES);
    if target.parent().and_then(host::free_bytes).is_some_and(|free| free < needed) {
        return Err(io::Error::other("their machine does not have twice their size free"));
    }

    let assembly = Assembly::new(target.with_extension("numbered"))?;
    let mut write = |block, bytes: &[u8]| assembly.write_if_room(block, bytes);
    let mut tracker = Tracker::new(vec![Part::all_of(live)], Index::default()).skipping_unreadable();
    for _ in 0..FREEZES_MAX {
        tracker.catch_up(&mut write)?;
        if let Some(frozen) = while_frozen(|| tracker.run_pass(&mut write))? {
            assembly.set_sizes(tracker.entries())?;
            fs::create_dir(target)?;
            assembly.link(target, tracker.entries())?;
            assembly.remove()?;
            return Ok(FrozenCopy { duration: span_of(frozen), unreadable: tracker.take_unreadable() });
        }
    }

    Err(freeze_too_short())
}

/// Makes a pass while the application is frozen, and returns how long that took. None if it did not stay frozen.
fn while_frozen<T>(pass: impl FnOnce() -> io::Result<T>) -> io::Result<Option<Duration>> {
    let started = Instant::now();
    let freeze = Freeze::begin();
    pass()?;
    let has_lasted = freeze.and_then(Freeze::end).is_ok();
    Ok(has_lasted.then(|| started.elapsed()))
}

fn span_of(duration: Duration) -> Span {
    Span(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

fn freeze_too_short() -> io::Error {
    io::Error::other(format!("their last changes could not be read within a freeze of {}s", FREEZE_LIMIT.as_secs()))
}

/// A frozen application, which continues when this value is dropped.
struct Freeze(UnixStream);

impl Freeze {
    fn begin() -> io::Result<Self> {
        let socket = std::env::var_os(SOCKET_VARIABLE).ok_or(io::ErrorKind::Unsupported)?;
        let mut heart = UnixStream::connect(socket)?;
        heart.read_exact(&mut [0])?;
        Ok(Self(heart))
    }

    /// Fails if the application has continued already.
    fn end(mut self) -> io::Result<()> {
        self.0.write_all(&DONE)?;
        self.0.read_exact(&mut [0])
    }
}

#[cfg(test)]
pub(super) mod tests;
