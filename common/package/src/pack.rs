//! Writes the files of a directory to an archive.
//!
//! The archive is compressed in independent frames, whose borders depend mostly on names. So a changed file changes
//! only its own frame, and the other frames need not be sent again.

use std::collections::BTreeSet;
use std::ffi::{CStr, OsStr};
use std::fs::{self, File};
use std::io::{self, Read as _, Write};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use common::assignment::{PACKAGE_MAX_BYTES, PackageReference, SOURCE_MAX_BYTES};
use common::digest::Hasher;
use rustix::fs::{CWD, Mode, OFlags, openat};
use rustix::io::Errno;
use tar::{Builder, EntryType, Header};
use xxhash_rust::xxh3::Xxh3Default;

use super::contents::{BLOCK_BYTES, Contents, Entry, EntryKind, Origin, is_gone, open_directory, padded, read_error};
use super::error::PackError;
use super::left_out::{Reason, SkippedFile};
use super::split::{PartRange, is_compiled_python};

/// The directory of a built package with its images.
pub const IMAGES_DIRECTORY: &str = ".pm-images";

/// The time of all files in a package of a source, and of files without a time: seconds since 1970.
///
/// Applications never see it, because `copy_tree` replaces it by the time of the deployment. Otherwise, browsers
/// would cache a page for years because its file seems so old, and never request the next version. It is a day in
/// 2001, because zip supports no time before 1980.
pub(super) const NO_TIME: u64 = 1_000_000_000;

/// The time, in the parts of a build, of files whose time nothing reads. Their real times would change a part although
/// its content is the same. Compiled Python has the time of its source in its header.
const IRRELEVANT_TIME: u64 = NO_TIME + 1;

/// zstd's default level: 230 MB/s on one core. Higher levels reduce the size by only a few percent.
const COMPRESSION_LEVEL: i32 = 3;

/// A smaller frame continues with the next file, so that similarities between many small files are compressed.
const FRAME_MIN_BYTES: usize = 64 << 10;
/// A larger frame ends, even in the middle of a file.
const FRAME_MAX_BYTES: usize = 1 << 20;
/// One in this many files may start a frame.
const FRAME_START_ODDS: u8 = 4;

/// Files up to this size are read before their length is written, so it does not matter if they change.
const READ_AHEAD_BYTES: u64 = 4 << 20;

/// The result of packing a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packed {
    /// The package.
    pub reference: PackageReference,
    /// Files that are not in the package although no rule excludes them.
    pub left_out: Vec<SkippedFile>,
}

/// An archive to write.
pub(super) struct ArchiveRequest<'a> {
    /// None for the whole package.
    pub(super) part: Option<&'a PartRange>,
    pub(super) out: &'a Path,
    /// The most compressed bytes.
    pub(super) limit: u64,
    pub(super) progress: &'a dyn Fn(u64),
}

/// An archive that has been written.
pub(super) struct WrittenArchive {
    pub(super) reference: PackageReference,
    /// A hash of the uncompressed bytes.
    pub(super) fingerprint: String,
    /// The files that were listed, but could not be packed.
    pub(super) left_out: Vec<SkippedFile>,
}

/// Why an attempt ended.
enum Stop {
    /// This file became shorter after its length had been written.
    Shorter(PathBuf),
    Failed(PackError),
}

impl From<PackError> for Stop {
    fn from(error: PackError) -> Self {
        Self::Failed(error)
    }
}

impl Contents {
    /// Writes the package to the file `out`, and calls `progress` with the number of bytes done, out of
    /// [`Contents::bytes`].
    ///
    /// Entries are sorted, and their owner is zero. `out` may be in the packed directory. It is not flushed to disk,
    /// because it is read immediately, and the digest verifies it. After an error, `out` is deleted.
    ///
    /// # Errors
    /// Names what could not be packed, and why.
    pub fn pack(&self, out: &Path, progress: &dyn Fn(u64)) -> Result<Packed, PackError> {
        let archive =
            self.write_archive(&ArchiveRequest { part: None, out, limit: self.compressed_limit(), progress })?;
        let left_out = self.skipped.iter().cloned().chain(archive.left_out).collect();
        Ok(Packed { reference: archive.reference, left_out })
    }

