//! Reads the entries of a tar archive, strictly.
//!
//! The `tar` crate only decodes the fields of headers. Their meaning is decided here, because a reader that skips or
//! guesses could see a different archive than the archive that was checked.

use std::fs::File;
use std::io::{Read, Write as _};
use std::path::Path;

use tar::{EntryType, Header};

use super::super::pack::NO_TIME;
use super::stream::Stream;
use super::{EntryMetadata, Limits, UnpackError};

/// The block size of the format.
const BLOCK_BYTES: usize = 512;

/// The largest extended header: it has a path, a link's target and some numbers.
const EXTENSION_MAX_BYTES: u64 = 64 << 10;

/// The size of the buffer for copying content.
const COPY_BUFFER_BYTES: usize = 64 << 10;

/// setuid, setgid and sticky.
const SPECIAL_MODE_BITS: u32 = 0o7000;

/// Without read access, a heart that is not root could not copy the tree.
const OWNER_READS: u32 = 0o400;

/// To copy a directory, such a heart must also be able to enter it.
const OWNER_EXECUTE: u32 = 0o100;

/// The year 10000. Later times are treated as missing.
const TIME_MAX: u64 = 253_402_300_800;

/// An entry of the archive.
#[derive(Debug)]
pub(super) struct Entry {
    /// The path as in the archive, without NUL.
    pub(super) path: Vec<u8>,
    pub(super) metadata: EntryMetadata,
    pub(super) owner: EntryOwner,
    pub(super) kind: EntryKind,
}

/// The IDs of an entry's user and group, as in the archive.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryOwner {
    pub(super) user: u64,
    pub(super) group: u64,
}

/// The type of an entry.
#[derive(Debug)]
pub(super) enum EntryKind {
    Directory,
    /// The file's content of `size` bytes must be read next, with [`Archive::copy_content`].
    File {
        size: u64,
    },
    SymbolicLink {
        target: Vec<u8>,
    },
    HardLink {
        target: Vec<u8>,
    },
    /// A device or a named pipe, which is never created.
    Special {
        reason: &'static str,
    },
}

/// What extended headers say about the next entry.
#[derive(Default)]
struct Extension {
    path: Option<Vec<u8>>,
    target: Option<Vec<u8>>,
    size: Option<u64>,
}

/// An archive that is being read.
pub(super) struct Archive<Package: Read> {
    stream: Stream<Package>,
    path_bytes: usize,
    buffer: Vec<u8>,
    /// True for the layer of an image, which may have special modes, and lack its end mark.
    is_layer: bool,
}

impl<Package: Read> Archive<Package> {
    pub(super) fn new(stream: Stream<Package>, limits: &Limits) -> Self {
        Self { stream, path_bytes: limits.path_bytes, buffer: vec![0; COPY_BUFFER_BYTES], is_layer: false }
    }

    /// Like [`new`](Self::new), for the layer of an image.
    pub(super) fn for_layer(stream: Stream<Package>, limits: &Limits) -> Self {
        Self { is_layer: true, ..Self::new(stream, limits) }
    }

    /// The next entry; `None` at the end mark, after which only padding may follow.
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>, UnpackError> {
        let mut extension = Extension::default();
        let mut is_extended = false;
        loop {
            let mut header = Header::new_old();
            let (first, rest) = header.as_mut_bytes().split_at_mut(1);
            if self.stream.read(first)? == 0 && self.is_layer && !is_extended {
                return Ok(None);
            }
            self.stream.read_exact(rest)?;

            if header.as_bytes().iter().all(|byte| *byte == 0) {
                if is_extended {
                    return Err(damaged("an extended header is followed by no entry"));
                }
                self.expect_only_padding()?;
                return Ok(None);
            }

            verify_checksum(&header)?;
            let size = header.entry_size().map_err(|_| damaged("an entry's size is not a number"))?;
            match header.entry_type() {
                EntryType::GNULongName => {
                    let name = self.read_long_name(size)?;
                    set_once(&mut extension.path, name)?;
                }
                EntryType::GNULongLink => {
                    let name = self.read_long_name(size)?;
                    set_once(&mut extension.target, name)?;
                }
                EntryType::XHeader => self.read_extended(size, &mut extension)?,
                EntryType::XGlobalHeader => self.read_global(size)?,
                _ => return self.parse_entry(&header, size, extension).map(Some),
            }
            is_extended = true;
        }
    }

