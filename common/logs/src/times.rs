//! The times of a segment's output, in a file next to it.
//!
//! The file is a list of marks. Each has 16 bytes: a logical offset and the milliseconds since 1970, both
//! little-endian. A mark says that the output from that offset on was written at that time. So the output itself stays
//! unchanged, and a time is found by bisection. An older `pm` wrote no marks; its output gets the time of the segment's
//! last change.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::SystemTime;

use common::api::logs::LogTimes;
use common::time::{Span, Timestamp};

use crate::segments::{Segment, length, retry_on_rotation, segments};

/// The length at which a segment ends. Limits remove whole segments, so this is also their precision.
pub const SEGMENT_BYTES: u64 = 4 << 20;
/// The longest time that a segment covers, so that the lines of a quiet instance expire too.
pub const SEGMENT_SPAN: Span = Span::seconds(24 * 60 * 60);
/// The precision of times. A busy instance costs at most 100 marks per second, and clocks of different machines
/// differ by about as much.
const PRECISION: Span = Span(10);
const MARK_BYTES: u64 = 16;

/// A logical offset, and the time at which the output from that offset on was written.
type Mark = (u64, Timestamp);

/// The marks of a segment.
#[derive(Debug)]
struct Marks {
    file: File,
    count: u64,
}

impl Marks {
    fn from_file(file: File) -> io::Result<Self> {
        let count = file.metadata()?.len() / MARK_BYTES;
        Ok(Self { file, count })
    }

    /// None if the segment has no marks.
    fn open(segment: &Segment) -> io::Result<Option<Self>> {
        match File::open(segment.times_path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            file => Ok(Some(Self::from_file(file?)?).filter(|marks| marks.count > 0)),
        }
    }

    fn get(&self, index: u64) -> io::Result<Mark> {
        let mut mark = [[0; 8]; 2];
        let bytes = mark.as_flattened_mut();
        self.file.read_exact_at(bytes, index * MARK_BYTES)?;
        Ok(decode(mark))
    }

    fn read_range(&self, indexes: Range<u64>) -> io::Result<Vec<Mark>> {
        let count = usize::try_from(indexes.end - indexes.start).map_err(io::Error::other)?;
        let mut marks = vec![[[0; 8]; 2]; count];
        let bytes = marks.as_flattened_mut().as_flattened_mut();
        self.file.read_exact_at(bytes, indexes.start * MARK_BYTES)?;
        Ok(marks.into_iter().map(decode).collect())
    }

    /// The number of marks before the first one for which `is_before` is false.
    fn bisect(&self, is_before: impl Fn(Mark) -> bool) -> io::Result<u64> {
        let mut low = 0;
        let mut high = self.count;
        while low < high {
            let middle = low.midpoint(high);
            if is_before(self.get(middle)?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}

fn decode([offset, time]: [[u8; 8]; 2]) -> Mark {
    let time = Timestamp(u64::from_le_bytes(time));
    (u64::from_le_bytes(offset), time)
}

/// Adds marks to a segment. There must be only one writer at a time.
#[derive(Debug)]
pub struct TimeWriter {
    marks: Marks,
    first: Option<Timestamp>,
    last: Option<Mark>,
}

impl TimeWriter {
    /// Continues the marks of a segment that exists.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn open(segment: &Segment) -> io::Result<Self> {
        let output = fs::metadata(&segment.path)?;
        let file = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(segment.times_path())?;
        let mut marks = Marks::from_file(file)?;

        // A power cut may have left zeros, or marks for output that is lost.
        let end = segment.start + output.len();
        marks.count = marks.bisect(|(offset, time)| offset < end && time.0 > 0)?;
        marks.file.set_len(marks.count * MARK_BYTES)?;

        let last = marks.count.checked_sub(1).map(|index| marks.get(index)).transpose()?;
        let first = if last.is_some() {
            let (_, time) = marks.get(0)?;
            Some(time)
        } else {
            None
        };

        let mut writer = Self { marks, first, last };
        if last.is_none() && output.len() > 0 {
            writer.record(segment.start, timestamp(output.modified()?))?;
        }
        Ok(writer)
    }

    /// Records that the output from `offset` on is written at `time`.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn record(&mut self, offset: u64, time: Timestamp) -> io::Result<()> {
        let index = match self.last {
            Some((_, last_time)) if last_time.0.abs_diff(time.0) < PRECISION.0 => return Ok(()),
            // No output followed the last mark.
            Some((last_offset, _)) if last_offset >= offset => self.marks.count - 1,
            Some(_) | None => self.marks.count,
        };

        let mark = [offset.to_le_bytes(), time.0.to_le_bytes()];
        self.marks.file.write_all_at(mark.as_flattened(), index * MARK_BYTES)?;

        self.marks.count = index + 1;
        self.first.get_or_insert(time);
        self.last = Some((offset, time));
        Ok(())
    }

    /// True if the segment should end before more is written at `time`: it is old, or has too many marks.
    pub fn is_due(&self, time: Timestamp) -> bool {
        self.marks.count * MARK_BYTES >= SEGMENT_BYTES
            || self.first.is_some_and(|first| time.since(first) >= SEGMENT_SPAN)
    }
}

pub(crate) fn timestamp(time: SystemTime) -> Timestamp {
    let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH);
    Timestamp(u64::try_from(since_epoch.unwrap_or_default().as_millis()).unwrap_or(u64::MAX))
}

