//! The files of the log: a directory with one file for each segment.
//!
//! ```text
//! raft.lock               the lock of the process that has the log
//! raft/format             the format of the log, and its salt
//! raft/0000000001.log     segments, filled with zeros when they are made, so that writing into one
//! raft/0000000002.log     changes nothing but its bytes: a flush is then one write of the disk
//! raft/spare              the next segment, made by a thread of its own while there is time
//! ```
//!
//! Nothing here knows what is in a segment.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use host::{create_private_directory, free_bytes, sync_directory};

use super::{OpenError, SEGMENT_LENGTHS};
use crate::types::damaged;

/// The format of the log that this version of `pm` reads and writes. Format 1 was a redb database.
pub(super) const FORMAT_VERSION: &str = "2";
const FORMAT_FILE: &str = "format";
const SPARE_FILE: &str = "spare";
const PARTIAL_SPARE_FILE: &str = "spare.new";
const SEGMENT_SUFFIX: &str = ".log";
/// How many bytes of zeros to write at once.
const ZEROS_BYTES: usize = 256 * 1024;
/// How long to wait for a process that is about to end to release the log.
const BUSY_TIMEOUT: Duration = Duration::from_secs(3);
/// Time between two attempts to lock a log that is in use.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);

/// Storage for segments, which the writer shares with all readers.
///
/// Whatever happens while a segment is created, it either exists in full length, filled with zeros, or does not exist.
pub(crate) trait Segments: fmt::Debug + Send + Sync {
    /// The numbers of all segments, in order.
    fn numbers(&self) -> io::Result<Vec<u64>>;
    /// Reads a whole segment.
    fn read(&self, number: u64) -> io::Result<Vec<u8>>;
    /// Reads a part of a segment.
    fn read_at(&self, number: u64, offset: u64, bytes: &mut [u8]) -> io::Result<()>;
    /// Creates a segment.
    fn allocate(&self, number: u64, length: u64) -> io::Result<()>;
    /// Announces that a segment of this length will soon be needed.
    fn prepare(&self, length: u64);
    /// The size of the segment that was prepared, once it exists.
    fn spare(&self) -> u64 {
        0
    }
    /// Writes into a segment, without a flush.
    fn write(&self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Flushes what was written into a segment.
    fn flush(&self, number: u64) -> io::Result<()>;
    /// Writes into a segment, and flushes it.
    fn commit(&self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.write(number, offset, bytes)?;
        self.flush(number)
    }
    /// Removes a segment. Afterwards, the removal of earlier segments is durable, too.
    fn remove(&self, number: u64) -> io::Result<()>;
}

/// Segments in a directory.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    open: Mutex<BTreeMap<u64, Arc<File>>>,
    spare: Mutex<Option<SpareSegment>>,
    /// Locked while the directory is open.
    _lock: File,
}

/// A segment that was created in advance, or is still being created.
#[derive(Debug)]
struct SpareSegment {
    length: u64,
    /// `None` if an earlier process created it.
    creation: Option<JoinHandle<io::Result<()>>>,
}

impl SpareSegment {
    /// True if the segment exists, or will soon.
    fn is_available(&self, path: &Path) -> bool {
        let is_pending = |creation: &JoinHandle<_>| !creation.is_finished();
        self.creation.as_ref().is_some_and(is_pending) || path.exists()
    }
}

impl Directory {
    /// Opens the directory at `path`, or creates one with a first segment of `length` bytes. Also returns the salt of
    /// the log. Blocks.
    pub(super) fn open(path: &Path, length: u64) -> Result<(Self, u64), OpenError> {
        let io_error = |source| OpenError::Io { path: path.to_owned(), source };
        // Without the lock, two processes that start at once could both create the log.
        let lock = File::create(path.with_extension("lock")).map_err(io_error)?;
        take_lock(path, &lock)?;
        if !path.try_exists().map_err(io_error)? {
            create(path, length).map_err(io_error)?;
        }
        let spare = prepare(path).map_err(io_error)?;

        let damage_error = |source| OpenError::Damaged { path: path.to_owned(), source };
        let text = match fs::read_to_string(path.join(FORMAT_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damage_error(damaged("the file with its format is missing")));
            }
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(damage_error(error)),
            text => text.map_err(io_error)?,
        };
        let Some((version, salt)) = read_format(&text) else {
            return Err(damage_error(damaged("the file with its format is damaged")));
        };
        if version != FORMAT_VERSION {
            return Err(OpenError::Format { path: path.to_owned(), found: version.to_owned() });
        }

