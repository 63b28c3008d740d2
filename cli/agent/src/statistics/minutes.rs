//! The minutes of the last month on disk, in one file per day.
//!
//! ```text
//! file     mark, format, record…
//! record   length, checksum, when the minute began, moment
//! ```
//! Nothing is synced, so a power cut may lose about the last half minute. Readers skip a record that a power cut has
//! damaged, and the next write replaces that record.

use std::fs;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};

use common::statistics::{FORMAT, Moment};

/// The first bytes of each file.
const MAGIC: [u8; 8] = [b'p', b'm', b'-', b's', b't', b'a', b't', FORMAT];
/// The length and checksum before each minute.
const HEADER_BYTES: usize = 8;
const DAY_SECONDS: u64 = 24 * 3600;
/// How many days are kept: a month, and the current day.
const RETENTION_DAYS: u64 = 31;
/// How many minutes of today must be written before old days are deleted, so that a clock that is wrong for a moment
/// deletes nothing.
const CLEANUP_AFTER_MINUTES: u64 = 60;
/// The limit on the size of all files. A node with 100 busy instances writes half of this in a month.
pub(super) const MAX_BYTES: u64 = 512 << 20;

/// The files of a directory.
#[derive(Debug)]
pub(super) struct Minutes {
    directory: PathBuf,
    max_bytes: u64,
    last_write: Option<LastWrite>,
    /// Consecutive minutes that were written to the day of the last write.
    consecutive_minutes: u64,
    /// The number of consecutive minutes after which old days are deleted.
    cleanup_after_minutes: u64,
}

/// The day of the last write, and the end of its last complete record.
#[derive(Clone, Copy, Debug)]
struct LastWrite {
    day: u64,
    end: u64,
}

impl Minutes {
    /// Uses the files in this directory, which the first write creates.
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            max_bytes: MAX_BYTES,
            last_write: None,
            consecutive_minutes: 0,
            cleanup_after_minutes: CLEANUP_AFTER_MINUTES,
        }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Writes a minute, and deletes days that are too old or too large.
    pub(super) fn add(&mut self, start: u64, minute: &Moment) -> io::Result<()> {
        let mut content = start.to_le_bytes().to_vec();
        minute.write(&mut content);
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        let mut record = length.to_le_bytes().to_vec();
        record.extend(crc32c::crc32c(&content).to_le_bytes());
        record.extend(content);

        let day = start / DAY_SECONDS;
        let path = self.path(day);
        fs::create_dir_all(&self.directory)?;
        // The file may have been deleted.
        let length = fs::metadata(&path).map_or(0, |file| file.len());
        let end = match self.last_write {
            Some(last) if last.day == day && last.end <= length => {
                self.consecutive_minutes += 1;
                last.end
            }
            Some(_) | None => {
                self.consecutive_minutes = 1;
                valid_length(&fs::read(&path).or_else(empty_if_missing)?)
            }
        };

        let mut file = host::write_in_place().open(&path)?;
        // Remove a damaged record first.
        file.set_len(end)?;
        file.seek(SeekFrom::Start(end))?;
        if end == 0 {
            record.splice(0..0, MAGIC);
        }
        self.last_write = None;
        file.write_all(&record)?;
        self.last_write = Some(LastWrite { day, end: file.stream_position()? });

        self.clean_up(day)
    }

    /// Deletes days that are too old, and the oldest days while the total size is above the limit.
    fn clean_up(&self, today: u64) -> io::Result<()> {
        let mut days = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let entry = entry?;
            let name = entry.file_name();
            if let Some(day) = name.to_str().and_then(|name| name.parse::<u64>().ok()) {
                days.push((day, entry.metadata()?.len()));
            }
        }
        days.sort_unstable();

        let mut bytes: u64 = days.iter().map(|(_, length)| length).sum();
        for (day, length) in days {
            let is_old = day + RETENTION_DAYS < today && self.consecutive_minutes >= self.cleanup_after_minutes;
            if !is_old && bytes <= self.max_bytes {
                break;
            }
            fs::remove_file(self.path(day))?;
            bytes -= length;
        }
        Ok(())
    }

    /// Passes each minute that started between these times to `visit`, in its encoded form; skips damaged records.
    pub(super) fn read(&self, from: u64, until: u64, mut visit: impl FnMut(u64, &[u8])) {
        let days = from / DAY_SECONDS..until.div_ceil(DAY_SECONDS);
        for path in days.map(|day| self.path(day)) {
            let file = match fs::read(&path).or_else(empty_if_missing) {
                Ok(file) => file,
                Err(error) => {
                    tracing::warn!(%error, file = %path.display(), "could not read the statistics of a day");
                    continue;
                }
            };
            for (_, content) in records(&file) {
                let Some((start, minute)) = content.split_first_chunk() else {
                    continue;
                };
                let start = u64::from_le_bytes(*start);
                if (from..until).contains(&start) {
                    visit(start, minute);
                }
            }
        }
    }

    fn path(&self, day: u64) -> PathBuf {
        self.directory.join(day.to_string())
    }
}

/// Treats a missing file as empty.
fn empty_if_missing(error: io::Error) -> io::Result<Vec<u8>> {
    match error.kind() {
        io::ErrorKind::NotFound => Ok(Vec::new()),
        _ => Err(error),
    }
}

/// The end of a file's last complete record; 0 if the file must be rewritten.
fn valid_length(file: &[u8]) -> u64 {
    let start = if file.starts_with(&MAGIC) { MAGIC.len() } else { 0 };
    let end = records(file).last().map_or(start, |(end, _)| end);
    u64::try_from(end).unwrap_or(0)
}