    /// Writes the content of the current file entry to `file`.
    pub(super) fn copy_content(&mut self, size: u64, mut file: &File, path: &Path) -> Result<(), UnpackError> {
        let mut remaining = size;
        while remaining > 0 {
            let length = usize::try_from(remaining).unwrap_or(usize::MAX).min(COPY_BUFFER_BYTES);
            self.stream.read_exact(&mut self.buffer[..length])?;
            file.write_all(&self.buffer[..length]).map_err(|source| UnpackError::write(path.to_owned(), source))?;
            remaining -= length as u64;
        }

        self.skip_padding(size)
    }

    fn parse_entry(&mut self, header: &Header, size: u64, extension: Extension) -> Result<Entry, UnpackError> {
        let path = extension.path.unwrap_or_else(|| header.path_bytes().into_owned());
        let refused = |reason| UnpackError::refused(&path, reason);
        if extension.size.is_some_and(|extended| extended != size) {
            return Err(refused("has two different sizes"));
        }

        let target = || {
            extension
                .target
                .clone()
                .or_else(|| header.link_name_bytes().map(std::borrow::Cow::into_owned))
                .ok_or_else(|| refused("is a link without a target"))
        };
        let kind = match header.entry_type() {
            EntryType::Directory => EntryKind::Directory,
            // Very old archives store a directory as an empty file with a trailing slash.
            EntryType::Regular | EntryType::Continuous if path.ends_with(b"/") => EntryKind::Directory,
            EntryType::Regular | EntryType::Continuous => {
                self.stream.check(size)?;
                EntryKind::File { size }
            }
            EntryType::Symlink => EntryKind::SymbolicLink { target: target()? },
            EntryType::Link => EntryKind::HardLink { target: target()? },
            EntryType::Char | EntryType::Block => EntryKind::Special { reason: "is a device" },
            EntryType::Fifo => EntryKind::Special { reason: "is a named pipe" },
            EntryType::GNUSparse => {
                return Err(refused("is a sparse file, which is not supported"));
            }
            _ => return Err(refused("has an unknown type")),
        };

        let mode = match &kind {
            EntryKind::File { .. } => parse_mode(header, &path, self.is_layer)? | OWNER_READS,
            EntryKind::Directory if size > 0 => return Err(refused("is a directory with content")),
            EntryKind::Directory => parse_mode(header, &path, self.is_layer)? | OWNER_READS | OWNER_EXECUTE,
            EntryKind::SymbolicLink { .. } | EntryKind::HardLink { .. } if size > 0 => {
                return Err(refused("is a link with content"));
            }
            // The mode and time of links are ignored.
            EntryKind::SymbolicLink { .. } | EntryKind::HardLink { .. } | EntryKind::Special { .. } => 0,
        };

        let metadata = EntryMetadata { mode, modified: modified_seconds(header) };
        // An ID that is not a number counts as root.
        let owner = EntryOwner { user: header.uid().unwrap_or(0), group: header.gid().unwrap_or(0) };
        Ok(Entry { path, metadata, owner, kind })
    }

    fn read_long_name(&mut self, size: u64) -> Result<Vec<u8>, UnpackError> {
        // One more byte for the terminating NUL.
        if size > self.path_bytes as u64 + 1 {
            return Err(UnpackError::LimitExceeded { what: "bytes of a path", limit: self.path_bytes as u64 });
        }

        let mut name = self.read_extension(size)?;
        if name.last() == Some(&0) {
            name.pop();
        }
        Ok(name)
    }

    fn read_extension(&mut self, size: u64) -> Result<Vec<u8>, UnpackError> {
        let length = match usize::try_from(size) {
            Ok(length) if size <= EXTENSION_MAX_BYTES => length,
            _ => {
                return Err(UnpackError::LimitExceeded {
                    what: "bytes of an extended header",
                    limit: EXTENSION_MAX_BYTES,
                });
            }
        };

        let mut content = vec![0; length];
        self.stream.read_exact(&mut content)?;
        self.skip_padding(size)?;
        Ok(content)
    }

