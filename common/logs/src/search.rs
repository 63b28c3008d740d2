//! Searches logs, and merges their lines by time.
//!
//! The times narrow each log to a range of bytes, which is read once, block by block. So a search takes time in
//! proportion to the period that it covers, and memory in proportion to the instances that ran at the same time.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::io;
use std::ops::ControlFlow;

use common::api::logs::{LogLine, LogSearch};
use common::time::Timestamp;

use crate::filter::{LastLines, Pattern, after_last_line};
use crate::lines::{Line, end_with_line, lines_of};
use crate::segments::{Segment, read_from, retry_on_rotation, segments};
use crate::stored::StoredLog;
use crate::stream::FoundLines;
use crate::times::{offset_after, offset_at, times_in};

/// The bytes that are read at once, and so the longest line that is not split.
const BLOCK_BYTES: usize = 128 << 10;

/// The lines of these logs that match a search.
///
/// # Errors
/// If a log is unreadable.
pub fn search(mut logs: Vec<StoredLog>, search: &LogSearch) -> io::Result<FoundLines> {
    logs.retain(|StoredLog { owner, .. }| search.selects(Some(owner.instance), owner.instance_type.as_ref()));
    logs.sort_by_key(|log| log.owner.instance);
    // A log that has just moved may be listed twice.
    logs.dedup_by_key(|log| log.owner.instance);

    let pattern = Pattern::new(search.grep.as_deref())?;
    let mut cursors = logs.into_iter().map(|log| Cursor::open(log, search)).collect::<io::Result<Vec<_>>>()?;
    cursors.retain(|cursor| cursor.start < cursor.end);

    let Some(count) = search.tail else {
        return Ok(Box::new(Merge::new(cursors, pattern, search.clone())?));
    };

    let search = search.clone();
    // Later instances have the newer lines, so that most earlier instances need not be read.
    Ok(LastLines::collect(count, move |last_lines| {
        let Some(cursor) = cursors.last_mut() else {
            return Ok(ControlFlow::Break(()));
        };
        if cursor.start >= cursor.end || !last_lines.wants(cursor.time_at(cursor.end - 1)?) {
            cursors.pop();
            return Ok(ControlFlow::Continue(()));
        }

        for line in cursor.take_last(&pattern)?.into_iter().rev().filter(|line| search.covers(line.time)) {
            if !last_lines.push(cursor.describe(line)) {
                break;
            }
        }
        Ok(ControlFlow::Continue(()))
    }))
}

/// The part of a log that remains to be searched. Both ends are between lines.
struct Cursor {
    log: StoredLog,
    segments: Vec<Segment>,
    start: u64,
    end: u64,
}

impl Cursor {
    fn open(log: StoredLog, search: &LogSearch) -> io::Result<Self> {
        let mut cursor = Self { segments: segments(log.current_directory())?, log, start: 0, end: 0 };
        (cursor.start, cursor.end) = cursor.read(|segments| {
            let length = read_from(segments, u64::MAX, 1)?.next_offset;
            let start = offset_at(segments, search.since.unwrap_or_default())?
                .map(|start| line_start(segments, start))
                .transpose()?;
            let end = search
                .until
                .map(|until| offset_after(segments, until))
                .transpose()?
                .flatten()
                .map(|end| line_end(segments, end))
                .transpose()?;
            Ok((start.unwrap_or(length), end.unwrap_or(length)))
        })?;
        Ok(cursor)
    }

    /// Reads from the segments, and lists them again only if one was removed or the log has moved.
    fn read<T>(&mut self, read: impl Fn(&[Segment]) -> io::Result<T>) -> io::Result<T> {
        retry_on_rotation(|| {
            let result = read(&self.segments);
            if result.is_err() {
                self.segments = segments(self.log.current_directory())?;
            }
            result
        })
    }

    fn time_at(&mut self, offset: u64) -> io::Result<Timestamp> {
        let times = self.read(|segments| times_in(segments, offset..offset + 1))?;
        Ok(times.at(offset).unwrap_or_default())
    }

    /// Searches the first block.
    fn take_first(&mut self, pattern: &Pattern) -> io::Result<Vec<Line>> {
        let start = self.start;
        let end = self.end;
        let (next, lines) = self.read(|segments| {
            let mut chunk = read_from(segments, start, block(end - start))?;
            end_with_line(&mut chunk, BLOCK_BYTES);
            let next = (!chunk.bytes.is_empty()).then_some(chunk.next_offset);
            Ok((next, lines_of(segments, &chunk, pattern)?))
        })?;

        self.start = next.unwrap_or(end);
        Ok(lines)
    }