    /// The fingerprint that an archive would have. None if its files are changing or unreadable, which writing it
    /// reports.
    pub(super) fn fingerprint_archive(&self, request: &ArchiveRequest<'_>) -> Option<String> {
        let (output, left_out) = self.add_entries(request, &BTreeSet::new(), None).ok()?;
        left_out.is_empty().then(|| output.fingerprint())
    }

    pub(super) fn write_archive(&self, request: &ArchiveRequest<'_>) -> Result<WrittenArchive, PackError> {
        let mut shrunk = BTreeSet::new();
        let mut skipped = BTreeSet::new();

        let result = loop {
            match self.try_write(request, &skipped) {
                Ok(packed) => break Ok(packed),
                Err(Stop::Failed(error)) => break Err(error),
                // This may happen once, for example when a log is rotated. But a file that is written all the time is
                // useless in a package.
                Err(Stop::Shorter(path)) => {
                    if !shrunk.insert(path.clone()) {
                        skipped.insert(path);
                    }
                }
            }
        };

        if result.is_err() {
            // An error here is ignored, because the first error matters.
            drop(fs::remove_file(request.out));
        }
        result
    }

    fn try_write(&self, request: &ArchiveRequest<'_>, skipped: &BTreeSet<PathBuf>) -> Result<WrittenArchive, Stop> {
        let write_error = |source| self.write_error(request.out, source);
        let counted_file = CountedFile {
            file: File::create(request.out).map_err(write_error)?,
            hasher: Hasher::default(),
            size: 0,
            limit: request.limit,
        };
        let mut frames = Frames::new(counted_file).map_err(write_error)?;

        let (output, left_out) = self.add_entries(request, skipped, Some(&mut frames))?;
        let fingerprint = output.fingerprint();

        let finished = frames.finish().map_err(write_error)?;
        let reference = PackageReference { digest: finished.hasher.finish(), size: finished.size };
        Ok(WrittenArchive { reference, fingerprint, left_out })
    }

    /// Passes the requested entries and the end mark to an output. Also returns the files that were left out.
    fn add_entries<'a>(
        &self,
        request: &ArchiveRequest<'_>,
        skipped: &BTreeSet<PathBuf>,
        frames: Option<&'a mut Frames>,
    ) -> Result<(Output<'a>, Vec<SkippedFile>), Stop> {
        let mut packer = Packer {
            contents: self,
            part: request.part,
            out: request.out,
            skipped,
            progress: request.progress,
            done: 0,
            left_out: Vec::new(),
            buffer: Vec::new(),
            builder: Builder::new(Output { hasher: Xxh3Default::new(), frames }),
        };

        let root = open_directory(CWD, &self.directory, OFlags::empty())
            .map_err(|errno| packer.read_error(Path::new(""), errno.into()))?;
        packer.add_all(&root, Path::new(""), &self.entries)?;

        let output = packer.builder.into_inner().map_err(|source| self.write_error(request.out, source))?;
        Ok((output, packer.left_out))
    }

    pub(super) fn too_large(&self) -> PackError {
        PackError::PackageTooLarge { limit: self.compressed_limit(), largest: self.largest.clone() }
    }

    pub(super) const fn compressed_limit(&self) -> u64 {
        match self.origin {
            Origin::Source => SOURCE_MAX_BYTES,
            Origin::Build => PACKAGE_MAX_BYTES,
        }
    }

    fn write_error(&self, out: &Path, source: io::Error) -> PackError {
        if source.get_ref().is_some_and(|inner| inner.is::<TooLarge>()) {
            return self.too_large();
        }
        PackError::Write { path: out.to_owned(), source }
    }
}

/// The package's file, whose digest is computed while it is written.
struct CountedFile {
    file: File,
    hasher: Hasher,
    size: u64,
    limit: u64,
}

/// The package is larger than the cluster accepts.
#[derive(Debug, thiserror::Error)]
#[error("the package is too large")]
struct TooLarge;

