//! The end of the log, where the [`writer`](super::writer) puts frames into segments, with one flush for each.
//!
//! After a write or a flush has failed, nothing may be written.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use host::is_full;

use super::disk::Disk;
use super::frame::{self, HEADER_BYTES};
use super::locations::EntryLocation;
use super::record::{self, Summary};
use super::write::Write;

/// The largest frame buffer to keep for the next frame.
const FRAME_KEPT_BYTES: usize = 1024 * 1024;

/// The lengths of segments.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lengths {
    /// The first segment, in bytes. Most logs stay short for a long time.
    pub(crate) first: u64,
    /// All other segments. A segment is longer if a single frame needs more than this.
    pub(crate) others: u64,
}

/// Writes frames. Each log has a single journal.
#[derive(Debug)]
pub(super) struct Journal {
    pub(super) disk: Arc<Disk>,
    pub(super) salt: u64,
    pub(super) lengths: Lengths,
    /// The latest state of everything besides the entries.
    pub(super) summary: Summary,
    /// The number of the next frame.
    pub(super) next: u64,
    /// The segment that is being written.
    pub(super) segment: u64,
    /// The length of that segment.
    pub(super) length: u64,
    /// Where the next frame goes in that segment; zero if the segment is still empty.
    pub(super) offset: u64,
    /// The buffer in which a frame is assembled. Kept to reuse its memory.
    pub(super) frame: Vec<u8>,
}

/// The result of writing a batch.
#[derive(Debug)]
pub(super) enum WriteResult {
    /// The batch is on disk.
    Done,
    /// The batch needs another segment, for which the disk has no room at the moment. Existing segments have their
    /// room reserved.
    NoRoom(io::Error),
}

/// The index of an entry, and where it is in the frame buffer.
type EntryRange = (u64, Range<usize>);

impl Journal {
    /// Writes a batch. After [`WriteResult::Done`], all of it is on disk. After [`WriteResult::NoRoom`], nothing has
    /// happened. After an error, nothing more may be written.
    pub(super) fn write(&mut self, batch: &[Write], committed: Option<&[u8]>) -> io::Result<WriteResult> {
        let mut frame = std::mem::take(&mut self.frame);
        // Leaves room at the front for the summary that begins a segment.
        let headroom = record::summary_length(&self.summary);
        frame.clear();
        frame.resize(headroom + HEADER_BYTES, 0);
        let ranges = encode_batch(&mut frame, batch, committed);
        if frame.len() == headroom + HEADER_BYTES {
            // An empty frame would be a seal.
            return Ok(WriteResult::Done);
        }

        self.disk.locations().check(batch)?;
        let max_length = frame::length_of(frame.len() - HEADER_BYTES) as u64;
        let end_with_seal = |offset: u64| frame::start_from(offset + max_length) + HEADER_BYTES as u64;
        if end_with_seal(self.offset) > self.length {
            match self.rotate(end_with_seal(0)) {
                Err(error) if is_full(&error) => return Ok(WriteResult::NoRoom(error)),
                result => result?,
            }
        }

        let start = if self.offset == 0 {
            self.put_summary(&mut frame);
            0
        } else {
            headroom
        };
        frame::finish(self.salt, self.next, &mut frame, start);
        let segments = self.disk.segments();
        segments.commit(self.segment, self.offset, &frame[start..])?;

        self.record_written(batch, committed, &ranges, start);
        self.offset = frame::start_from(self.offset + (frame.len() - start) as u64);
        self.next += 1;
        if self.offset * 2 > self.length {
            segments.prepare(self.lengths.others);
        }

        self.disk.set_remaining(self.length.saturating_sub(self.offset));
        if frame.capacity() <= FRAME_KEPT_BYTES {
            self.frame = frame;
        }

        Ok(WriteResult::Done)
    }

    /// Writes the seal behind the last frame, for when nothing else follows soon.
    pub(super) fn seal(&self) -> io::Result<()> {
        let mut seal = vec![0; HEADER_BYTES];
        frame::finish(self.salt, self.next, &mut seal, 0);
        self.disk.segments().write(self.segment, self.offset, &seal)
    }

    /// Starts the next segment.
    fn rotate(&mut self, needed: u64) -> io::Result<()> {
        let length = self.lengths.others.max(needed);
        self.disk.segments().allocate(self.segment + 1, length)?;
        self.segment += 1;
        self.length = length;
        self.offset = 0;
        self.disk.locations().add_segment(self.segment);
        Ok(())
    }

    /// Writes the summary into the room that was left for it at the front of a frame.
    fn put_summary(&self, frame: &mut [u8]) {
        let mut summary = Vec::new();
        record::put_summary(&mut summary, self.length, &self.summary);
        frame[HEADER_BYTES..HEADER_BYTES + summary.len()].copy_from_slice(&summary);
    }

    /// Records what is on disk now.
    fn record_written(&mut self, batch: &[Write], committed: Option<&[u8]>, ranges: &[EntryRange], start: usize) {
        if let Some(committed) = committed {
            self.summary.committed = committed.to_vec();
        }

        let mut ranges = ranges.iter();
        let mut locations = self.disk.locations();
        for write in batch {
            match write {
                Write::Append { records, .. } => {
                    for (index, range) in ranges.by_ref().take(records.len()) {
                        let location = EntryLocation {
                            segment: self.segment,
                            offset: self.offset + (range.start - start) as u64,
                            length: u32::try_from(range.len()).expect("`put_entry` has checked the length"),
                        };
                        assert!(locations.put(*index, location), "openraft leaves no hole in its log");
                    }
                }
                Write::Vote { record, .. } => self.summary.vote.clone_from(record),
                Write::Truncate { from } => locations.truncate(*from),
                Write::Purge { to, record } => {
                    locations.purge(*to);
                    self.summary.purged.clone_from(record);
                }
            }
        }
    }

    /// Removes the segments that are not needed anymore, once the batch is answered.
    pub(super) fn remove_obsolete(&self) -> io::Result<()> {
        loop {
            let obsolete = self.disk.locations().obsolete();
            let Some(number) = obsolete else {
                return Ok(());
            };
            self.disk.segments().remove(number)?;
            self.disk.locations().segments.pop_front();
        }
    }
}

fn encode_batch(frame: &mut Vec<u8>, batch: &[Write], committed: Option<&[u8]>) -> Vec<EntryRange> {
    let mut ranges = Vec::new();
    for write in batch {
        match write {
            Write::Append { records, .. } => {
                for (index, bytes) in records {
                    ranges.push((*index, record::put_entry(frame, *index, bytes)));
                }
            }
            Write::Vote { record, .. } => record::put_vote(frame, record),
            Write::Truncate { from } => record::put_truncate(frame, *from),
            Write::Purge { to, record } => record::put_purge(frame, *to, record),
        }
    }
    if let Some(committed) = committed {
        record::put_committed(frame, committed);
    }
    ranges
}