    /// Searches the last block.
    fn take_last(&mut self, pattern: &Pattern) -> io::Result<Vec<Line>> {
        let start = self.start;
        let end = self.end;
        let (from, lines) = self.read(|segments| {
            let mut from = line_start(segments, end.saturating_sub(BLOCK_BYTES as u64))?.max(start);
            let mut chunk = loop {
                let length = usize::try_from(end.saturating_sub(from)).map_err(io::Error::other)?;
                let chunk = read_from(segments, from, length)?;
                // If the chunk ended at a gap, the output after the gap comes first.
                match segments
                    .iter()
                    .map(|segment| segment.start)
                    .find(|start| (chunk.next_offset + 1..end).contains(start))
                {
                    Some(after_gap) => from = after_gap,
                    None => break chunk,
                }
            };

            // The read may have skipped removed output, and so ended late.
            chunk.truncate(usize::try_from(end.saturating_sub(chunk.start())).unwrap_or(0));
            Ok((from, lines_of(segments, &chunk, pattern)?))
        })?;

        self.end = from;
        Ok(lines)
    }

    fn describe(&self, line: Line) -> LogLine {
        let owner = &self.log.owner;
        LogLine {
            time: line.time,
            instance: Some(owner.instance),
            instance_type: owner.instance_type.clone(),
            version: owner.version,
            offset: Some(line.offset),
            line: line.text,
            request: None,
        }
    }
}

/// The bytes of the next block, if this many are left.
fn block(remaining: u64) -> usize {
    usize::try_from(remaining).map_or(BLOCK_BYTES, |remaining| remaining.min(BLOCK_BYTES))
}

/// The offset at which the line with the byte at `offset` begins, at most one block earlier.
fn line_start(segments: &[Segment], offset: u64) -> io::Result<u64> {
    let from = offset.saturating_sub(BLOCK_BYTES as u64);
    let mut chunk = read_from(segments, from, block(offset - from))?;
    chunk.truncate(block(offset.saturating_sub(chunk.start())));
    let start = chunk.start() + after_last_line(&chunk.bytes).unwrap_or(0) as u64;
    Ok(start.min(offset))
}

/// The offset after the line with the byte at `offset`, at most one block later.
fn line_end(segments: &[Segment], offset: u64) -> io::Result<u64> {
    let chunk = read_from(segments, offset, BLOCK_BYTES)?;
    let length = chunk.bytes.iter().position(|byte| *byte == b'\n');
    Ok(length.map_or(chunk.next_offset, |length| chunk.start() + length as u64 + 1))
}

/// Yields the matching lines of several logs, oldest first.
struct Merge {
    /// Each log with the lines of its last block that have not been yielded.
    logs: Vec<(Cursor, VecDeque<Line>)>,
    /// The earliest time that the next line of each log can have. A log is not read until that time has come.
    queue: BinaryHeap<Reverse<(Timestamp, usize)>>,
    pattern: Pattern,
    search: LogSearch,
}

impl Merge {
    fn new(cursors: Vec<Cursor>, pattern: Pattern, search: LogSearch) -> io::Result<Self> {
        let mut logs = Vec::new();
        let mut queue = BinaryHeap::new();
        for mut cursor in cursors {
            queue.push(Reverse((cursor.time_at(cursor.start)?, logs.len())));
            logs.push((cursor, VecDeque::new()));
        }
        Ok(Self { logs, queue, pattern, search })
    }

    /// Takes the next line of a log, if it has one, and reads at most one block.
    fn advance(&mut self, time: Timestamp, index: usize) -> io::Result<Option<LogLine>> {
        let (cursor, pending) = &mut self.logs[index];
        let line = pending.pop_front();
        if pending.is_empty() && cursor.start < cursor.end {
            *pending = cursor.take_first(&self.pattern)?.into();
            pending.retain(|line| self.search.covers(line.time));
        }

        match pending.front() {
            Some(next) => self.queue.push(Reverse((next.time, index))),
            None if cursor.start < cursor.end => self.queue.push(Reverse((time, index))),
            None => pending.shrink_to_fit(),
        }

        Ok(line.map(|line| cursor.describe(line)))
    }
}

impl Iterator for Merge {
    type Item = io::Result<Option<LogLine>>;

    fn next(&mut self) -> Option<Self::Item> {
        let Reverse((time, index)) = self.queue.pop()?;
        Some(self.advance(time, index))
    }
}
