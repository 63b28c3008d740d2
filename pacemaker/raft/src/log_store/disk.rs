//! The log's segments on disk, and reading entries from them.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use super::locations::{EntryLocation, EntryLocations};
use super::segments::Segments;
use crate::types::{self, Entry, damaged};

/// The log's segments, and where its entries are in them.
#[derive(Debug)]
pub(super) struct Disk {
    segments: Arc<dyn Segments>,
    locations: Mutex<EntryLocations>,
    /// Bytes that are reserved for the log and not written yet.
    reserved_bytes: Arc<AtomicU64>,
}

impl Disk {
    /// A disk with these entries.
    pub(super) fn new(segments: Arc<dyn Segments>, locations: EntryLocations) -> Self {
        Self { segments, locations: Mutex::new(locations), reserved_bytes: Arc::default() }
    }

    /// Reads entries that are no longer in memory.
    pub(super) fn read(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let end = range.end;
        let locations: Vec<(u64, EntryLocation)> = self.locations().in_range(range).collect();

        let mut entries = Vec::with_capacity(locations.len());
        for (index, location) in locations {
            match self.entry(location) {
                Ok((entry, _)) => entries.push(entry),
                // The entry was purged meanwhile, with its segment and everything before it.
                Err(_) if self.locations().first > index => entries.clear(),
                Err(error) => return Err(error),
            }
        }

        // There must be no gap, and the end must not be missing.
        let first = entries.first().map_or(end, |entry| entry.log_id.index());
        if first + entries.len() as u64 != end {
            return Err(damaged("entries are missing from the log"));
        }
        Ok(entries)
    }

    /// Reads an entry. Also returns its size in bytes.
    pub(super) fn entry(&self, location: EntryLocation) -> io::Result<(Entry, usize)> {
        let length = usize::try_from(location.length).map_err(damaged)?;
        let mut bytes = vec![0; length];
        self.segments.read_at(location.segment, location.offset, &mut bytes)?;
        Ok((types::decode_entry(&bytes)?, length))
    }

    pub(super) fn segments(&self) -> Arc<dyn Segments> {
        Arc::clone(&self.segments)
    }

    /// Bytes that are reserved for the log and not written yet.
    pub(super) fn reserved_bytes(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.reserved_bytes)
    }

    /// Records how many bytes are left in the segment that is being written.
    pub(super) fn set_remaining(&self, bytes: u64) {
        let reserved = bytes + self.segments.spare();
        self.reserved_bytes.store(reserved, Ordering::Relaxed);
    }

    pub(super) fn locations(&self) -> MutexGuard<'_, EntryLocations> {
        self.locations.lock().expect("nothing panics while holding this lock")
    }
}
