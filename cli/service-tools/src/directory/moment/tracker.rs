//! Finds the blocks of files that have changed since the last pass.
//!
//! A file is read again unless its change time proves that it is the same. A write to a mapped file only sets that time
//! if its page was clean. So the disk is flushed first, and only times from before that count as proof.

use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use rustix::fs::{Mode, OFlags, SeekFrom, lgetxattr, llistxattr, open, seek, statfs};
use rustix::io::Errno;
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

/// Remembers what a copy has received.
pub(super) struct Tracker {
    parts: Vec<Part>,
    /// By device and inode.
    files: HashMap<(u64, u64), TrackedFile>,
    /// Change times before this second are proof.
    flushed: i64,
    buffer: Vec<u8>,
}

#[derive(Default)]
struct TrackedFile {
    number: usize,
    /// Its change time and size when it was last read, if they are proof.
    stamp: Option<(i64, i64, u64)>,
    /// The hashes of the blocks that the copy has, by offset. Elsewhere, it has holes.
    blocks: BTreeMap<u64, u128>,
    attributes: Attributes,
}

impl Tracker {
    pub(super) fn new(parts: Vec<Part>) -> Self {
        Self {
            parts,
            files: HashMap::new(),
            flushed: i64::MIN,
            buffer: vec![0; length(BLOCK_BYTES)],
        }
    }

    /// Makes passes while the application runs, for as long as they become much shorter.
    pub(super) fn catch_up(&mut self, write: BlockWriter<'_>) -> io::Result<()> {
        let mut previous = Duration::MAX;
        loop {
            self.flush()?;
            let started = Instant::now();
            self.pass(write)?;
            let elapsed = started.elapsed();
            if elapsed < SHORT_PASS || elapsed > previous / 2 {
                return Ok(());
            }
            previous = elapsed;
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
        Ok(())
    }

    /// Passes on what has changed. Returns all names, each directory before its content.
    pub(super) fn pass(&mut self, write: BlockWriter<'_>) -> io::Result<Vec<Entry>> {
        let roots = self
            .parts
            .iter()
            .map(|part| (part.path(), part.name.clone(), fs::metadata(part.path())));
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
                && !matches!(
                    Errno::from_io_error(&error),
                    Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP)
                )
            {
                return Err(io::Error::other(format!(
                    "`{}` could not be copied: {error}",
                    name.display()
                )));
            }
        }
        Ok(entries)
    }

    fn visit(
        &mut self,
        path: &Path,
        name: PathBuf,
        metadata: &Metadata,
        write: BlockWriter<'_>,
    ) -> io::Result<Entry> {
        let number = self.files.len();
        let file = self.files.entry((metadata.dev(), metadata.ino()));
        let file = file.or_insert_with(|| TrackedFile {
            number,
            ..TrackedFile::default()
        });
        let stamp = Some((metadata.ctime(), metadata.ctime_nsec(), metadata.len()));
        if file.stamp != stamp {
            file.stamp = None;
            file.attributes = attributes(path, &mut self.buffer)?;
            if metadata.is_file() {
                file.read(
                    &open_same(path, metadata)?,
                    metadata.len(),
                    &mut self.buffer,
                    write,
                )?;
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
    fn read(
        &mut self,
        file: &File,
        size: u64,
        buffer: &mut [u8],
        write: BlockWriter<'_>,
    ) -> io::Result<()> {
        let mut offset = 0;
        while offset < size {
            // On ext4, this also waits for a write that set the time long ago, and is still in progress.
            let data = match seek(file, SeekFrom::Data(offset)) {
                Err(Errno::NXIO) => u64::MAX,
                data => data? / BLOCK_BYTES * BLOCK_BYTES,
            };
            offset = self
                .blocks
                .range(offset..)
                .next()
                .map_or(data, |(copied, _)| data.min(*copied));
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
                write(
                    Block {
                        file: self.number,
                        offset,
                    },
                    bytes,
                )
                .map_err(io::Error::other)?;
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
    if opened.is_file() && opened.ino() == metadata.ino() {
        Ok(file)
    } else {
        Err(Errno::NOENT.into())
    }
}

/// The attributes that an application can set. The kernel limits them to the size of the buffer.
fn attributes(path: &Path, buffer: &mut [u8]) -> io::Result<Attributes> {
    let names = match llistxattr(path, &mut *buffer) {
        Err(Errno::NOTSUP) => Vec::new(),
        length => buffer[..length?].to_vec(),
    };
    let names = names.split(|byte| *byte == 0);
    let names =
        names.filter(|name| name.starts_with(b"user.") || name.starts_with(b"system.posix_acl"));
    names
        .map(|name| {
            let length = lgetxattr(path, name, &mut *buffer)?;
            Ok((name.to_vec(), buffer[..length].to_vec()))
        })
        .collect()
}