/// The complete records of a file, each with its end.
fn records(file: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut end = MAGIC.len();
    let mut rest = file.strip_prefix(&MAGIC).unwrap_or_default();
    std::iter::from_fn(move || {
        loop {
            let (head, tail) = rest.split_first_chunk::<HEADER_BYTES>()?;
            let [a, b, c, d, checksum @ ..] = *head;
            let length = usize::try_from(u32::from_le_bytes([a, b, c, d])).ok()?;
            // After a power cut, the file may end in zeros, which would look like empty records.
            if length == 0 {
                return None;
            }

            let (content, next) = tail.split_at_checked(length)?;
            end += HEADER_BYTES + length;
            rest = next;
            if crc32c::crc32c(content) == u32::from_le_bytes(checksum) {
                return Some((end, content));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use common::id::ApplicationId;
    use common::statistics::{PeriodMetrics, Subject};

    use super::*;

    const TODAY: u64 = 20_000 * DAY_SECONDS;

    fn minute(memory: u64) -> Moment {
        let mut minute = Moment::default();
        let subject = Subject { application: ApplicationId(1), instance_type: None, version: None, instance: None };
        let amount = PeriodMetrics {
            memory: memory << 12,
            // The last byte, which may become zero in a power cut.
            cpu_ms: 7,
            ..PeriodMetrics::default()
        };
        minute.add(subject, amount);
        minute
    }

    fn start_times(minutes: &Minutes) -> Vec<u64> {
        let mut starts = Vec::new();
        minutes.read(0, TODAY + DAY_SECONDS, |start, _| starts.push(start));
        starts
    }

    #[test]
    fn torn_record_does_not_affect_other_records() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut minutes = Minutes::new(temp_dir.path());
        for index in 0..3 {
            minutes.add(TODAY + index * 60, &minute(index)).unwrap();
        }
        let path = minutes.path(20_000);
        let file = fs::read(&path).unwrap();
        let length = (file.len() - MAGIC.len()) / 3;

        for torn in [&file[..file.len() - 1], &file[..file.len() - length + 3]] {
            for tail in [0, 500] {
                fs::write(&path, [torn, &vec![0; tail]].concat()).unwrap();
                assert_eq!(start_times(&minutes), [TODAY, TODAY + 60]);

                let mut reopened = Minutes::new(temp_dir.path());
                reopened.add(TODAY + 180, &minute(9)).unwrap();

                assert_eq!(start_times(&reopened), [TODAY, TODAY + 60, TODAY + 180]);
                assert_eq!(fs::read(&path).unwrap().len(), file.len());
            }
        }
    }

    #[test]
    fn damaged_record_does_not_affect_other_records() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut minutes = Minutes::new(temp_dir.path());
        for index in 0..3 {
            minutes.add(TODAY + index * 60, &minute(1)).unwrap();
        }
        let path = minutes.path(20_000);
        let mut file = fs::read(&path).unwrap();
        let second = MAGIC.len() + (file.len() - MAGIC.len()) / 3;
        file[second + HEADER_BYTES + 9] ^= 1;
        fs::write(&path, file).unwrap();

        assert_eq!(start_times(&minutes), [TODAY, TODAY + 120]);
    }

    #[test]
    fn file_in_another_format_is_overwritten() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut minutes = Minutes::new(temp_dir.path());
        fs::write(minutes.path(20_000), b"something else").unwrap();
        assert!(start_times(&minutes).is_empty());

        minutes.add(TODAY, &minute(1)).unwrap();

        assert_eq!(start_times(&minutes), [TODAY]);
    }

    #[test]
    fn a_directory_may_be_removed_at_any_time() {
        let temp_dir = tempfile::tempdir().unwrap();
        let directory = temp_dir.path().join("statistics");
        let mut minutes = Minutes::new(&directory);
        minutes.add(TODAY, &minute(1)).unwrap();
        fs::remove_dir_all(&directory).unwrap();

        minutes.add(TODAY + 60, &minute(1)).unwrap();

        assert_eq!(start_times(&minutes), [TODAY + 60]);
    }

    #[test]
    fn brief_clock_jump_loses_no_history() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut minutes = Minutes::new(temp_dir.path());
        minutes.add(TODAY, &minute(1)).unwrap();

        minutes.add(TODAY + 400 * DAY_SECONDS, &minute(1)).unwrap();
        minutes.add(TODAY + 60, &minute(1)).unwrap();

        assert_eq!(start_times(&minutes), [TODAY, TODAY + 60]);
    }

    #[test]
    fn oldest_days_are_deleted_at_the_age_or_size_limit() {
        let temp_dir = tempfile::tempdir().unwrap();
        let mut minutes = Minutes::new(temp_dir.path());
        minutes.cleanup_after_minutes = 1;
        for day in [33, 32, 31, 2, 1] {
            minutes.add(TODAY - day * DAY_SECONDS, &minute(1)).unwrap();
        }
        minutes.add(TODAY, &minute(1)).unwrap();
        let expected = [31, 2, 1, 0].map(|day| TODAY - day * DAY_SECONDS);
        assert_eq!(start_times(&minutes), expected);

        let file_bytes = fs::metadata(minutes.path(20_000)).unwrap().len();
        minutes.max_bytes = file_bytes * 5 / 2;
        minutes.add(TODAY + 60, &minute(1)).unwrap();

        assert_eq!(start_times(&minutes), [TODAY, TODAY + 60]);
    }
}
