//! Finds the blocks of files that have changed since the last pass.
//!
//! A file is read again unless its change time proves that it is the same. A write to a mapped file only sets that time
//! if its page was clean. So the disk is flushed first, and only times from before that count as proof.

use std::collections::{BTreeMap, HashMap};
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

use super::{Attributes, BLOCK_BYTES, Block, Entry};
use crate::directory::archive::Part;
use crate::directory::kept::sync;

/// The file systems that are known to set the time in this way: ext4, XFS and Btrfs. On others, each pass reads all.
const RELIABLE_FILE_SYSTEMS: [i128; 3] = [0xEF53, 0x5846_5342, 0x9123_683E];
/// The coarsest change times of these, in seconds.
const TIME_RESOLUTION: i64 = 1;
/// A pass that is short enough for a freeze.
const SHORT_PASS: Duration = Duration::from_millis(100);

/// The receiver of changed bytes.
pub(super) type BlockWriter<'a> = &'a mut dyn FnMut(Block, &[u8]) -> io::Result<()>;

/// A device and an inode.
type Inode = (u64, u64);

/// Remembers what a copy has received.
pub(super) struct Tracker {
    parts: Vec<Part>,
    index: Index,
    /// The large files that the copy had at the start, by name.
    large: HashMap<OsString, Inode>,
    /// The number of the present pass.
    pass: u32,
    /// The number of files that were read, and of blocks that were passed on.
    reads: u64,
    writes: u64,
    has_changed: bool,
    /// Change times before this second are proof.
    flushed: i64,
    /// True if the disk is flushed before the next file is read. A pass that reads nothing needs no flush.
    is_flush_due: bool,
    /// When the present pass began, or its flush ended.
    started: Instant,
    buffer: Vec<u8>,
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
    /// The last pass that saw it.
    #[serde(skip)]
    pass: u32,
    /// Its change time and size when it was last read, if they are proof.
    stamp: Option<(i64, i64, u64)>,
    /// The hashes of the blocks that the copy has, by offset. Elsewhere, it has holes.
    blocks: BTreeMap<u64, u128>,
    attributes: Attributes,
}

impl Tracker {
    pub(super) fn new(parts: Vec<Part>, index: Index) -> Self {
        let files = index.files.iter();
        let inodes: HashMap<usize, Inode> = files.map(|(key, one)| (one.number, *key)).collect();
        let large = index.entries.iter().filter(|one| one.size > BLOCK_BYTES);
        let large = large.filter_map(|one| Some((one.path.clone(), *inodes.get(&one.file)?)));
        Self {
            parts,
            large: large.collect(),
            index,
            pass: 0,
            reads: 0,
            writes: 0,
            has_changed: false,
            flushed: i64::MIN,
            is_flush_due: false,
            started: Instant::now(),
            buffer: vec![0; length(BLOCK_BYTES)],
        }
    }

    /// The names that the last pass saw.
    pub(super) fn entries(&self) -> &[Entry] {
        &self.index.entries
    }

    /// True if any file was read.
    pub(super) const fn has_read(&self) -> bool {
        self.reads > 0
    }

    /// True if any pass has found a change.
    pub(super) const fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// The content of the copy once its files have their sizes, and those without a name are deleted.
    pub(super) fn into_index(mut self) -> Index {
        let Index { files, entries, .. } = &mut self.index;
        let size = |entry: &Entry| if entry.is_file() { entry.size } else { 0 };
        let sizes: HashMap<usize, u64> = entries.iter().map(|one| (one.file, size(one))).collect();
        files.retain(|_, file| {
            let size = sizes.get(&file.number);
            size.map(|size| file.blocks.split_off(size)).is_some()
        });
        self.index
    }

    /// Makes passes while the application runs, for as long as they become much shorter. Returns the duration of the
    /// last one, or none if it found no change: then the copy is of the moment when that pass began.
    pub(super) fn catch_up(&mut self, write: BlockWriter<'_>) -> io::Result<Option<Duration>> {
        let mut previous = None;
        loop {
            (self.is_flush_due, self.started) = (true, Instant::now());
            let has_changed = self.pass(write)?;
            self.is_flush_due = false;
            let elapsed = self.started.elapsed();
            let has_settled = |previous: Duration| elapsed < SHORT_PASS || elapsed > previous / 2;
            if !has_changed || previous.replace(elapsed).is_some_and(has_settled) {
                return Ok(has_changed.then_some(elapsed));
            }
        }
    }