        let directory = Self { path: path.to_owned(), open: Mutex::default(), spare: Mutex::new(spare), _lock: lock };
        Ok((directory, salt))
    }

    fn file(&self, number: u64) -> io::Result<Arc<File>> {
        let mut open = self.files();
        if let Some(file) = open.get(&number) {
            return Ok(Arc::clone(file));
        }

        let file = Arc::new(File::options().read(true).write(true).open(self.segment(number))?);
        open.insert(number, Arc::clone(&file));
        Ok(file)
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<File>>> {
        self.open.lock().expect("nothing panics while holding this lock")
    }

    fn segment(&self, number: u64) -> PathBuf {
        self.path.join(name(number))
    }

    /// Waits for the spare segment if it is being created. Returns true if there is a spare of this length.
    fn take_spare(&self, length: u64) -> bool {
        let mut spare = self.spare.lock().expect("nothing panics while holding this lock");
        let Some(spare) = spare.take() else {
            return false;
        };
        match spare.creation.map(JoinHandle::join) {
            None | Some(Ok(Ok(()))) => spare.length == length,
            Some(Ok(Err(error))) => {
                tracing::warn!(%error, "could not create the next segment of the log in advance");
                false
            }
            Some(Err(_)) => false,
        }
    }
}

impl Drop for Directory {
    /// Waits for the spare segment, because the next process that opens the log may also create a spare and use it.
    fn drop(&mut self) {
        self.take_spare(0);
    }
}

impl Segments for Directory {
    fn numbers(&self) -> io::Result<Vec<u64>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let file = entry?.file_name();
            let number = file.to_str().and_then(|file| file.strip_suffix(SEGMENT_SUFFIX));
            // Other files are not part of the log.
            numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn read(&self, number: u64) -> io::Result<Vec<u8>> {
        fs::read(self.segment(number))
    }

    fn read_at(&self, number: u64, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.file(number)?.read_exact_at(bytes, offset)
    }

    fn allocate(&self, number: u64, length: u64) -> io::Result<()> {
        let spare = self.path.join(SPARE_FILE);
        if !self.take_spare(length) {
            create_zeroed_file(&spare, length)?;
        }
        fs::rename(spare, self.segment(number))?;
        sync_directory(&self.path)
    }

    fn prepare(&self, length: u64) {
        let mut spare = self.spare.lock().expect("nothing panics while holding this lock");
        let path = self.path.join(SPARE_FILE);
        let is_full = || free_bytes(&self.path).is_some_and(|free| free <= length);
        if spare.as_ref().is_some_and(|spare| spare.is_available(&path)) || is_full() {
            return;
        }

        let creation =
            std::thread::Builder::new().name("raft-log-spare".to_owned()).spawn(move || create_spare(&path, length));
        match creation {
            Ok(creation) => {
                *spare = Some(SpareSegment { length, creation: Some(creation) });
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "could not start creating the next segment of the log: it will be created later"
                );
            }
        }
    }

    fn spare(&self) -> u64 {
        fs::metadata(self.path.join(SPARE_FILE)).map_or(0, |spare| spare.len())
    }

    fn write(&self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file(number)?.write_all_at(bytes, offset)
    }

    fn flush(&self, number: u64) -> io::Result<()> {
        self.file(number)?.sync_data()
    }

    fn remove(&self, number: u64) -> io::Result<()> {
        // In this order, so that no reader opens the file again and keeps it open.
        fs::remove_file(self.segment(number))?;
        self.files().remove(&number);
        sync_directory(&self.path)
    }
}

fn name(number: u64) -> String {
    format!("{number:010}{SEGMENT_SUFFIX}")
}

/// Makes durable what a killed process may have left in memory, and removes what it left half done. Returns the spare
/// segment if that is complete, because a full disk may have no room for another.
fn prepare(path: &Path) -> io::Result<Option<SpareSegment>> {
    let spare = path.join(SPARE_FILE);
    let length = fs::metadata(&spare).map_or(0, |spare| spare.len());
    let is_full_size = length == SEGMENT_LENGTHS.others;

    let mut leftovers = vec![path.join(PARTIAL_SPARE_FILE)];
    if is_full_size {
        File::open(&spare)?.sync_all()?;
    } else {
        leftovers.push(spare);
    }
    for leftover in leftovers {
        host::remove_file_if_present(&leftover)?;
    }

    sync_directory(path)?;
    path.parent().map_or(Ok(()), sync_directory)?;
    Ok(is_full_size.then_some(SpareSegment { length, creation: None }))
}

/// Creates a spare segment. The file gets its final name only when it is complete.
fn create_spare(path: &Path, length: u64) -> io::Result<()> {
    let partial = path.with_file_name(PARTIAL_SPARE_FILE);
    create_zeroed_file(&partial, length)?;
    fs::rename(partial, path)
}

fn take_lock(path: &Path, lock: &File) -> Result<(), OpenError> {
    let started = Instant::now();
    loop {
        match lock.try_lock() {
            Ok(()) => return Ok(()),
            Err(TryLockError::WouldBlock) if started.elapsed() < BUSY_TIMEOUT => {
                #[expect(clippy::disallowed_methods, reason = "a lock gives no event to wait for")]
                std::thread::sleep(BUSY_INTERVAL);
            }
            Err(TryLockError::WouldBlock) => {
                return Err(OpenError::Busy { path: path.to_owned() });
            }
            Err(TryLockError::Error(source)) => {
                return Err(OpenError::Io { path: path.to_owned(), source });
            }
        }
    }
}

