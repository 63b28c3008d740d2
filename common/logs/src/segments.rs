//! The output of an instance on disk, in segments that are named by the logical offset of their first byte.
//!
//! ```text
//! output-00000000000000000000.log   bytes 0 … 4194303
//! output-00000000000004194304.log   bytes 4194304 … , being written
//! ```
//! Offsets count from the instance's first output and never restart, neither at rotation nor when the instance
//! restarts. Readers need no coordination with the writer: a segment only grows, and the next one starts where it
//! ended. Readers skip what rotation has removed.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use host::remove_if_present;

const FILE_PREFIX: &str = "output-";
const FILE_SUFFIX: &str = ".log";

/// The most retries of a read whose segment was removed by rotation before it could be opened.
///
/// Each such removal takes a whole new segment of output, so even two in a row are rare.
const ROTATION_RETRIES: usize = 8;

/// The bytes to read at once when searching backwards for line endings.
const SEARCH_STEP: usize = 64 << 10;

/// A part of the output.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chunk {
    /// The output, which may be cut anywhere. Empty if there is nothing newer.
    pub bytes: Vec<u8>,
    /// The offset from which to continue.
    pub next_offset: u64,
}

impl Chunk {
    /// The offset of its first byte.
    pub fn start(&self) -> u64 {
        self.next_offset - self.bytes.len() as u64
    }

    /// Keeps only the first `length` bytes.
    pub(crate) fn truncate(&mut self, length: usize) {
        let start = self.start();
        self.bytes.truncate(length);
        self.next_offset = start + self.bytes.len() as u64;
    }
}

/// A file of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The logical offset of its first byte.
    pub start: u64,
    /// The path of the file.
    pub path: PathBuf,
}

impl Segment {
    /// The segment that starts at `start`, whether or not it exists.
    pub fn at(log_directory: &Path, start: u64) -> Self {
        let path = segment_path(log_directory, start);
        Self { start, path }
    }

    /// The path of the file with its [times](crate::times).
    pub(crate) fn times_path(&self) -> PathBuf {
        self.path.with_extension("times")
    }

    /// Removes the segment with its times.
    ///
    /// # Errors
    /// If a file exists and cannot be removed.
    pub fn remove(&self) -> io::Result<()> {
        remove_if_present(&self.times_path())?;
        remove_if_present(&self.path)
    }
}

/// Reads at most `limit` bytes from the logical offset `after`.
///
/// If older output than `after` has been removed, this reads from the oldest byte. If `after` is beyond the end, it
/// reads nothing, and continues at the end. A log that does not exist is empty. A chunk ends at a gap.
///
/// # Errors
/// If a segment is unreadable.
pub fn read(log_directory: &Path, after: u64, limit: usize) -> io::Result<Chunk> {
    retry_on_rotation(|| read_from(&segments(log_directory)?, after, limit))
}

/// Repeats a read if a segment was removed between listing and opening it.
pub(crate) fn retry_on_rotation<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..ROTATION_RETRIES {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => return result,
        }
    }
    read()
}

/// The logical offset at which the last `lines` lines begin; for 0 lines, the end of the log.
///
/// An incomplete last line counts as a line. If fewer lines are left, this is the offset of the oldest byte.
///
/// # Errors
/// If a segment is unreadable.
pub fn offset_of_last_lines(log_directory: &Path, lines: u64) -> io::Result<u64> {
    retry_on_rotation(|| search_lines(log_directory, lines))
}

/// The logical offset of the end: how many bytes the instance has written since its first start.
///
/// # Errors
/// If the directory or its last segment is unreadable.
pub fn length(log_directory: &Path) -> io::Result<u64> {
    retry_on_rotation(|| match segments(log_directory)?.last() {
        Some(last) => Ok(last.start + fs::metadata(&last.path)?.len()),
        None => Ok(0),
    })
}

/// The offset at which the line with the byte at `offset` begins. A carriage return also begins a line. If the
/// beginning has been removed, this is the offset of the oldest byte.
///
/// # Errors
/// If a segment is unreadable.
pub fn line_start(log_directory: &Path, offset: u64) -> io::Result<u64> {
    let segments = segments(log_directory)?;
    let mut buffer = vec![0_u8; SEARCH_STEP];

    for segment in segments.iter().rev().filter(|segment| segment.start < offset) {
        let file = File::open(&segment.path)?;
        let mut end = file.metadata()?.len().min(offset - segment.start);
        while end > 0 {
            let step = end.min(SEARCH_STEP as u64);
            let start = end - step;
            let chunk = &mut buffer[..usize::try_from(step).unwrap_or(SEARCH_STEP)];
            file.read_exact_at(chunk, start)?;

            let is_line_end = |byte: &u8| matches!(*byte, b'\n' | b'\r');
            if let Some(position) = chunk.iter().rposition(is_line_end) {
                return Ok(segment.start + start + position as u64 + 1);
            }
            end = start;
        }
    }

    Ok(segments.first().map_or(0, |oldest| oldest.start))
}

/// The segments, sorted by offset; none if the directory does not exist.
///
/// # Errors
/// If the directory is unreadable.
pub fn segments(log_directory: &Path) -> io::Result<Vec<Segment>> {
    let entries = match fs::read_dir(log_directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };

    let mut segments = Vec::new();
    for entry in entries {
        let entry = entry?;
        let start = entry
            .file_name()
            .to_str()
            .and_then(|name| name.strip_prefix(FILE_PREFIX)?.strip_suffix(FILE_SUFFIX)?.parse().ok());
        if let Some(start) = start {
            segments.push(Segment { start, path: entry.path() });
        }
    }

    segments.sort_by_key(|segment| segment.start);
    Ok(segments)
}

