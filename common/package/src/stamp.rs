//! Recognizes an unchanged file without reading it.
//!
//! Writing to a file changes its ctime, which no program can set back. But the clock of a file system advances in ticks,
//! so a second change during the tick of the first would go unnoticed. A stamp only counts once that tick is over.
//!
//! As with git, a program that has the file mapped into memory can still change it unnoticed: until the page has been
//! written to the disk, or always on tmpfs.

use std::hash::Hash;
use std::time::{Duration, SystemTime};

use rustix::fs::Stat;
use xxhash_rust::xxh3::Xxh3Default;

/// The longest tick of a file system whose times have fractions of a second. Windows ticks every 16 ms.
const FINE_TICK: Duration = Duration::from_millis(25);
/// The longest tick of a file system with whole seconds. FAT ticks every two seconds.
pub const TICK_MAX: Duration = Duration::from_secs(2);

/// The state of a file, as its metadata shows it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    pub(super) hash: u128,
    /// Any change after this time gives the file another hash.
    pub(super) reliable_from: SystemTime,
}

impl Stamp {
    pub(super) fn of(stat: &Stat) -> Self {
        let identity = (stat.st_dev, stat.st_ino, stat.st_mode, stat.st_size);
        let times = (stat.st_ctime, stat.st_ctime_nsec, stat.st_mtime, stat.st_mtime_nsec);
        let tick = if stat.st_ctime_nsec == 0 { TICK_MAX } else { FINE_TICK };

        Self { hash: hash(&(identity, times)), reliable_from: time(stat.st_ctime, stat.st_ctime_nsec) + tick }
    }
}

/// The time when a file was last modified.
pub(super) fn modified(stat: &Stat) -> SystemTime {
    time(stat.st_mtime, stat.st_mtime_nsec)
}

/// A hash that is only valid on this machine, and for this program.
pub(super) fn hash(value: &impl Hash) -> u128 {
    let mut hasher = Xxh3Default::new();
    value.hash(&mut hasher);
    hasher.digest128()
}

/// Times before 1970 count as 1970, and those after 2106 as 2106.
fn time(seconds: i64, nanoseconds: impl TryInto<u32>) -> SystemTime {
    let seconds = u32::try_from(seconds.max(0)).unwrap_or(u32::MAX);
    SystemTime::UNIX_EPOCH + Duration::new(seconds.into(), nanoseconds.try_into().unwrap_or(0))
}