/// Creates an empty log, first under another name, so that a half-created log is never mistaken for a damaged log.
fn create(path: &Path, length: u64) -> io::Result<()> {
    let temporary = path.with_extension("new");
    if temporary.try_exists()? {
        fs::remove_dir_all(&temporary)?;
    }
    create_private_directory(&temporary)?;

    let mut salt = [0; 8];
    getrandom::fill(&mut salt).map_err(io::Error::other)?;
    let mut format = File::create(temporary.join(FORMAT_FILE))?;
    format.write_all(format_text(u64::from_le_bytes(salt)).as_bytes())?;
    format.sync_all()?;

    create_zeroed_file(&temporary.join(name(1)), length)?;
    sync_directory(&temporary)?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), sync_directory)
}

/// Creates a flushed file of zeros. If that fails, it removes the file, so that nothing takes up room.
fn create_zeroed_file(path: &Path, length: u64) -> io::Result<()> {
    let filled = write_zeros(path, length);
    if filled.is_err()
        && let Err(error) = fs::remove_file(path)
    {
        tracing::debug!(%error, path = %path.display(), "could not remove an incomplete segment of the log");
    }
    filled
}

fn write_zeros(path: &Path, length: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_BYTES];
    let mut file = File::create(path)?;
    let mut remaining = length;
    while remaining > 0 {
        let chunk = usize::try_from(remaining).map_or(ZEROS_BYTES, |remaining| remaining.min(ZEROS_BYTES));
        file.write_all(&zeros[..chunk])?;
        remaining -= chunk as u64;
    }
    file.sync_all()
}

/// The version, the salt, and a checksum of both.
fn format_text(salt: u64) -> String {
    let text = format!("{FORMAT_VERSION} {salt:016x}");
    let check = crc32c::crc32c(text.as_bytes());
    format!("{text} {check:08x}\n")
}

/// The reverse of [`format_text`].
fn read_format(text: &str) -> Option<(&str, u64)> {
    let (checked, check) = text.strip_suffix('\n')?.rsplit_once(' ')?;
    if u32::from_str_radix(check, 16).ok()? != crc32c::crc32c(checked.as_bytes()) {
        return None;
    }
    let (version, salt) = checked.split_once(' ')?;
    Some((version, u64::from_str_radix(salt, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_file_becomes_the_next_segment_if_its_size_matches() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("raft");
        let (directory, _) = Directory::open(&path, 4_096).unwrap();

        directory.prepare(8_192);
        directory.allocate(2, 8_192).unwrap();
        assert!(!path.join(SPARE_FILE).exists());
        directory.prepare(8_192);
        directory.allocate(3, 4_096).unwrap();

        assert_eq!(directory.numbers().unwrap(), [1, 2, 3]);
        let lengths = [1, 2, 3].map(|number| directory.read(number).unwrap().len());
        assert_eq!(lengths, [4_096, 8_192, 4_096]);

        directory.write(2, 100, b"bytes").unwrap();
        directory.flush(2).unwrap();
        let mut bytes = [0; 5];
        directory.read_at(2, 100, &mut bytes).unwrap();
        assert_eq!(&bytes, b"bytes");

        directory.remove(1).unwrap();
        assert_eq!(directory.numbers().unwrap(), [2, 3]);
        assert!(directory.read_at(1, 0, &mut bytes).is_err());
    }

    #[test]
    fn partial_files_left_by_a_killed_process_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("raft");
        let partial = path.with_extension("new");
        fs::create_dir(&partial).unwrap();
        fs::write(partial.join(FORMAT_FILE), "").unwrap();

        let (directory, salt) = Directory::open(&path, 4_096).unwrap();
        assert!(!partial.exists());
        drop(directory);
        fs::write(path.join(SPARE_FILE), "zeros").unwrap();
        fs::write(path.join("notes.log"), "of an administrator").unwrap();

        let (directory, reopened_salt) = Directory::open(&path, 4_096).unwrap();
        assert_eq!(reopened_salt, salt);
        assert!(!path.join(SPARE_FILE).exists());
        assert_eq!(directory.numbers().unwrap(), [1]);
        drop(directory);

        // A complete spare segment is kept, because there may be no room for another.
        fs::write(path.join(SPARE_FILE), vec![0; 8 << 20]).unwrap();
        let (directory, _) = Directory::open(&path, 4_096).unwrap();
        assert_eq!(directory.spare(), 8 << 20);
        directory.allocate(2, 8 << 20).unwrap();
        assert!(!path.join(SPARE_FILE).exists());
    }
}