/// The time of a segment's last output.
pub(crate) fn last_time(segment: &Segment) -> io::Result<Timestamp> {
    if let Some(marks) = Marks::open(segment)? {
        let (_, time) = marks.get(marks.count - 1)?;
        // A power cut may have left zeros.
        if time.0 > 0 {
            return Ok(time);
        }
    }
    Ok(timestamp(fs::metadata(&segment.path)?.modified()?))
}

/// The times of the output in `range`.
pub(crate) fn times_in(segments: &[Segment], range: Range<u64>) -> io::Result<LogTimes> {
    let first = segments.partition_point(|segment| segment.start <= range.start);
    let overlapping = segments.iter().skip(first.saturating_sub(1));

    let mut times = Vec::new();
    for segment in overlapping.take_while(|segment| segment.start < range.end) {
        let Some(marks) = Marks::open(segment)? else {
            times.push((segment.start, last_time(segment)?));
            continue;
        };

        let first_mark = marks.bisect(|(offset, time)| offset <= range.start && time.0 > 0)?;
        let end = marks.bisect(|(offset, time)| offset < range.end && time.0 > 0)?;
        times.extend(marks.read_range(first_mark.saturating_sub(1)..end.max(first_mark))?);
    }

    Ok(LogTimes(times))
}

/// The offset of a log's first output that was written at `time` or later; its end if all is older.
///
/// # Errors
/// If a segment is unreadable.
pub fn offset_since(log_directory: &Path, time: Timestamp) -> io::Result<u64> {
    let end = length(log_directory)?;
    let start = retry_on_rotation(|| offset_at(&segments(log_directory)?, time))?;
    Ok(start.unwrap_or(end))
}

/// The offset of the first output that was written at `time` or later; none if all is older.
pub(crate) fn offset_at(segments: &[Segment], time: Timestamp) -> io::Result<Option<u64>> {
    for segment in segments {
        if last_time(segment)? < time {
            continue;
        }
        let Some(marks) = Marks::open(segment)? else {
            return Ok(Some(segment.start));
        };

        let index = marks.bisect(|(_, written)| written < time && written.0 > 0)?;
        let (offset, _) = marks.get(index.min(marks.count - 1))?;
        return Ok(Some(offset.max(segment.start)));
    }
    Ok(None)
}

/// An offset after all output that was written before `time`; none for the end of the log.
///
/// This is the end of a segment, and is searched from the back, so that a clock that was once ahead hides nothing.
pub(crate) fn offset_after(segments: &[Segment], time: Timestamp) -> io::Result<Option<u64>> {
    let mut end = None;
    for segment in segments.iter().rev() {
        let first = Marks::open(segment)?.map(|marks| marks.get(0)).transpose()?;
        if first.is_some_and(|(_, first)| first < time) || last_time(segment)? < time {
            break;
        }
        end = Some(segment.start);
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment_with(directory: &tempfile::TempDir, text: &str) -> Segment {
        let segment = Segment::at(directory.path(), 0);
        fs::write(&segment.path, text).unwrap();
        segment
    }

    fn times(segment: &Segment) -> Vec<Mark> {
        times_in(std::slice::from_ref(segment), 0..100).unwrap().0
    }

    #[test]
    fn a_mark_is_written_only_for_new_output_at_a_new_time() {
        let directory = tempfile::tempdir().unwrap();
        let segment = segment_with(&directory, "");
        let mut writer = TimeWriter::open(&segment).unwrap();

        for (offset, time) in [(0, 100), (0, 200), (2, 205), (4, 300)] {
            writer.record(offset, Timestamp(time)).unwrap();
        }

        assert_eq!(times(&segment), [(0, Timestamp(200)), (4, Timestamp(300))]);
        assert!(!writer.is_due(Timestamp(400)));
        assert!(writer.is_due(Timestamp(200).after(SEGMENT_SPAN)));
    }

    #[test]
    fn output_without_marks_keeps_the_time_of_its_file_when_more_follows() {
        let directory = tempfile::tempdir().unwrap();
        let segment = segment_with(&directory, "old\n");
        let written = last_time(&segment).unwrap();
        let later = written.after(Span::seconds(60));
        assert_eq!(times(&segment), [(0, written)]);

        let mut writer = TimeWriter::open(&segment).unwrap();
        writer.record(4, later).unwrap();

        assert_eq!(times(&segment), [(0, written), (4, later)]);
    }

    #[test]
    fn marks_that_a_power_cut_left_behind_are_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let segment = segment_with(&directory, "");
        let mut writer = TimeWriter::open(&segment).unwrap();
        writer.record(0, Timestamp(100)).unwrap();
        writer.record(9, Timestamp(200)).unwrap();
        writer.marks.file.set_len(5 * MARK_BYTES + 3).unwrap();
        fs::write(&segment.path, "one\n").unwrap();

        let mut writer = TimeWriter::open(&segment).unwrap();
        writer.record(4, Timestamp(900)).unwrap();

        assert_eq!(times(&segment), [(0, Timestamp(100)), (4, Timestamp(900))]);
    }
}