    /// All directories of an application are on one file system.
    fn flush(&mut self) -> io::Result<()> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let root = self.parts.first().map(Part::path).unwrap_or_default();
        if RELIABLE_FILE_SYSTEMS.contains(&statfs(&root)?.f_type.into()) {
            sync(&root)?;
            self.flushed = now.cast_signed() - TIME_RESOLUTION;
        }
        (self.is_flush_due, self.started) = (false, Instant::now());
        Ok(())
    }

    /// Passes on the blocks that have changed. Returns true if anything differs from the pass before.
    pub(super) fn pass(&mut self, write: BlockWriter<'_>) -> io::Result<bool> {
        self.pass += 1;
        let writes = self.writes;
        let roots = self.parts.iter().map(|part| (part.path(), part.name.clone(), fs::metadata(part.path())));
        let (mut open, mut entries): (Vec<_>, Vec<Entry>) = (roots.collect(), Vec::new());
        while let Some((path, name, metadata)) = open.pop() {
            let visited = metadata.and_then(|metadata| {
                if !metadata.file_type().is_socket() {
                    entries.push(self.visit(&path, name.clone(), &metadata, write)?);
                }
                if metadata.is_dir() {
                    for child in fs::read_dir(&path)? {
                        let child = child?;
                        open.push((child.path(), name.join(child.file_name()), child.metadata()));
                    }
                }
                Ok(())
            });
            // The next pass sees what has become of a file that the application is replacing.
            if let Err(error) = visited
                && !matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP))
            {
                return Err(io::Error::other(format!("`{}` could not be copied: {error}", name.display())));
            }
        }
        let before = std::mem::replace(&mut self.index.entries, entries);
        let has_changed = self.writes != writes || before != self.index.entries;
        self.has_changed |= has_changed;
        Ok(has_changed)
    }

    /// Begins to track a file. If it has replaced a large one, it takes over that one's blocks, because programs save
    /// files by writing a new one and renaming it. A much smaller one is rather the successor of a rotated log.
    fn track(&mut self, inode: Inode, name: &Path, size: u64) {
        let files = &mut self.index.files;
        let replaced = self.large.remove(name.as_os_str()).filter(|replaced| {
            files
                .get(replaced)
                .is_some_and(|file| file.pass != self.pass && size >= file.blocks.len() as u64 * BLOCK_BYTES / 2)
        });
        let replaced = replaced.and_then(|replaced| files.remove(&replaced));
        let mut file = replaced.unwrap_or_else(|| {
            self.index.next += 1;
            TrackedFile { number: self.index.next - 1, ..TrackedFile::default() }
        });
        file.stamp = None;
        files.insert(inode, file);
    }

    fn visit(&mut self, path: &Path, name: PathBuf, metadata: &Metadata, write: BlockWriter<'_>) -> io::Result<Entry> {
        let inode = (metadata.dev(), metadata.ino());
        let stamp = Some((metadata.ctime(), metadata.ctime_nsec(), metadata.len()));
        let known = self.index.files.get(&inode).map(|file| file.stamp);
        if known.is_none() {
            self.track(inode, &name, metadata.len());
        }
        if self.is_flush_due && known != Some(stamp) {
            self.flush().map_err(io::Error::other)?;
        }
        let file = self.index.files.entry(inode).or_default();
        file.pass = self.pass;
        if file.stamp != stamp {
            file.stamp = None;
            self.reads += 1;
            file.attributes = attributes(path, &mut self.buffer)?;
            if metadata.is_file() {
                file.read(&open_same(path, metadata)?, metadata.len(), &mut self.buffer, &mut |block, bytes| {
                    self.writes += 1;
                    write(block, bytes)
                })?;
            }
            file.stamp = stamp.filter(|_| metadata.ctime() < self.flushed);
        }
        let target = metadata.is_symlink().then(|| fs::read_link(path));
        Ok(Entry {
            path: name.into(),
            file: file.number,
            mode: metadata.mode(),
            size: metadata.len(),
            owner: (metadata.uid(), metadata.gid()),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            target: target.transpose()?.map(Into::into),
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
            let data = match seek(file, SeekFrom::Data(offset)) {
                Err(Errno::NXIO) => u64::MAX,
                data => data? / BLOCK_BYTES * BLOCK_BYTES,
            };
            offset = self.blocks.range(offset..).next().map_or(data, |(copied, _)| data.min(*copied));
            if offset >= size {
                break;
            }
            let bytes = &mut buffer[..length(size - offset)];
            match file.read_exact_at(bytes, offset) {
                // It has become shorter, so its stamp has changed.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
                read => read?,
            }
            let hash = xxh3_128(bytes);
            if self.blocks.insert(offset, hash) != Some(hash) {
                write(Block { file: self.number, offset }, bytes).map_err(io::Error::other)?;
            }
            offset += BLOCK_BYTES;
        }
        Ok(())
    }
}

/// The length of a block after whose start a file has this many bytes.
fn length(rest: u64) -> usize {
    usize::try_from(rest.min(BLOCK_BYTES)).unwrap_or_default()
}

/// Opens a file, unless another one has taken its name.
fn open_same(path: &Path, metadata: &Metadata) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(open(path, flags, Mode::empty())?);
    let opened = file.metadata()?;
    if opened.is_file() && opened.ino() == metadata.ino() { Ok(file) } else { Err(Errno::NOENT.into()) }
}

/// The attributes that an application can set. The kernel limits them to the size of the buffer.
fn attributes(path: &Path, buffer: &mut [u8]) -> io::Result<Attributes> {
    let names = match llistxattr(path, &mut *buffer) {
        Err(Errno::NOTSUP) => Vec::new(),
        length => buffer[..length?].to_vec(),
    };
    let names = names.split(|byte| *byte == 0);
    let names = names.filter(|name| name.starts_with(b"user.") || name.starts_with(b"system.posix_acl"));
    names
        .map(|name| {
            let length = lgetxattr(path, name, &mut *buffer)?;
            Ok((name.to_vec(), buffer[..length].to_vec()))
        })
        .collect()
}
