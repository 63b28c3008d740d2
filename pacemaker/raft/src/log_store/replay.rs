//! Opens the log: reads and checks all of it.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk::Disk;
use super::frame::{self, HEADER_BYTES, SegmentScan};
use super::journal::{Journal, Lengths};
use super::locations::{EntryLocation, EntryLocations};
use super::record::{self, Record, Summary, UnknownRecord};
use super::segments::{Directory, FORMAT_VERSION, Segments};
use super::tail::Tail;
use crate::peer::{StoredLogId, StoredVote};
use crate::types::{self, LogId, damaged};

/// Why the log could not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// Another process has the log open.
    #[error("the log {} is in use by another process: only one can use a data directory", path.display())]
    Busy {
        /// The log's directory.
        path: PathBuf,
    },
    /// The log's content cannot be right.
    #[error("the log {} is damaged, so this pacemaker cannot vote: if others vote, remove its node from the cluster \
         and let the machine join again; otherwise, restore the data directory from a backup", path.display())]
    Damaged {
        /// The log's directory.
        path: PathBuf,
        /// The damage that was found.
        source: io::Error,
    },
    /// The log is intact, but has records that this version of `pm` does not know.
    #[error("the log {} was written by a newer version of pm, and this version cannot read it: \
         install the newer pm again, and keep the data directory as it is", path.display())]
    Newer {
        /// The log's directory.
        path: PathBuf,
        /// The part that this version does not know.
        source: io::Error,
    },
    /// Another version of `pm` wrote the log.
    #[error("the log {} has format `{found}`, but this version of pm reads format `{FORMAT_VERSION}`: \
         start the version that wrote it", path.display())]
    Format {
        /// The log's directory.
        path: PathBuf,
        /// The format that it has.
        found: String,
    },
    /// The log could not be read or written.
    #[error("could not open the log {}", path.display())]
    Io {
        /// The log's directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
}

/// A log that has been opened.
pub(super) struct OpenedLog {
    pub(super) disk: Arc<Disk>,
    pub(super) tail: Tail,
    pub(super) journal: Journal,
}

/// Opens the log in the directory at `path`, or creates an empty one. Reads and checks all of it.
pub(super) fn open(path: &Path, lengths: Lengths) -> Result<OpenedLog, OpenError> {
    let (directory, salt) = Directory::open(path, lengths.first)?;
    open_segments(path, Arc::new(directory), salt, lengths)
}

/// Like [`open`], for segments that are stored elsewhere.
pub(super) fn open_segments(
    path: &Path,
    segments: Arc<dyn Segments>,
    salt: u64,
    lengths: Lengths,
) -> Result<OpenedLog, OpenError> {
    let open_error = |source: io::Error| {
        let path = path.to_owned();
        // A disk that fails says nothing about the log, so the error must not advise removing the log.
        match source.kind() {
            _ if is_from_newer_version(&source) => OpenError::Newer { path, source },
            io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => OpenError::Damaged { path, source },
            _ => OpenError::Io { path, source },
        }
    };

    Replay::run(segments.as_ref(), salt).and_then(|replay| replay.open(segments, salt, lengths)).map_err(open_error)
}

/// True if a record has the right checksum, but this version cannot decode it.
fn is_from_newer_version(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<rmp_serde::decode::Error>() || cause.is::<UnknownRecord>())
}

/// The log as read from its segments, one after the other.
#[derive(Debug, Default)]
struct Replay {
    locations: EntryLocations,
    summary: Summary,
    purged: Option<u64>,
    /// The number of the next frame; `None` before the first.
    next: Option<u64>,
    /// The last segment.
    last: LastSegment,
}

#[derive(Debug, Default)]
struct LastSegment {
    number: u64,
    bytes: Vec<u8>,
    /// Where its frames end.
    end: usize,
    /// True if nothing but a seal follows its frames.
    is_clean: bool,
}

impl Replay {
    fn run(segments: &dyn Segments, salt: u64) -> io::Result<Self> {
        let numbers = segments.numbers()?;
        let Some(last) = numbers.last().copied() else {
            return Err(damaged("it has no segments"));
        };

        let mut replay = Self::default();
        for (position, number) in numbers.iter().enumerate() {
            if *number != numbers[0] + position as u64 {
                return Err(damaged(format!("a segment before {number} is missing")));
            }
            let bytes = segments.read(*number)?;
            let scanned = replay.replay_segment(*number, salt, &bytes)?;
            // The next segment is created only after this segment was flushed, so nothing in this segment can be torn.
            if *number != last && !scanned.is_clean {
                let end = scanned.end;
                return Err(damaged(format!("segment {number} is damaged at byte {end}")));
            }
            replay.last = LastSegment { number: *number, bytes, end: scanned.end, is_clean: scanned.is_clean };
        }

        if replay.next.is_none() && (numbers[0] != 1 || replay.last.bytes.len() < HEADER_BYTES) {
            return Err(damaged("its beginning is missing"));
        }
        Ok(replay)
    }

