//! Splits output into lines with their times.

use std::io;
use std::ops::Range;
use std::path::Path;

use common::time::Timestamp;

use crate::filter::{Pattern, after_last_line};
use crate::segments::{Chunk, Segment, read_from, retry_on_rotation, segments};
use crate::times::times_in;

/// A line of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The logical offset of its first byte.
    pub offset: u64,
    /// When its first byte was written.
    pub time: Timestamp,
    /// The text without its line ending. Bytes that are not UTF-8 are replaced.
    pub text: String,
}

/// Consecutive lines of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lines {
    /// The lines, oldest first.
    pub lines: Vec<Line>,
    /// The offset from which to continue.
    pub next_offset: u64,
    /// The bytes before these lines that were asked for, but had been removed.
    pub skipped_bytes: u64,
}

/// Reads complete lines from the offset `after`, at most `limit` bytes. A longer line is split.
///
/// # Errors
/// If a segment is unreadable.
pub fn read_lines(log_directory: &Path, after: u64, limit: usize) -> io::Result<Lines> {
    read_with(log_directory, after, limit, |chunk, is_last| {
        if is_last && chunk.bytes.len() < limit {
            chunk.truncate(after_last_line(&chunk.bytes).unwrap_or(0));
        }
        end_with_line(chunk, limit);
    })
}

/// Reads like [`read_lines`], but includes an unfinished last line.
///
/// # Errors
/// If a segment is unreadable.
pub fn read_rest(log_directory: &Path, after: u64, limit: usize) -> io::Result<Lines> {
    read_with(log_directory, after, limit, |chunk, _| {
        end_with_line(chunk, limit);
    })
}

fn read_with(log_directory: &Path, after: u64, limit: usize, trim: impl Fn(&mut Chunk, bool)) -> io::Result<Lines> {
    retry_on_rotation(|| {
        let segments = segments(log_directory)?;
        let mut chunk = read_from(&segments, after, limit)?;
        // A line that ends at a gap will never be finished.
        let is_last = segments.last().is_none_or(|last| last.start <= chunk.next_offset);
        trim(&mut chunk, is_last);

        Ok(Lines {
            lines: lines_of(&segments, &chunk, &Pattern::default())?,
            next_offset: chunk.next_offset,
            skipped_bytes: chunk.start().saturating_sub(after),
        })
    })
}

/// If a chunk was cut at `limit`, leaves the line that was cut for the next chunk, unless it is the only line.
pub(crate) fn end_with_line(chunk: &mut Chunk, limit: usize) {
    if chunk.bytes.len() == limit {
        chunk.truncate(after_last_line(&chunk.bytes).unwrap_or(limit));
    }
}

/// The lines of a chunk that match. Times are read only if a line matches.
pub(crate) fn lines_of(segments: &[Segment], chunk: &Chunk, pattern: &Pattern) -> io::Result<Vec<Line>> {
    let ranges: Vec<Range<usize>> = pattern.lines_in(&chunk.bytes).collect();
    if ranges.is_empty() {
        return Ok(Vec::new());
    }

    let times = times_in(segments, chunk.start()..chunk.next_offset)?;
    let line = |range: Range<usize>| {
        let offset = chunk.start() + range.start as u64;
        let bytes = &chunk.bytes[range];
        let bytes = bytes.strip_suffix(b"\r").unwrap_or(bytes);
        Line { offset, time: times.at(offset).unwrap_or_default(), text: String::from_utf8_lossy(bytes).into_owned() }
    };

    Ok(ranges.into_iter().map(line).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segments::segment_path;

    fn texts(lines: &Lines) -> Vec<&str> {
        lines.lines.iter().map(|line| line.text.as_str()).collect()
    }

    #[test]
    fn an_unfinished_line_waits_and_a_long_one_is_split() {
        let log = tempfile::tempdir().unwrap();
        std::fs::write(segment_path(log.path(), 10), "one\r\n\nlong line\nrest").unwrap();

        let all = read_lines(log.path(), 0, 100).unwrap();
        let first = read_lines(log.path(), 10, 8).unwrap();
        let second = read_lines(log.path(), first.next_offset, 8).unwrap();
        let rest = read_rest(log.path(), all.next_offset, 100).unwrap();

        assert_eq!(texts(&all), ["one", "", "long line"]);
        assert_eq!((all.skipped_bytes, all.next_offset), (10, 26));
        assert_eq!(texts(&first), ["one", ""]);
        assert_eq!(texts(&second), ["long lin"]);
        assert_eq!(texts(&rest), ["rest"]);
    }
}