impl Write for CountedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.hasher.update(&bytes[..written]);
        self.size += written as u64;
        if self.size > self.limit {
            return Err(io::Error::other(TooLarge));
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Compresses its input, frame by frame.
struct Frames {
    file: CountedFile,
    compressor: zstd::bulk::Compressor<'static>,
    /// The content of the current frame.
    buffer: Vec<u8>,
}

impl Frames {
    fn new(file: CountedFile) -> io::Result<Self> {
        Ok(Self { file, compressor: zstd::bulk::Compressor::new(COMPRESSION_LEVEL)?, buffer: Vec::new() })
    }

    /// Starts a new frame before a file, if the current frame is large enough and this file may start a frame.
    fn begin_at(&mut self, path: &Path) -> io::Result<()> {
        let sum = path.as_os_str().as_bytes().iter().fold(0_u8, |sum, byte| sum.wrapping_add(*byte));
        if self.buffer.len() >= FRAME_MIN_BYTES && sum.is_multiple_of(FRAME_START_ODDS) {
            self.end_frame()
        } else {
            Ok(())
        }
    }

    fn end_frame(&mut self) -> io::Result<()> {
        let frame = self.compressor.compress(&self.buffer)?;
        self.buffer.clear();
        self.file.write_all(&frame)
    }

    fn finish(mut self) -> io::Result<CountedFile> {
        self.end_frame()?;
        Ok(self.file)
    }
}

impl Write for Frames {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let space = FRAME_MAX_BYTES.saturating_sub(self.buffer.len());
        let count = bytes.len().min(space);
        self.buffer.extend_from_slice(&bytes[..count]);
        if self.buffer.len() >= FRAME_MAX_BYTES {
            self.end_frame()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Hashes an uncompressed archive, and passes it on if it is to be written.
struct Output<'a> {
    hasher: Xxh3Default,
    frames: Option<&'a mut Frames>,
}

impl Output<'_> {
    fn fingerprint(self) -> String {
        format!("{:032x}", self.hasher.digest128())
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.hasher.update(bytes);
        if let Some(frames) = &mut self.frames {
            frames.write_all(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Packer<'a, 'output> {
    contents: &'a Contents,
    part: Option<&'a PartRange>,
    out: &'a Path,
    /// Files that are skipped because they change all the time.
    skipped: &'a BTreeSet<PathBuf>,
    progress: &'a dyn Fn(u64),
    done: u64,
    left_out: Vec<SkippedFile>,
    buffer: Vec<u8>,
    builder: Builder<Output<'output>>,
}

impl Packer<'_, '_> {
    fn add_all(&mut self, parent: &OwnedFd, relative: &Path, entries: &[Entry]) -> Result<(), Stop> {
        for entry in self.part.map_or(entries, |part| part.select(relative, entries)) {
            let path = relative.join(&entry.name);
            if let Some(frames) = &mut self.builder.get_mut().frames {
                frames.begin_at(&path).map_err(|source| self.contents.write_error(self.out, source))?;
            }

            match &entry.kind {
                EntryKind::Directory { mode, modified, entries } => {
                    match open_directory(parent, &entry.name, OFlags::NOFOLLOW) {
                        Ok(directory) => {
                            if !self.part.is_some_and(|part| part.continues(&path)) {
                                let mut header = self.header(EntryType::Directory, *mode, *modified, 0);
                                self.append(&mut header, &path, &[])?;
                            }
                            self.add_all(&directory, &path, entries)?;
                        }
                        Err(errno) => self.on_open_error(path, errno)?,
                    }
                }
                EntryKind::Link { modified, target } => self.add_link(&path, *modified, target)?,
                EntryKind::File { .. } => self.add_file(parent, &entry.name, path)?,
            }
        }
        Ok(())
    }

    fn add_link(&mut self, path: &Path, modified: i64, target: &CStr) -> Result<(), PackError> {
        let mut header = self.header(EntryType::Symlink, 0o777, modified, 0);
        let target = target.to_bytes();
        // Other methods normalize the target.
        if header.set_link_name_literal(target).is_ok() {
            return self.append(&mut header, path, &[]);
        }

        self.builder
            .append_link(&mut header, path, OsStr::from_bytes(target))
            .map_err(|source| self.contents.write_error(self.out, source))
    }

    fn add_file(&mut self, parent: &OwnedFd, name: &OsStr, path: PathBuf) -> Result<(), Stop> {
        if self.skipped.contains(&path) {
            self.skip(path, Reason::Changing);
            return Ok(());
        }

        // Non-blocking: if the file has been replaced by a pipe, opening it would wait for the other end.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = match openat(parent, name, flags, Mode::empty()) {
            Ok(file) => File::from(file),
            Err(errno) => return Ok(self.on_open_error(path, errno)?),
        };
        let metadata = file.metadata().map_err(|source| self.read_error(&path, source))?;
        if !metadata.is_file() {
            self.skip(path, Reason::Vanished);
            return Ok(());
        }

        let mode = metadata.permissions().mode();
        let mut header = self.header(EntryType::Regular, mode, metadata.mtime(), metadata.len());
        if self.part.is_some() && self.contents.origin == Origin::Build {
            leave_out_irrelevant(&mut header, &path);
        }
        if metadata.len() > READ_AHEAD_BYTES {
            return self.add_large_file(file, &mut header, path, metadata.len());
        }

        let mut content = std::mem::take(&mut self.buffer);
        content.clear();
        file.take(metadata.len()).read_to_end(&mut content).map_err(|source| self.read_error(&path, source))?;
        header.set_size(content.len() as u64);
        self.append(&mut header, &path, &content)?;
        self.buffer = content;
        Ok(())
    }

    fn add_large_file(&mut self, file: File, header: &mut Header, path: PathBuf, size: u64) -> Result<(), Stop> {
        let mut content = Content { file: file.take(size), failure: None, progress: self.progress, done: self.done };
        let appended = self.builder.append_data(header, &path, &mut content);
        if let Some(source) = content.failure {
            return Err(self.read_error(&path, source).into());
        }
        appended.map_err(|source| self.contents.write_error(self.out, source))?;
        if content.file.limit() > 0 {
            return Err(Stop::Shorter(path));
        }

        self.done += BLOCK_BYTES + padded(size);
        Ok(())
    }

    fn append(&mut self, header: &mut Header, path: &Path, content: &[u8]) -> Result<(), PackError> {
        self.builder
            .append_data(header, path, content)
            .map_err(|source| self.contents.write_error(self.out, source))?;
        self.done += BLOCK_BYTES + padded(content.len() as u64);
        (self.progress)(self.done);
        Ok(())
    }

    fn header(&self, kind: EntryType, mode: u32, modified: i64, size: u64) -> Header {
        let mode = if kind == EntryType::Directory { mode | 0o100 } else { mode };
        let (mode, modified) = match self.contents.origin {
            Origin::Source if self.contents.keeps_modes => (mode & 0o777, NO_TIME),
            Origin::Source => (plain_mode(mode), NO_TIME),
            // Each build changes the times of directories and links, which would change all parts.
            Origin::Build if self.part.is_some() && kind != EntryType::Regular => (mode & 0o777, NO_TIME),
            // A time before 1970 can only be a mistake.
            Origin::Build => (mode & 0o777, u64::try_from(modified).unwrap_or(0)),
        };

        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(size);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(modified);
        header
    }

    fn on_open_error(&mut self, path: PathBuf, errno: Errno) -> Result<(), PackError> {
        if !is_gone(errno) {
            return Err(self.read_error(&path, errno.into()));
        }
        self.skip(path, Reason::Vanished);
        Ok(())
    }

    fn skip(&mut self, path: PathBuf, reason: Reason) {
        self.left_out.push(SkippedFile { path, reason });
    }

    fn read_error(&self, relative: &Path, source: io::Error) -> PackError {
        read_error(&self.contents.directory, relative, source)
    }
}

/// Replaces the times and modes that differ between builds, but that no program uses.
fn leave_out_irrelevant(header: &mut Header, path: &Path) {
    if path.starts_with(IMAGES_DIRECTORY) {
        header.set_mode(0o644);
        header.set_mtime(IRRELEVANT_TIME);
    } else if is_compiled_python(path) {
        header.set_mtime(IRRELEVANT_TIME);
    }
}

/// The mode of a file in a source, reduced to whether it is executable and whether it is private. The rest depends on
/// the umask of the user who checked it out.
fn plain_mode(mode: u32) -> u32 {
    let is_executable = mode & 0o100 != 0;
    // Private files stay private, because ssh and libpq refuse keys that others can read.
    let is_private = mode & 0o004 == 0;
    match (is_executable, is_private) {
        (false, false) => 0o644,
        (true, false) => 0o755,
        (false, true) => 0o600,
        (true, true) => 0o700,
    }
}

/// The content of a large file. It keeps read errors separate from the errors of writing the archive.
struct Content<'a> {
    file: io::Take<File>,
    failure: Option<io::Error>,
    progress: &'a dyn Fn(u64),
    done: u64,
}

impl io::Read for Content<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.file.read(buffer) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                self.failure = Some(error);
                Ok(0)
            }
            Ok(count) => {
                self.done += count as u64;
                (self.progress)(self.done);
                Ok(count)
            }
            interrupted => interrupted,
        }
    }
}
