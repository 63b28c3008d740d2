//! Where the log's entries are in its segments.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use super::write::Write;

/// The location of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EntryLocation {
    pub(super) segment: u64,
    pub(super) offset: u64,
    pub(super) length: u32,
}

/// The locations of all entries.
#[derive(Debug, Default)]
pub(super) struct EntryLocations {
    /// The index of the first entry. If there are no entries, the index of the next entry, as far as it is known.
    pub(super) first: u64,
    /// The locations from `first` on, without gaps.
    pub(super) locations: VecDeque<EntryLocation>,
    /// All segments, oldest first.
    pub(super) segments: VecDeque<SegmentUsage>,
}

/// How far the entries in a segment reach.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentUsage {
    number: u64,
    /// The highest index of any entry that was ever written into the segment.
    highest_index: Option<u64>,
}

impl EntryLocations {
    /// Adds an empty segment at the end.
    pub(super) fn add_segment(&mut self, number: u64) {
        self.segments.push_back(SegmentUsage { number, highest_index: None });
    }

    /// Adds an entry at the end, in place of the entries from its index on. Returns false if that would leave a gap.
    pub(super) fn put(&mut self, index: u64, location: EntryLocation) -> bool {
        if self.locations.is_empty() || index < self.first {
            self.locations.clear();
            self.first = index;
        }
        self.truncate(index);
        if index != self.first + self.locations.len() as u64 {
            return false;
        }

        self.locations.push_back(location);
        if let Some(segment) = self.segments.back_mut() {
            segment.highest_index = segment.highest_index.max(Some(index));
        }
        true
    }

    /// Removes `from` and all after it.
    pub(super) fn truncate(&mut self, from: u64) {
        let length = usize::try_from(from.saturating_sub(self.first)).unwrap_or(usize::MAX);
        self.locations.truncate(length);
    }

    /// Removes `to` and all before it.
    pub(super) fn purge(&mut self, to: u64) {
        while self.first <= to && self.locations.pop_front().is_some() {
            self.first += 1;
        }
        if self.locations.is_empty() {
            self.first = self.first.max(to + 1);
        }
    }

    /// The oldest segment, if nothing in it is needed. The summary that begins the next segment replaces it.
    pub(super) fn obsolete(&self) -> Option<u64> {
        let oldest = *self.segments.front()?;
        let is_obsolete = oldest.highest_index.is_none_or(|highest| highest < self.first);
        (self.segments.len() > 1 && is_obsolete).then_some(oldest.number)
    }

    /// Fails if the entries of a batch would leave a gap in the log.
    pub(super) fn check(&self, batch: &[Write]) -> io::Result<()> {
        /// The next index if the log is empty.
        const ANY_INDEX: u64 = u64::MAX;
        let mut next = match self.locations.len() as u64 {
            0 => ANY_INDEX,
            count => self.first + count,
        };

        for write in batch {
            match write {
                Write::Append { records, .. } => {
                    for (index, _) in records {
                        if *index > next {
                            let reason = format!("entry {index} cannot be written, because the log lacks entry {next}");
                            return Err(io::Error::other(reason));
                        }
                        next = index + 1;
                    }
                }
                Write::Truncate { from } if next != ANY_INDEX => next = next.min(*from),
                Write::Purge { to, .. } if *to >= next => next = ANY_INDEX,
                Write::Truncate { .. } | Write::Purge { .. } | Write::Vote { .. } => {}
            }
        }

        Ok(())
    }

    /// The locations of the entries in a range, each with the index of its entry.
    pub(super) fn in_range(&self, range: Range<u64>) -> impl Iterator<Item = (u64, EntryLocation)> {
        let position_of = |index: u64| {
            usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX).min(self.locations.len())
        };
        let start = position_of(range.start);
        let end = position_of(range.end);
        let locations = self.locations.range(start..end.max(start)).copied();
        (self.first + start as u64..).zip(locations)
    }
}
