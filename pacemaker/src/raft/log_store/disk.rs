//! The log's segments on disk, and reading entries from them.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use super::locations::{EntryLocation, EntryLocations};
use super::segments::Segments;
use crate::raft::types::{self, Entry, damaged};

/// The log's segments, and where its entries are in them.
#[derive(Debug)]
pub(super) struct Disk {
    segments: Arc<dyn Segments>,
    places: Mutex<EntryLocations>,
    /// Bytes that are reserved for the log and not written yet.
    kept_room: Arc<AtomicU64>,
}

impl Disk {
    /// A disk with these entries.
    pub(super) fn new(segments: Arc<dyn Segments>, places: EntryLocations) -> Self {
        Self {
            segments,
            places: Mutex::new(places),
            kept_room: Arc::default(),
        }
    }

    /// Reads entries that are no longer in memory.
    pub(super) fn read(&self, range: Range<u64>) -> io::Result<Vec<Entry>> {
        let end = range.end;
        let found: Vec<(u64, EntryLocation)> = self.places().of(range).collect();
        let mut entries = Vec::with_capacity(found.len());
        for (index, place) in found {
            match self.entry(place) {
                Ok((entry, _)) => entries.push(entry),
                // The entry was purged meanwhile, with its segment and everything before it.
                Err(_) if self.places().first > index => entries.clear(),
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
    pub(super) fn entry(&self, place: EntryLocation) -> io::Result<(Entry, usize)> {
        let length = usize::try_from(place.length).map_err(damaged)?;
        let mut bytes = vec![0; length];
        self.segments
            .read_at(place.segment, place.offset, &mut bytes)?;
        Ok((types::decode_entry(&bytes)?, length))
    }

    pub(super) fn segments(&self) -> Arc<dyn Segments> {
        Arc::clone(&self.segments)
    }

    /// Bytes that are reserved for the log and not written yet.
    pub(super) fn kept_room(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.kept_room)
    }

    /// Records how many bytes are left in the segment that is being written.
    pub(super) fn has_left(&self, bytes: u64) {
        let room = bytes + self.segments.spare();
        self.kept_room.store(room, Ordering::Relaxed);
    }

    pub(super) fn places(&self) -> MutexGuard<'_, EntryLocations> {
        self.places
            .lock()
            .expect("nothing panics while holding this lock")
    }
}
