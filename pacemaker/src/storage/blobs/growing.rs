//! Files that grow, each named by a number: running programs write them, and they are read at the same time.
//!
//! A writer says where its piece begins, so a repeated piece is never written twice. Pieces are not flushed to the
//! disk: after a power cut, the writer is told the remaining length, and continues from there.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use host::is_full;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::disk::{self, GRACE};
use super::disk_space;

const SUFFIX: &str = ".log";

/// The settings of one kind of growing file.
#[derive(Debug)]
pub(super) struct GrowingFiles {
    /// Their directory inside the pacemaker's directory.
    pub(super) directory: &'static str,
    /// The longest file in bytes. Beyond that, pieces are accepted but dropped, so that the writer can continue its
    /// work.
    pub(super) length_max: u64,
    /// The end of a file that was cut at this length.
    pub(super) cut_marker: &'static [u8],
    /// The most bytes in all files together.
    pub(super) total_max: u64,
}

/// The files of one kind on this disk.
#[derive(Debug)]
pub(super) struct Store {
    kind: &'static GrowingFiles,
    directory: PathBuf,
    /// The approximate size of all files; each [`Store::collect`] counts again.
    used: AtomicU64,
    /// Wakes the readers that follow a file.
    followed: Mutex<BTreeMap<u64, watch::Sender<()>>>,
    /// Locked while a piece is written; all files take turns.
    write_lock: Mutex<()>,
}

/// Why a piece was not written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppendError {
    /// The piece does not begin at the end of the file.
    #[error("the log continues at byte {0}")]
    Offset(u64),
    /// There is no room for the piece.
    #[error("there is no room for more logs")]
    Full,
    /// The disk failed.
    #[error("could not write a log")]
    Io(#[source] io::Error),
}

impl From<io::Error> for AppendError {
    fn from(error: io::Error) -> Self {
        if is_full(&error) { Self::Full } else { Self::Io(error) }
    }
}

/// All methods that use the disk block.
impl Store {
    /// Creates the store's directory inside the pacemaker's directory, and adds up the sizes of its files.
    pub(super) fn open(kind: &'static GrowingFiles, directory: &Path) -> io::Result<Self> {
        let directory = directory.join(kind.directory);
        disk::create_dir(&directory)?;
        let files = disk::list(&directory)?;
        Ok(Self {
            kind,
            directory,
            used: AtomicU64::new(files.iter().map(|file| file.bytes).sum()),
            followed: Mutex::default(),
            write_lock: Mutex::default(),
        })
    }

    /// Wakes when the file is written, or by [`Store::wake`].
    pub(super) fn follow(&self, number: u64) -> watch::Receiver<()> {
        let mut followed = self.followed.lock();
        followed.retain(|_, notifier| notifier.receiver_count() > 0);
        followed.entry(number).or_default().subscribe()
    }

    /// Wakes the readers of the files for which `is_selected` is true.
    pub(super) fn wake(&self, is_selected: impl Fn(u64) -> bool) {
        for (number, notifier) in &*self.followed.lock() {
            if is_selected(*number) {
                notifier.send_replace(());
            }
        }
    }

    /// The length of a file; 0 if it does not exist.
    pub(super) fn length(&self, number: u64) -> io::Result<u64> {
        Ok(disk::length(&self.path(number))?.unwrap_or(0))
    }