    fn read_extended(&mut self, size: u64, extension: &mut Extension) -> Result<(), UnpackError> {
        let content = self.read_extension(size)?;
        for (key, value) in parse_records(&content)? {
            match key {
                b"path" => set_once(&mut extension.path, value.to_vec())?,
                b"linkpath" => set_once(&mut extension.target, value.to_vec())?,
                b"size" => {
                    let size = std::str::from_utf8(value)
                        .ok()
                        .and_then(|text| text.parse().ok())
                        .ok_or_else(|| damaged("an extended size is not a number"))?;
                    set_once(&mut extension.size, size)?;
                }
                _ => refuse_sparse(key)?,
            }
        }
        Ok(())
    }

    /// Reads records for all following entries. Git writes a comment there; records that matter are refused.
    fn read_global(&mut self, size: u64) -> Result<(), UnpackError> {
        let content = self.read_extension(size)?;
        for (key, _) in parse_records(&content)? {
            if matches!(key, b"path" | b"linkpath" | b"size") {
                return Err(UnpackError::refused(key, "is set for all entries"));
            }
            refuse_sparse(key)?;
        }
        Ok(())
    }

    fn skip_padding(&mut self, size: u64) -> Result<(), UnpackError> {
        let unit = BLOCK_BYTES as u64;
        let padding = usize::try_from((unit - size % unit) % unit).unwrap_or(0);
        self.stream.read_exact(&mut self.buffer[..padding])
    }

    /// Checks that the end-of-archive marker is followed only by the zeros that pad tar's last record.
    fn expect_only_padding(&mut self) -> Result<(), UnpackError> {
        loop {
            let count = self.stream.read(&mut self.buffer)?;
            if count == 0 {
                return Ok(());
            }
            if self.buffer[..count].iter().any(|byte| *byte != 0) {
                return Err(damaged("its end mark is followed by other data"));
            }
        }
    }
}

fn damaged(reason: &'static str) -> UnpackError {
    UnpackError::Damaged { reason, source: None }
}

fn verify_checksum(header: &Header) -> Result<(), UnpackError> {
    let mut computed = header.clone();
    computed.set_cksum();
    match (header.cksum(), computed.cksum()) {
        (Ok(stored), Ok(expected)) if stored == expected => Ok(()),
        _ => Err(damaged("an entry's checksum is wrong")),
    }
}

fn parse_mode(header: &Header, path: &[u8], is_layer: bool) -> Result<u32, UnpackError> {
    let mode = header.mode().map_err(|_| UnpackError::refused(path, "has a mode that is not a number"))?;
    if mode & SPECIAL_MODE_BITS != 0 && !is_layer {
        return Err(UnpackError::refused(path, "has the setuid, setgid or sticky bit"));
    }
    Ok(mode)
}

/// Earlier releases, and many tools, write 0 if they have no time.
fn modified_seconds(header: &Header) -> u64 {
    match header.mtime() {
        Ok(modified) if (1..=TIME_MAX).contains(&modified) => modified,
        _ => NO_TIME,
    }
}

fn set_once<Value>(field: &mut Option<Value>, value: Value) -> Result<(), UnpackError> {
    if field.replace(value).is_some() {
        return Err(damaged("an entry has two names, targets or sizes"));
    }
    Ok(())
}

fn refuse_sparse(key: &[u8]) -> Result<(), UnpackError> {
    if key.starts_with(b"GNU.sparse") {
        return Err(UnpackError::refused(key, "announces a sparse file, which is not supported"));
    }
    Ok(())
}

/// A key and its value.
type Record<'a> = (&'a [u8], &'a [u8]);

/// The records of an extended header: `LENGTH KEY=VALUE\n`, where the length covers the whole record.
fn parse_records(content: &[u8]) -> Result<Vec<Record<'_>>, UnpackError> {
    let malformed = || damaged("an extended header is malformed");
    let mut records = Vec::new();
    let mut rest = content;

    while !rest.is_empty() {
        let space = rest.iter().position(|byte| *byte == b' ').ok_or_else(malformed)?;
        let length: usize = std::str::from_utf8(&rest[..space])
            .ok()
            .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))
            .and_then(|digits| digits.parse().ok())
            .ok_or_else(malformed)?;

        let record = rest.get(space + 1..length).ok_or_else(malformed)?;
        let (last, record) = record.split_last().ok_or_else(malformed)?;
        let equals = record.iter().position(|byte| *byte == b'=').ok_or_else(malformed)?;
        if *last != b'\n' {
            return Err(malformed());
        }

        records.push((&record[..equals], &record[equals + 1..]));
        rest = &rest[length..];
    }

    Ok(records)
}