/// The path of the segment that starts at `start`.
pub fn segment_path(log_directory: &Path, start: u64) -> PathBuf {
    log_directory.join(format!("{FILE_PREFIX}{start:020}{FILE_SUFFIX}"))
}

/// Reads like [`read`], from segments that were listed before.
pub(crate) fn read_from(segments: &[Segment], after: u64, limit: usize) -> io::Result<Chunk> {
    let mut chunk = Chunk { bytes: Vec::new(), next_offset: after };
    for (index, segment) in segments.iter().enumerate() {
        let ends_before = segments.get(index + 1).is_some_and(|next| next.start <= after);
        if ends_before {
            continue;
        }
        if !chunk.bytes.is_empty() && segment.start > chunk.next_offset {
            break;
        }

        let file = File::open(&segment.path)?;
        let end = segment.start + file.metadata()?.len();
        let is_last = index + 1 == segments.len();
        // Rotation has removed older output, or a power cut has left a gap before this segment.
        chunk.next_offset = chunk.next_offset.max(segment.start);
        if is_last {
            chunk.next_offset = chunk.next_offset.min(end);
        }

        let wanted_bytes =
            usize::try_from(end.saturating_sub(chunk.next_offset)).unwrap_or(usize::MAX).min(limit - chunk.bytes.len());
        let filled_bytes = chunk.bytes.len();
        chunk.bytes.resize(filled_bytes + wanted_bytes, 0);
        file.read_exact_at(&mut chunk.bytes[filled_bytes..], chunk.next_offset - segment.start)?;
        chunk.next_offset += wanted_bytes as u64;
        if chunk.bytes.len() == limit {
            break;
        }
    }

    if segments.is_empty() {
        chunk.next_offset = 0;
    }
    Ok(chunk)
}

fn search_lines(log_directory: &Path, lines: u64) -> io::Result<u64> {
    let segments = segments(log_directory)?;
    let mut remaining_lines = lines;
    let mut is_last_byte = true;
    let mut buffer = vec![0_u8; SEARCH_STEP];

    for segment in segments.iter().rev() {
        let file = File::open(&segment.path)?;
        let mut end = file.metadata()?.len();
        if lines == 0 {
            return Ok(segment.start + end);
        }

        while end > 0 {
            let step = end.min(SEARCH_STEP as u64);
            let start = end - step;
            let chunk = &mut buffer[..usize::try_from(step).unwrap_or(SEARCH_STEP)];
            file.read_exact_at(chunk, start)?;

            for (position, byte) in chunk.iter().enumerate().rev() {
                // A line ending at the very end of the log does not begin another line.
                let begins_a_line = *byte == b'\n' && !is_last_byte;
                is_last_byte = false;
                if begins_a_line {
                    remaining_lines -= 1;
                    if remaining_lines == 0 {
                        return Ok(segment.start + start + position as u64 + 1);
                    }
                }
            }
            end = start;
        }
    }

    Ok(segments.first().map_or(0, |oldest| oldest.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_of(segments: &[(u64, &str)]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        for (start, text) in segments {
            fs::write(segment_path(directory.path(), *start), text).unwrap();
        }
        directory
    }

    #[test]
    fn reading_crosses_segments() {
        let log = log_of(&[(0, "0123"), (4, "4567"), (8, "89")]);

        let all = read(log.path(), 0, 100).unwrap();
        assert_eq!(all.bytes, b"0123456789");
        assert_eq!(all.next_offset, 10);

        let part = read(log.path(), 3, 4).unwrap();
        assert_eq!(part.bytes, b"3456");
        assert_eq!(part.next_offset, 7);
    }

    #[test]
    fn offsets_are_clamped_to_the_retained_range() {
        let log = log_of(&[(4, "4567"), (8, "89")]);

        assert_eq!(read(log.path(), 0, 3).unwrap().bytes, b"456");
        assert_eq!(read(log.path(), 0, 3).unwrap().next_offset, 7);
        assert_eq!(read(log.path(), 99, 3).unwrap().next_offset, 10);
        assert_eq!(length(log.path()).unwrap(), 10);

        let absent = log.path().join("absent");
        assert_eq!(read(&absent, 7, 3).unwrap(), Chunk::default());
        assert_eq!(length(&absent).unwrap(), 0);
    }

    #[test]
    fn a_hole_between_segments_is_skipped() {
        let log = log_of(&[(0, "01"), (4, "4567")]);

        let chunk = read(log.path(), 0, 100).unwrap();
        assert_eq!(chunk.bytes, b"01");
        let rest = read(log.path(), chunk.next_offset, 100).unwrap();
        assert_eq!((rest.start(), rest.next_offset), (4, 8));
    }

    #[test]
    fn last_lines_are_found_across_segments() {
        let log = log_of(&[(10, "a\nb"), (13, "c\nd"), (16, "\ne\n")]);

        for (lines, offset) in [(0, 19), (1, 17), (2, 15), (3, 12), (4, 10), (9, 10)] {
            assert_eq!(offset_of_last_lines(log.path(), lines).unwrap(), offset);
        }
    }

    #[test]
    fn the_beginning_of_a_line_is_found_across_segments() {
        let log = log_of(&[(10, "a\nb"), (13, "cd"), (15, "e\rf")]);

        for (offset, start) in [(10, 10), (11, 10), (12, 12), (16, 12), (18, 17), (99, 17)] {
            assert_eq!(line_start(log.path(), offset).unwrap(), start, "{offset}");
        }
        assert_eq!(line_start(&log.path().join("absent"), 5).unwrap(), 0);
    }

    #[test]
    fn an_unfinished_last_line_counts() {
        let log = log_of(&[(0, "a\nbc")]);

        assert_eq!(offset_of_last_lines(log.path(), 1).unwrap(), 2);
    }
}