    /// Replays one segment.
    fn replay_segment(&mut self, number: u64, salt: u64, bytes: &[u8]) -> io::Result<SegmentScan> {
        let scanned = frame::scan(salt, bytes, self.next);
        if scanned.is_damaged {
            let end = scanned.end;
            return Err(damaged(format!("segment {number} is damaged at byte {end}")));
        }

        self.locations.add_segment(number);
        for (position, frame) in scanned.frames.iter().enumerate() {
            let location = |range: Range<usize>| -> io::Result<EntryLocation> {
                Ok(EntryLocation {
                    segment: number,
                    offset: (frame.payload.start + range.start) as u64,
                    length: u32::try_from(range.len()).map_err(damaged)?,
                })
            };
            let mut is_first = position == 0;
            record::read(&bytes[frame.payload.clone()], |record| {
                let is_summary = matches!(record, Record::Summary { .. });
                if is_summary != std::mem::take(&mut is_first) {
                    return Err(damaged(format!("segment {number} does not have its summary at the beginning")));
                }

                match record {
                    Record::Summary { length, .. } if length != bytes.len() as u64 => {
                        Err(damaged(format!("segment {number} does not have its original length")))
                    }
                    Record::Entry { index, range } => {
                        let is_next = self.locations.put(index, location(range)?);
                        if !is_next {
                            return Err(damaged(format!("entries before {index} are missing")));
                        }
                        Ok(())
                    }
                    record => self.apply(record),
                }
            })?;
            self.next = Some(frame.number + 1);
        }
        Ok(scanned)
    }

    fn apply(&mut self, record: Record<'_>) -> io::Result<()> {
        match record {
            Record::Summary { summary, .. } => {
                if !summary.purged.is_empty() {
                    self.purge(index_of(&summary.purged)?);
                }
                self.summary = summary;
            }
            Record::Entry { .. } => {}
            Record::Vote(vote) => self.summary.vote = vote.to_vec(),
            Record::Truncate(from) => self.locations.truncate(from),
            Record::Purge { to, id } => {
                self.purge(to);
                self.summary.purged = id.to_vec();
            }
            Record::Committed(id) => self.summary.committed = id.to_vec(),
        }
        Ok(())
    }

    fn purge(&mut self, to: u64) {
        self.purged = self.purged.max(Some(to));
        self.locations.purge(to);
    }

    /// Reads the entries, and prepares to continue where the frames end.
    fn open(mut self, segments: Arc<dyn Segments>, salt: u64, lengths: Lengths) -> io::Result<OpenedLog> {
        let first = self.purged.map_or(0, |purged| purged + 1);
        if let Some(purged) = self.purged {
            // Segments that should have been removed may still be there.
            self.locations.purge(purged);
        }
        if !self.locations.locations.is_empty() && self.locations.first != first {
            return Err(damaged(format!("entry {first} is missing")));
        }

        let mut tail = Tail::default();
        if !self.summary.vote.is_empty() {
            tail.vote = Some(types::decode::<StoredVote>(&self.summary.vote)?.into());
        }
        if !self.summary.purged.is_empty() {
            tail.purge(types::decode::<StoredLogId>(&self.summary.purged)?.into());
        }
        if !self.summary.committed.is_empty() {
            let committed = types::decode::<StoredLogId>(&self.summary.committed)?.into();
            tail.load_commit(Some(committed));
        }

        let disk = Disk::new(segments, self.locations);
        let locations: Vec<EntryLocation> = disk.locations().locations.iter().copied().collect();
        for (index, location) in (first..).zip(locations) {
            let (entry, bytes) = disk.entry(location)?;
            if entry.log_id.index() != index {
                let found = entry.log_id.index();
                return Err(damaged(format!("entry {found} is in the place of entry {index}")));
            }
            tail.load(entry, bytes);
        }

        let disk = Arc::new(disk);
        let LastSegment { number, mut bytes, end, is_clean } = self.last;
        let journal = Journal {
            disk: Arc::clone(&disk),
            salt,
            lengths,
            summary: self.summary,
            next: self.next.unwrap_or(1),
            segment: number,
            length: bytes.len() as u64,
            offset: end as u64,
            frame: Vec::new(),
        };

        // The last segment is written again, because what was read may never have been flushed. Either the process was
        // killed before the flush, or a flush has failed, after which the system considers its cached data written.
        if is_clean {
            bytes.truncate(end);
        } else {
            // Zero the remains of a torn write, so that they are never mistaken for part of a later write.
            bytes[end..].fill(0);
        }
        disk.segments().write(number, 0, &bytes)?;
        journal.seal()?;
        disk.segments().flush(number)?;

        disk.set_remaining(journal.length.saturating_sub(journal.offset));
        Ok(OpenedLog { journal, disk, tail })
    }
}

fn index_of(id: &[u8]) -> io::Result<u64> {
    Ok(LogId::from(types::decode::<StoredLogId>(id)?).index())
}
