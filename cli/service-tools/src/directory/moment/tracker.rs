//! Finds the blocks of files that have changed since the last pass.
//!
//! A file is read again unless its change time proves that it is the same. A write to a mapped file only sets that time
//! if its page was clean. So the disk is flushed first, and only times from before that count as proof.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use rustix::fs::{Mode, OFlags, SeekFrom, lgetxattr, llistxattr, open, seek, statfs};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::hashes::BlockHashes;
use super::{Attributes, BLOCK_BYTES, Block, Entry};
use crate::directory::kept::sync;
use crate::directory::part::{FAILURES_MAX, FileFailure, Part};

/// The file systems that are known to set the time in this way: ext4, XFS and Btrfs. On others, each pass reads all
/// files.
const RELIABLE_FILE_SYSTEMS: [i128; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
/// The coarsest resolution of change times on these file systems, in seconds.
const TIME_RESOLUTION: i64 = 1;
/// A pass that is short enough for a freeze.
const SHORT_PASS: Duration = Duration::from_millis(100);
/// The most attempts to open a file that is being replaced. Only microseconds pass between its `stat` and its `open`.
const OPEN_ATTEMPTS_MAX: usize = 5;

/// The receiver of changed bytes.
pub(super) type BlockWriter<'a> = &'a mut dyn FnMut(Block, &[u8]) -> io::Result<()>;

/// A device and an inode.
type Inode = (u64, u64);

/// Remembers what a copy has received.
pub(super) struct Tracker {
    parts: Vec<Part>,
    index: Index,
    /// The large files that the copy had at the start, by name.
    large_files: HashMap<OsString, Inode>,
    /// The number of the present pass.
    pass: u32,
    /// The number of files that were read.
    files_read: u64,
    /// The number of blocks that were passed on.
    blocks_written: u64,
    has_changed: bool,
    /// Change times before this second prove that a file is unchanged.
    flushed: i64,
    /// True if the disk is flushed before the next file is read. A pass that reads nothing needs no flush.
    is_flush_due: bool,
    /// When the present pass began, or its flush ended.
    started: Instant,
    buffer: Vec<u8>,
    /// The names that are left out.
    excluded: HashSet<PathBuf>,
    /// The files that the present pass could not read. None if such a file is an error.
    unreadable: Option<Vec<FileFailure>>,
}

/// The content of a copy.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Index {
    /// The number of the next new file.
    pub(super) next: usize,
    files: HashMap<Inode, TrackedFile>,
    /// All names, each directory before its content.
    entries: Vec<Entry>,
}

#[derive(Default, Serialize, Deserialize)]
struct TrackedFile {
    number: usize,
    /// The last pass that saw the file.
    #[serde(skip)]
    pass: u32,
    /// The file's change time (seconds and nanoseconds) and size at the last read, if these values can prove that the
    /// file is unchanged.
    stamp: Option<(i64, i64, u64)>,
    /// The blocks that the copy has. Elsewhere, it has holes.
    blocks: BlockHashes,
    attributes: Attributes,
}

impl Index {
    /// All names, each directory before its content.
    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Overwrites the list of the last pass, because a second list would need as much memory again. Returns true if the
    /// entry at this position has changed.
    fn set_entry(&mut self, position: usize, entry: Entry) -> bool {
        let Some(earlier) = self.entries.get_mut(position) else {
            self.entries.push(entry);
            return true;
        };

        let has_changed = *earlier != entry;
        *earlier = entry;
        has_changed
    }

    /// The size of each file that has a name, by its number. Only regular files have a size.
    pub(super) fn file_sizes(&self) -> HashMap<usize, u64> {
        self.entries.iter().map(|entry| (entry.file, if entry.is_file() { entry.size } else { 0 })).collect()
    }

    /// Makes the next pass hand over these blocks again.
    pub(super) fn forget(&mut self, blocks: impl Iterator<Item = Block>) {
        let mut files: HashMap<usize, &mut TrackedFile> =
            self.files.values_mut().map(|file| (file.number, file)).collect();
        for block in blocks {
            if let Some(file) = files.get_mut(&block.file) {
                file.stamp = None;
                file.blocks.forget(block.offset);
            }
        }
    }

