//! Recognizes files with secrets or data by their content: private keys, databases, dumps, and what `pm` writes.
//!
//! The web server refuses these files, and a deployment names them. This file looks into compressed files and
//! archives, and `signatures` decides about the beginning of each file that it finds.

mod signatures;
#[cfg(test)]
mod tests;

use std::fmt;
use std::io::{self, Read};

use bzip2::bufread::BzDecoder;
use flate2::read::DeflateDecoder;
use lzma_rust2::XzReader;

use super::decompress::{Decoder, GZIP_MAGIC, ZSTD_MAGIC};

/// The number of bytes that are read to recognize a file. A private key may follow a chain of certificates.
const HEAD_BYTES: u64 = 16 << 10;

/// The number of bytes that are searched in an archive. A site's other requests wait meanwhile. It includes the first
/// block of bzip2, which has up to 900 kB and can only be decoded as a whole.
const ARCHIVE_BYTES: u64 = 1 << 20;

/// The most files that are searched in an archive, because each one may have to be decompressed.
const MEMBERS_MAX: usize = 200;

const XZ_MAGIC: &[u8] = b"\xfd7zXZ\0";
const BZIP2_MAGIC: &[u8] = b"BZh";
const ZIP_MAGIC: &[u8] = b"PK\x03\x04";
/// The size of the header of a file in a zip archive, up to the file's name.
const ZIP_HEADER_BYTES: usize = 30;
/// The number of the usual compression in a zip archive.
const ZIP_DEFLATE: usize = 8;

/// The first file in a backup of a cluster.
const CLUSTER_INDEX: &[u8] = b"cluster.json\0";

/// The kinds of content that a site must not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SensitiveContent {
    /// A private key, in any usual format.
    PrivateKey,
    /// An SQLite database, or its journal.
    Database,
    /// A dump of PostgreSQL, MySQL, SQLite, Redis or MongoDB.
    Dump,
    /// A backup of a cluster, an encrypted backup, or an export of a directory.
    Backup,
    /// Pulled variables, the lines that restore a cluster, or a token.
    Credentials,
}

impl fmt::Display for SensitiveContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::PrivateKey => "a private key",
            Self::Database => "an SQLite database",
            Self::Dump => "a dump of a database",
            Self::Backup => "a backup",
            Self::Credentials => "secrets from `pm`",
        })
    }
}

impl SensitiveContent {
    /// Reads the beginning of a file. Its `name` only decides where the content is ambiguous.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn recognize(name: &str, mut file: impl Read) -> io::Result<Option<Self>> {
        let mut bytes = Vec::with_capacity(usize::try_from(HEAD_BYTES).unwrap_or_default());
        file.by_ref().take(HEAD_BYTES).read_to_end(&mut bytes)?;
        let is_packed = [GZIP_MAGIC, ZSTD_MAGIC, ZIP_MAGIC].iter().any(|magic| bytes.starts_with(magic));
        if !is_packed && !is_tar(&bytes) {
            let content = signatures::recognize(name, &bytes);
            let is_compressed = bytes.starts_with(XZ_MAGIC) || bytes.starts_with(BZIP2_MAGIC);
            if content.is_some() || !is_compressed {
                return Ok(content);
            }
        }

        file.take(ARCHIVE_BYTES).read_to_end(&mut bytes)?;
        if bytes.starts_with(ZIP_MAGIC) {
            return Ok(search_zip(&bytes));
        }

        let head = decompress_file(&bytes, HEAD_BYTES);
        if !is_tar(&head) {
            return Ok(signatures::recognize(name, &head));
        }
        if head.starts_with(CLUSTER_INDEX) || is_exported_directory(&bytes, &head) {
            return Ok(Some(Self::Backup));
        }
        Ok(search_tar(&decompress_file(&bytes, ARCHIVE_BYTES)))
    }
}

fn is_tar(head: &[u8]) -> bool {
    head.get(257..).is_some_and(|rest| rest.starts_with(b"ustar\0") || rest.starts_with(b"ustar  \0"))
}

/// True for an export or a backup of a directory, which may contain any files. Only `pm` combines the extended
/// headers of GNU tar with a gzip header that has no name, no time and no operating system.
fn is_exported_directory(compressed: &[u8], archive: &[u8]) -> bool {
    let has_blank_header = matches!(compressed, [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, _, 0xff, ..]);
    let has_extended_header = archive.starts_with(b"./") && archive.get(156) == Some(&b'x');
    has_blank_header && has_extended_header
}

fn search_tar(bytes: &[u8]) -> Option<SensitiveContent> {
    let mut archive = tar::Archive::new(bytes);
    // The bytes may end in the middle of the archive, so an error only ends the search.
    let mut members = archive.entries().ok()?.map_while(Result::ok).take(MEMBERS_MAX);
    members.find_map(|member| {
        let name = String::from_utf8_lossy(&member.path_bytes()).into_owned();
        recognize_member(&name, member)
    })
}

/// Finds the files by their own headers, because the archive's index is at its end.
fn search_zip(bytes: &[u8]) -> Option<SensitiveContent> {
    bytes
        .windows(ZIP_MAGIC.len())
        .enumerate()
        .filter(|(_, window)| *window == ZIP_MAGIC)
        .take(MEMBERS_MAX)
        .find_map(|(start, _)| recognize_zip_member(&bytes[start..]))
}

fn recognize_zip_member(bytes: &[u8]) -> Option<SensitiveContent> {
    let (header, rest) = bytes.split_at_checked(ZIP_HEADER_BYTES)?;
    let number = |offset: usize| usize::from(u16::from_le_bytes([header[offset], header[offset + 1]]));
    let compression = number(8);
    let name_length = number(26);
    let extra_length = number(28);

    let name = String::from_utf8_lossy(rest.get(..name_length)?);
    let content = rest.get(name_length + extra_length..)?;
    if compression == ZIP_DEFLATE {
        recognize_member(&name, DeflateDecoder::new(content))
    } else {
        recognize_member(&name, content)
    }
}

/// Recognizes a file of an archive, which may be compressed itself.
fn recognize_member(name: &str, content: impl Read) -> Option<SensitiveContent> {
    signatures::recognize(name, &decompress(&intact_beginning(content, HEAD_BYTES), HEAD_BYTES))
}

/// Like [`decompress`], but also for xz and bzip2. These are too slow to try on every file of an archive.
fn decompress_file(bytes: &[u8], limit: u64) -> Vec<u8> {
    // Only the first stream is read, because each stream allocates its own buffers.
    if bytes.starts_with(XZ_MAGIC) {
        // The decoder's memory grows with its output, whatever size of dictionary the file declares.
        intact_beginning(XzReader::new(bytes, false), limit)
    } else if bytes.starts_with(BZIP2_MAGIC) {
        intact_beginning(BzDecoder::new(bytes), limit)
    } else {
        decompress(bytes, limit)
    }
}

/// Up to `limit` bytes of the content, whether it is plain or compressed with gzip or zstd.
fn decompress(bytes: &[u8], limit: u64) -> Vec<u8> {
    Decoder::open(bytes).map(|decoder| intact_beginning(decoder, limit)).unwrap_or_default()
}

/// Decodes up to `limit` bytes, and stops at the first error. A visitor could not decode the damaged part either.
fn intact_beginning(decoder: impl Read, limit: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    decoder.take(limit).read_to_end(&mut bytes).ok();
    bytes
}
