//! Moves output from the application's pipe to segments, without copying it through user space unless it may contain
//! secrets.
//!
//! If the disk is full or blocked, this blocks too: it reads nothing from the pipe that it cannot write. So the
//! application waits in its write, and no output is lost.

use std::fs::{self, File};
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use logs::{Segment, TimeWriter, length, read, segments};
use node::tls::wall_clock;
use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::pipe::{SpliceFlags, splice};

use super::LogLimits;
use super::masker::Masker;
use super::masks::Masks;

/// The most that one call moves, so that signals and rotation are handled in time.
const STEP_BYTES: u64 = 1 << 20;

/// The most to read at once when masking secrets: the capacity of a pipe.
const MASKED_STEP_BYTES: usize = 64 << 10;

/// The output that is kept even on a nearly full disk: a few minutes of a chatty application.
const RETAINED_MIN_BYTES: u64 = 12 << 20;

/// Writes the log of an instance. There must be only one writer at a time.
#[derive(Debug)]
pub(crate) struct Writer {
    directory: PathBuf,
    limits: LogLimits,
    file: File,
    times: TimeWriter,
    /// The logical offset of the current segment's first byte.
    start: u64,
    /// The length of the current segment.
    written: u64,
    masking: Option<MaskingState>,
}

/// The state of masking secrets.
#[derive(Debug)]
struct MaskingState {
    masker: Masker,
    /// Output that has not been written to disk yet.
    pending: Vec<u8>,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Output was moved; there may be more.
    Moved,
    /// The pipe is empty now.
    Empty,
    /// The pipe is empty, and all writers have closed it.
    Ended,
}

/// Adds a line to the log of an instance, starting a new line if necessary. The instance must not have a process,
/// because there must be only one writer at a time.
pub(crate) fn append_line(directory: &Path, limits: LogLimits, line: &str) -> io::Result<()> {
    // Old segments are left to the next run, which knows the application's limits.
    let limits = LogLimits { segments: u32::MAX, ..limits };
    let mut writer = Writer::open(directory, limits)?;

    let last_byte = read(directory, length(directory)?.saturating_sub(1), 1)?;
    let text = match last_byte.bytes.as_slice() {
        [] | [b'\n'] => format!("{line}\n"),
        _ => format!("\n{line}\n"),
    };

    writer.prepare()?;
    writer.file.write_all_at(text.as_bytes(), writer.written)
}

impl Writer {
    /// Continues the log in `directory`, which is created if needed.
    pub(crate) fn open(directory: &Path, limits: LogLimits) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let start = segments(directory)?.last().map_or(0, |last| last.start);
        let (file, times) = open_segment(&Segment::at(directory, start))?;
        let written = file.metadata()?.len();
        Ok(Self { directory: directory.to_owned(), limits, file, times, start, written, masking: None })
    }

    /// Masks `secrets` in all further output.
    pub(crate) fn masking<'a>(mut self, secrets: impl IntoIterator<Item = &'a String>) -> Self {
        self.masking =
            Masks::of(secrets).map(|masks| MaskingState { masker: Masker::new(Arc::new(masks)), pending: Vec::new() });
        self
    }

    /// Moves output from `pipe`, at most one step.
    ///
    /// If the disk fails, this returns an error, and the output stays in the pipe.
    pub(crate) fn read_from(&mut self, pipe: BorrowedFd<'_>) -> io::Result<Step> {
        let segment_bytes = self.limits.segment_bytes.max(1);
        self.prepare()?;
        if self.masking.is_some() {
            return self.read_masked(pipe);
        }

        let space = (segment_bytes - self.written).min(STEP_BYTES);
        let mut position = self.written;
        let moved = splice(
            pipe,
            None,
            &self.file,
            Some(&mut position),
            usize::try_from(space).unwrap_or(usize::MAX),
            SpliceFlags::NONBLOCK,
        );

        match moved {
            Ok(0) => Ok(Step::Ended),
            Ok(moved) => {
                self.written += moved as u64;
                Ok(Step::Moved)
            }
            Err(Errno::AGAIN) => Ok(Step::Empty),
            Err(Errno::INTR) => Ok(Step::Moved),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Like [`Self::read_from`], but copies the output through this process, with secrets masked. If the disk fails,
    /// the output waits here, and nothing more is read.
    fn read_masked(&mut self, pipe: BorrowedFd<'_>) -> io::Result<Step> {
        self.write_pending()?;
        let Some(MaskingState { masker, pending }) = &mut self.masking else {
            return Ok(Step::Empty);
        };

        // This does not affect the application's end of the pipe.
        rustix::fs::fcntl_setfl(pipe, OFlags::NONBLOCK)?;
        let mut buffer = [0; MASKED_STEP_BYTES];
        let step = match rustix::io::read(pipe, &mut buffer) {
            Ok(0) => {
                masker.finish(pending);
                Step::Ended
            }
            Ok(count) => {
                masker.push(&buffer[..count], pending);
                Step::Moved
            }
            Err(Errno::AGAIN) => Step::Empty,
            Err(Errno::INTR) => Step::Moved,
            Err(errno) => return Err(errno.into()),
        };

        self.write_pending()?;
        Ok(step)
    }

    fn write_pending(&mut self) -> io::Result<()> {
        let Some(MaskingState { pending, .. }) = &mut self.masking else {
            return Ok(());
        };
        while !pending.is_empty() {
            let count = self.file.write_at(pending, self.written)?;
            self.written += count as u64;
            pending.drain(..count);
        }
        Ok(())
    }

    /// Records the time of the output that follows, in a new segment if the current segment is full or old. The time
    /// comes first, so that no reader sees new output with an old time.
    fn prepare(&mut self) -> io::Result<()> {
        let now = wall_clock();
        let is_full = self.written >= self.limits.segment_bytes.max(1);
        let is_old = || self.written > 0 && self.times.is_due(now);
        if is_full || is_old() {
            self.rotate()?;
        }
        self.times.record(self.start + self.written, now)
    }

    fn rotate(&mut self) -> io::Result<()> {
        let start = self.start + self.written;
        (self.file, self.times) = open_segment(&Segment::at(&self.directory, start))?;
        self.start = start;
        self.written = 0;
        self.remove_old()
    }

    /// Removes old segments. This counts bytes, because the segments of a quiet instance end early.
    fn remove_old(&self) -> io::Result<()> {
        let closed_segments = u64::from(self.limits.segments.saturating_sub(1));
        let mut kept_bytes = closed_segments.saturating_mul(self.limits.segment_bytes);
        let segments = segments(&self.directory)?;
        if let Some(second) = segments.get(1)
            && logs::is_disk_low(&self.directory)
        {
            // The oldest segment makes room for the new one.
            kept_bytes = kept_bytes.min((self.start - second.start).max(RETAINED_MIN_BYTES));
        }

        for (segment, next) in segments.iter().zip(segments.iter().skip(1)) {
            if self.start - next.start >= kept_bytes {
                segment.remove()?;
            }
        }
        Ok(())
    }
}

fn open_segment(segment: &Segment) -> io::Result<(File, TimeWriter)> {
    // Not in append mode, because `splice` refuses such files.
    let file = host::write_in_place().open(&segment.path)?;
    Ok((file, TimeWriter::open(segment)?))
}