    /// Up to `limit` bytes from `after` on; none if there is no file.
    pub(super) fn read(&self, number: u64, after: u64, limit: u64) -> io::Result<Option<Vec<u8>>> {
        let Some(mut file) = disk::if_exists(File::open(self.path(number)))? else {
            return Ok(None);
        };
        file.seek(io::SeekFrom::Start(after))?;
        let mut bytes = Vec::new();
        file.take(limit).read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    /// Appends a piece that begins at `offset`, and returns the file's length.
    pub(super) fn append(&self, number: u64, offset: u64, chunk: &[u8]) -> Result<u64, AppendError> {
        let _guard = self.write_lock.lock();
        let length = self.length(number)?;
        let max = self.kind.length_max;
        if offset >= max && length >= max {
            return Ok(length);
        }
        if offset != length {
            return Err(AppendError::Offset(length));
        }

        let space = usize::try_from(max - length).unwrap_or(usize::MAX);
        if let Some((fits, _)) = chunk.split_at_checked(space) {
            return self.write(number, offset, &[fits, self.kind.cut_marker].concat());
        }
        self.write(number, offset, chunk)
    }

    /// Makes the file the same as its original, which has these bytes from `offset` on. Returns the file's length.
    ///
    /// Bytes that are already here are compared, and replaced if they differ. A piece that arrives late removes
    /// nothing.
    pub(super) fn copy(&self, number: u64, offset: u64, chunk: &[u8]) -> Result<u64, AppendError> {
        let _guard = self.write_lock.lock();
        let length = self.length(number)?;
        if offset > length {
            return Err(AppendError::Offset(length));
        }
        let longest = self.kind.length_max.saturating_add(self.kind.cut_marker.len() as u64);
        if offset.saturating_add(chunk.len() as u64) > longest {
            return Err(AppendError::Full);
        }

        // A file that does not exist yet has no bytes to compare.
        let existing = self.read(number, offset, chunk.len() as u64)?.unwrap_or_default();
        let matching = existing.iter().zip(chunk).take_while(|(old, new)| old == new).count();
        let rest = &chunk[matching..];
        if rest.is_empty() {
            return Ok(length);
        }
        self.write(number, offset + matching as u64, rest)
    }

    /// Deletes a file, if it exists.
    pub(super) fn remove(&self, number: u64) -> io::Result<()> {
        disk::remove(&self.path(number))
    }

    /// Deletes files that the state does not name and that were not written lately, and the oldest if there are too
    /// many.
    pub(super) fn collect(&self, is_named: impl Fn(u64) -> bool) -> io::Result<()> {
        let mut remaining = Vec::new();
        for file in disk::list(&self.directory)? {
            let Some(number) = file.name.strip_suffix(SUFFIX).and_then(|number| number.parse().ok()) else {
                continue;
            };
            let is_unused = !is_named(number) && file.is_older_than(GRACE);
            let is_deleted = is_unused && disk::clear(&file.path);
            if !is_deleted {
                remaining.push(file);
            }
        }

        remaining.sort_unstable_by_key(|file| file.modified);
        let mut used: u64 = remaining.iter().map(|file| file.bytes).sum();
        // Leaves some room for what is written before the next call.
        let target = self.kind.total_max / 8 * 7;
        for file in remaining {
            if used <= target {
                break;
            }
            if disk::clear(&file.path) {
                used -= file.bytes;
            }
        }

        self.used.store(used, Ordering::Relaxed);
        Ok(())
    }

    /// Cuts a file at `offset` and appends a piece, either all of it or nothing, so that the writer can repeat it.
    fn write(&self, number: u64, offset: u64, chunk: &[u8]) -> Result<u64, AppendError> {
        let bytes = chunk.len() as u64;
        let used = self.used.load(Ordering::Relaxed).saturating_add(bytes);
        if used > self.kind.total_max || disk_space::check(&self.directory, "log", bytes).is_err() {
            return Err(AppendError::Full);
        }

        let mut file = host::write_in_place().open(self.path(number))?;
        file.set_len(offset)?;
        file.seek(io::SeekFrom::Start(offset))?;
        if let Err(error) = file.write_all(chunk) {
            file.set_len(offset)?;
            return Err(error.into());
        }

        self.used.store(used, Ordering::Relaxed);
        self.wake(|followed| followed == number);
        Ok(offset + bytes)
    }

    fn path(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{number}{SUFFIX}"))
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    static KIND: GrowingFiles = GrowingFiles { directory: "logs", length_max: 20, cut_marker: b"...", total_max: 64 };

    #[test]
    fn pieces_are_appended_once_and_read_by_offset() {
        let directory = tempfile::tempdir().unwrap();
        let files = Store::open(&KIND, directory.path()).unwrap();

        assert_eq!(files.append(3, 0, b"one\n").unwrap(), 4);
        assert_eq!(files.append(3, 4, b"two\n").unwrap(), 8);
        let repeated = files.append(3, 4, b"two\n").unwrap_err();

        assert!(matches!(repeated, AppendError::Offset(8)));
        assert_eq!(files.read(3, 4, 3).unwrap().unwrap(), b"two");
        assert_eq!(files.read(3, 9, 3).unwrap().unwrap(), b"");
        assert_eq!(files.read(4, 0, 3).unwrap(), None);
    }

    #[test]
    fn oversized_file_ends_with_a_truncation_notice() {
        let directory = tempfile::tempdir().unwrap();
        let files = Store::open(&KIND, directory.path()).unwrap();

        for offset in [0, 8, 16, 24] {
            files.append(3, offset, b"12345678").unwrap();
        }

        let content = files.read(3, 0, 99).unwrap().unwrap();
        assert_eq!(content, b"12345678123456781234...");
        let early = files.append(4, 24, b"12345678").unwrap_err();
        assert!(matches!(early, AppendError::Offset(0)));
    }

    #[test]
    fn copy_converges_and_late_chunks_do_not_truncate_it() {
        let directory = tempfile::tempdir().unwrap();
        let files = Store::open(&KIND, directory.path()).unwrap();
        let text = || String::from_utf8(files.read(3, 0, 99).unwrap().unwrap()).unwrap();

        let gap = files.copy(3, 4, b"late").unwrap_err();
        assert!(matches!(gap, AppendError::Offset(0)));
        assert_eq!(files.copy(3, 0, b"one\ntwo\n").unwrap(), 8);
        assert_eq!(files.copy(3, 0, b"one\n").unwrap(), 8, "late");
        assert_eq!(files.copy(3, 8, b"").unwrap(), 8, "a question");
        assert_eq!(files.copy(3, 4, b"two\nthree\n").unwrap(), 14);
        assert_eq!(text(), "one\ntwo\nthree\n");

        assert_eq!(files.copy(3, 4, b"TWO\n").unwrap(), 8);
        assert_eq!(text(), "one\nTWO\n", "what nobody acknowledged is replaced");
    }

    #[test]
    fn unreferenced_files_expire_and_the_oldest_are_deleted_when_over_the_limit() {
        let directory = tempfile::tempdir().unwrap();
        let files = Store::open(&KIND, directory.path()).unwrap();
        for (number, hours) in [(1, 4), (2, 3), (3, 2), (4, 0)] {
            files.append(number, 0, &[b'x'; 16]).unwrap();
            let file = File::options().write(true).open(files.path(number)).unwrap();
            file.set_modified(SystemTime::now() - GRACE * hours).unwrap();
        }
        let full = files.append(5, 0, b"five").unwrap_err();
        assert!(matches!(full, AppendError::Full));
        let existing = || (1..=5).filter(|number| files.length(*number).unwrap() > 0);

        files.collect(|_| true).unwrap();
        assert!(existing().eq([2, 3, 4]), "all take too much");
        assert_eq!(files.append(5, 0, b"five").unwrap(), 4);

        files.collect(|number| number == 2).unwrap();
        assert!(existing().eq([2, 4, 5]), "some are young");
    }

    #[test]
    fn followers_are_woken_by_their_own_file_only() {
        let directory = tempfile::tempdir().unwrap();
        let files = Store::open(&KIND, directory.path()).unwrap();
        let follower = files.follow(3);
        let other_follower = files.follow(9);

        files.append(3, 0, b"one\n").unwrap();
        assert!(follower.has_changed().unwrap());
        assert!(!other_follower.has_changed().unwrap());

        files.wake(|number| number == 9);
        assert!(other_follower.has_changed().unwrap());
    }
}