    /// Follows a file system that was mounted again under another number.
    pub(super) fn renumber_device(&mut self, old: u64, new: u64) {
        if old != new {
            let files = std::mem::take(&mut self.files).into_iter().filter(|((device, _), _)| *device == old);
            self.files = files.map(|((_, inode), file)| ((new, inode), file)).collect();
        }
    }
}

impl Tracker {
    pub(super) fn new(parts: Vec<Part>, index: Index) -> Self {
        let inodes: HashMap<usize, Inode> = index.files.iter().map(|(inode, file)| (file.number, *inode)).collect();
        let large_files = index
            .entries
            .iter()
            .filter(|entry| entry.size > BLOCK_BYTES)
            .filter_map(|entry| Some((entry.path.clone(), *inodes.get(&entry.file)?)))
            .collect();

        Self {
            parts,
            large_files,
            index,
            pass: 0,
            files_read: 0,
            blocks_written: 0,
            has_changed: false,
            flushed: i64::MIN,
            is_flush_due: false,
            started: Instant::now(),
            buffer: vec![0; block_length(BLOCK_BYTES)],
            excluded: HashSet::new(),
            unreadable: None,
        }
    }

    /// Leaves out the files that cannot be read, instead of failing.
    pub(super) fn skipping_unreadable(self) -> Self {
        Self { unreadable: Some(Vec::new()), ..self }
    }

    /// Leaves out these names.
    pub(super) fn excluding(self, excluded: HashSet<PathBuf>) -> Self {
        Self { excluded, ..self }
    }

    /// The files that the last pass could not read.
    pub(super) fn take_unreadable(&mut self) -> Vec<FileFailure> {
        self.unreadable.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// The names that the last pass saw.
    pub(super) fn entries(&self) -> &[Entry] {
        &self.index.entries
    }

    /// True if any file was read.
    pub(super) const fn has_read(&self) -> bool {
        self.files_read > 0
    }

    /// True if any pass has found a change.
    pub(super) const fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// The content of the copy after its files are resized and the files without a name are deleted.
    pub(super) fn into_index(mut self) -> Index {
        let sizes = self.index.file_sizes();
        self.index.files.retain(|_, file| {
            let Some(size) = sizes.get(&file.number) else { return false };
            // Forgets the blocks beyond the end of the file.
            file.blocks.truncate(*size);
            true
        });
        self.index
    }

    /// Makes passes while the application runs, for as long as they become much shorter. Returns the duration of the
    /// last pass, or none if it found no change: then the copy is of the moment when that pass began.
    pub(super) fn catch_up(&mut self, write: BlockWriter<'_>) -> io::Result<Option<Duration>> {
        let mut previous = None;
        loop {
            if !self.run_flushed_pass(write)? {
                return Ok(None);
            }

            let elapsed = self.started.elapsed();
            let has_settled = |previous: Duration| elapsed < SHORT_PASS || elapsed > previous / 2;
            if previous.is_some_and(has_settled) {
                return Ok(Some(elapsed));
            }
            previous = Some(elapsed);
        }
    }

    /// Makes a pass after which unchanged files need not be read again. Returns true if anything has changed.
    pub(super) fn run_flushed_pass(&mut self, write: BlockWriter<'_>) -> io::Result<bool> {
        self.is_flush_due = true;
        self.started = Instant::now();
        let has_changed = self.run_pass(write)?;
        self.is_flush_due = false;
        Ok(has_changed)
    }

    /// Flushes the disk of one part, which is enough: all directories of an application are on one file system.
    fn flush(&mut self) -> io::Result<()> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let root = self.parts.iter().map(Part::path).find(|path| path.exists()).unwrap_or_default();
        if RELIABLE_FILE_SYSTEMS.contains(&statfs(&root)?.f_type.into()) {
            sync(&root)?;
            self.flushed = now.cast_signed() - TIME_RESOLUTION;
        }

        self.is_flush_due = false;
        self.started = Instant::now();
        Ok(())
    }

