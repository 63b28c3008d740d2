//! Moves log output and its timestamps from one machine to another.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use common::api::logs::{LogOwner, LogTimes};

use crate::filter::Pattern;
use crate::retention::is_disk_low;
use crate::segments::{Chunk, Segment, length, retry_on_rotation, segments};
use crate::stored::{StoredLog, write_owner};
use crate::times::{SEGMENT_BYTES, TimeWriter, times_in};

/// The times at which the lines of a chunk begin. If there are more than `limit` different times, the chunk is cut.
///
/// # Errors
/// If the times are unreadable.
pub fn times_of_lines(log_directory: &Path, chunk: &mut Chunk, limit: usize) -> io::Result<LogTimes> {
    let range = chunk.start()..chunk.next_offset;
    let chunk_times = retry_on_rotation(|| times_in(&segments(log_directory)?, range.clone()))?;

    let every_line = Pattern::default();
    let mut times: Vec<_> = every_line
        .lines_in(&chunk.bytes)
        .map(|line| chunk.start() + line.start as u64)
        .filter_map(|offset| Some((offset, chunk_times.at(offset)?)))
        .collect();
    times.dedup_by_key(|(_, time)| *time);

    if let Some(&(offset, _)) = times.get(limit.max(1)) {
        chunk.truncate(usize::try_from(offset - chunk.start()).map_err(io::Error::other)?);
        times.truncate(limit.max(1));
    }

    Ok(LogTimes(times))
}

/// Adds a chunk to the copy of a log below `root`. Ignores a chunk that overlaps what the copy has.
///
/// # Errors
/// If the disk fails: the copy then ends somewhere in the chunk. Also if the disk is nearly full.
pub fn append_to_copy(root: &Path, owner: &LogOwner, chunk: &Chunk, times: &LogTimes) -> io::Result<()> {
    let directory = StoredLog::path_for(root, owner);
    let end = length(&directory)?;
    if chunk.start() < end {
        return Ok(());
    }

    fs::create_dir_all(&directory)?;
    if is_disk_low(root) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    write_owner(&directory, owner)?;

    let first_time = times.at(chunk.start()).unwrap_or_default();
    let mut segment = Segment::at(&directory, chunk.start());
    // If the original has lost output in between, the copy has a gap too.
    if let Some(last) = segments(&directory)?.pop()
        && end == chunk.start()
        && end - last.start < SEGMENT_BYTES
        && !TimeWriter::open(&last)?.is_due(first_time)
    {
        segment = last;
    }

    let mut file = OpenOptions::new().create(true).append(true).open(&segment.path)?;
    let mut writer = TimeWriter::open(&segment)?;
    for &(offset, time) in &times.0 {
        writer.record(offset, time)?;
    }
    file.write_all(&chunk.bytes)
}