    /// Passes on the blocks that have changed. Returns true if anything differs from the pass before.
    pub(super) fn run_pass(&mut self, write: BlockWriter<'_>) -> io::Result<bool> {
        self.pass += 1;
        let writes_before = self.blocks_written;
        if let Some(unreadable) = &mut self.unreadable {
            unreadable.clear();
        }

        let mut pending: Vec<_> =
            self.parts.iter().map(|part| (part.path(), part.name.clone(), fs::metadata(part.path()))).collect();
        let mut entry_count = 0;
        let mut has_changed = false;
        while let Some((path, name, metadata)) = pending.pop() {
            let visited = metadata.and_then(|metadata| {
                // A directory that cannot be read gets no entry, because it would come back empty.
                let children = metadata.is_dir().then(|| fs::read_dir(&path)).transpose()?;
                if !metadata.file_type().is_socket() {
                    let entry = self.visit_listed(&path, &name, &metadata, write)?;
                    has_changed |= self.index.set_entry(entry_count, entry);
                    entry_count += 1;
                }
                for child in children.into_iter().flatten() {
                    let child = child?;
                    let child_name = name.join(child.file_name());
                    if !self.excluded.contains(&child_name) {
                        pending.push((child.path(), child_name, child.metadata()));
                    }
                }
                Ok(())
            });

            let Err(error) = visited else { continue };
            match (Errno::from_io_error(&error), &mut self.unreadable) {
                // The application has deleted or moved the file since its directory was listed.
                (Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP), _) => {}
                // Errors of the receiver have no number.
                (Some(errno), Some(unreadable)) => {
                    let reason = nix::errno::Errno::from_raw(errno.raw_os_error()).desc().to_owned();
                    unreadable.push(FileFailure { path: name, reason });
                    unreadable.truncate(FAILURES_MAX);
                }
                _ => return Err(io::Error::other(format!("`{}` could not be copied: {error}", name.display()))),
            }
        }

        has_changed |= self.blocks_written != writes_before || entry_count < self.index.entries.len();
        self.index.entries.truncate(entry_count);
        self.has_changed |= has_changed;
        Ok(has_changed)
    }

    /// Begins to track a file. If it has replaced a large file, it takes over that file's blocks, because programs save
    /// by writing a new file and renaming it. A much smaller file is more likely the successor of a rotated log.
    fn track(&mut self, inode: Inode, name: &Path, size: u64) {
        let files = &mut self.index.files;
        let replaced_inode = self.large_files.remove(name.as_os_str()).filter(|replaced| {
            files
                .get(replaced)
                .is_some_and(|file| file.pass != self.pass && size >= file.blocks.len() as u64 * BLOCK_BYTES / 2)
        });
        let replaced = replaced_inode.and_then(|replaced| files.remove(&replaced));

        let mut file = replaced.unwrap_or_else(|| {
            self.index.next += 1;
            TrackedFile { number: self.index.next - 1, ..TrackedFile::default() }
        });
        file.stamp = None;
        files.insert(inode, file);
    }

    /// Visits a name whose directory may have been listed long ago. A changed file is taken as it is now: a pass
    /// without a freeze can be the only one, and would otherwise leave out a replaced file or cut off a rewritten file.
    fn visit_listed(
        &mut self,
        path: &Path,
        name: &Path,
        listed: &Metadata,
        write: BlockWriter<'_>,
    ) -> io::Result<Entry> {
        let known = self.index.files.get(&(listed.dev(), listed.ino()));
        let is_unchanged = known.is_some_and(|file| file.stamp == Some(stamp_of(listed)));
        if is_unchanged || !listed.is_file() {
            return self.visit(path, name.to_owned(), listed, write);
        }

        for _ in 0..OPEN_ATTEMPTS_MAX {
            let current = fs::symlink_metadata(path)?;
            if !current.is_file() {
                break;
            }
            match self.visit(path, name.to_owned(), &current, write) {
                Err(error) if Errno::from_io_error(&error) == Some(Errno::NOENT) => {}
                visited => return visited,
            }
        }
        Err(Errno::NOENT.into())
    }

    fn visit(&mut self, path: &Path, name: PathBuf, metadata: &Metadata, write: BlockWriter<'_>) -> io::Result<Entry> {
        let inode = (metadata.dev(), metadata.ino());
        let stamp = Some(stamp_of(metadata));
        // If this pass has seen the inode under another name, that file may be deleted, and this one is new.
        let has_one_name = metadata.is_file() && metadata.nlink() == 1;
        let known = self.index.files.get(&inode).filter(|file| !has_one_name || file.pass != self.pass);
        let known_stamp = known.map(|file| file.stamp);
        if known_stamp.is_none() {
            self.track(inode, &name, metadata.len());
        }
        if self.is_flush_due && known_stamp != Some(stamp) {
            self.flush().map_err(io::Error::other)?;
        }

        let file = self.index.files.entry(inode).or_default();
        file.pass = self.pass;
        if file.stamp != stamp {
            file.stamp = None;
            self.files_read += 1;
            file.attributes = read_attributes(path, &mut self.buffer)?;
            if metadata.is_file() {
                file.read(&open_same(path, metadata)?, metadata.len(), &mut self.buffer, &mut |block, bytes| {
                    self.blocks_written += 1;
                    write(block, bytes)
                })?;
            }
            if metadata.ctime() < self.flushed {
                file.stamp = stamp;
            }
        }

        let target = if metadata.is_symlink() { Some(fs::read_link(path)?.into_os_string()) } else { None };
        Ok(Entry {
            path: name.into(),
            file: file.number,
            mode: metadata.mode(),
            size: metadata.len(),
            owner: (metadata.uid(), metadata.gid()),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            target,
            attributes: file.attributes.clone(),
        })
    }
}

impl TrackedFile {
    /// Compares the blocks in which the file or its copy has data.
    fn read(&mut self, file: &File, size: u64, buffer: &mut [u8], write: BlockWriter<'_>) -> io::Result<()> {
        let mut offset = 0;
        while offset < size {
            // On ext4, this also waits for a write that set the time long ago, and is still in progress.
            let next_data = match seek(file, SeekFrom::Data(offset)) {
                Err(Errno::NXIO) => u64::MAX,
                next_data => next_data? / BLOCK_BYTES * BLOCK_BYTES,
            };
            offset = self.blocks.first_from(offset).map_or(next_data, |next_copied| next_data.min(next_copied));
            if offset >= size {
                break;
            }

            let bytes = &mut buffer[..block_length(size - offset)];
            match file.read_exact_at(bytes, offset) {
                // The file has become shorter, so its stamp has changed.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                read => read?,
            }

            if self.blocks.update(offset, xxh3_128(bytes)) {
                write(Block { file: self.number, offset }, bytes).map_err(io::Error::other)?;
            }
            offset += BLOCK_BYTES;
        }
        Ok(())
    }
}

/// The change time and the size of a file.
fn stamp_of(metadata: &Metadata) -> (i64, i64, u64) {
    (metadata.ctime(), metadata.ctime_nsec(), metadata.len())
}

/// The length of a block after whose start a file has this many bytes.
fn block_length(rest: u64) -> usize {
    usize::try_from(rest.min(BLOCK_BYTES)).unwrap_or_default()
}

/// Opens a file, unless another file has taken its name.
fn open_same(path: &Path, metadata: &Metadata) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(open(path, flags, Mode::empty())?);
    let opened = file.metadata()?;
    if opened.is_file() && opened.ino() == metadata.ino() { Ok(file) } else { Err(Errno::NOENT.into()) }
}

/// The attributes that an application can set. The kernel limits them to the size of the buffer.
fn read_attributes(path: &Path, buffer: &mut [u8]) -> io::Result<Attributes> {
    let names = match llistxattr(path, &mut *buffer) {
        Err(Errno::NOTSUP) => Vec::new(),
        length => buffer[..length?].to_vec(),
    };

    names
        .split(|byte| *byte == 0)
        .filter(|name| name.starts_with(b"user.") || name.starts_with(b"system.posix_acl"))
        .map(|name| {
            let length = lgetxattr(path, name, &mut *buffer)?;
            Ok((name.to_vec(), buffer[..length].to_vec()))
        })
        .collect()
}

/// True if a file has attributes that a plain copy would lack.
pub(in crate::directory) fn has_attributes(path: &Path) -> io::Result<bool> {
    Ok(!read_attributes(path, &mut vec![0; block_length(BLOCK_BYTES)])?.is_empty())
}
