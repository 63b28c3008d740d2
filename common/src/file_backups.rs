//! The format of backups of files, which store only the blocks that have changed.
//!
//! Each backup writes one pack, which is a valid zstd file:
//!
//! ```text
//! changed blocks, one frame each │ the catalog, one frame │ the trailer, a skippable frame
//! ```
//! The catalog lists every file of the backup, and where its bytes are: in this pack, or in earlier packs. It never
//! refers to another catalog, so a backup does not need the earlier backups, only their packs.
//!
//! The client of the service writes packs (`service-tools`), and the pacemakers read them. The manual has a script that
//! reads them too, so these names are a part of the format.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use serde::{Deserialize, Serialize};

use crate::assignment::PackageReference;

/// The first bytes of the skippable frame that has the trailer.
const SKIPPABLE_FRAME: [u8; 4] = [0x50, 0x2a, 0x4d, 0x18];
/// The bytes at the end of a pack, which state the length of the trailer's JSON.
pub const TRAILER_LENGTH_BYTES: usize = 4;

const FILE_TYPE_BITS: u32 = 0o170_000;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Identifies a pack among the packs of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PackId(pub u64);

/// A stored pack that a later backup may refer to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierPack {
    /// The number by which catalogs refer to it.
    pub id: PackId,
    /// The last part of its object's name; the folder is that of the later pack. None on the pacemakers.
    pub object: Option<String>,
    /// Its digest and size.
    pub content: PackageReference,
}

/// The end of a pack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackTrailer {
    /// The pack's own number.
    pub id: PackId,
    /// The position of the catalog in the pack.
    pub catalog_position: u64,
    /// The compressed length of the catalog.
    pub catalog_length: u64,
    /// The other packs that the catalog refers to.
    pub earlier: Vec<EarlierPack>,
    /// The disk space that the restored files take.
    pub restored_bytes: u64,
    /// The compressed size of all blocks that the catalog refers to, and of the catalog.
    pub stored_bytes: u64,
}

impl PackTrailer {
    /// The last bytes of the pack.
    pub fn to_frame(&self) -> Vec<u8> {
        let json = serde_json::json!(self).to_string();
        let length = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes();
        let frame_length = length(json.len().saturating_add(TRAILER_LENGTH_BYTES));
        [&SKIPPABLE_FRAME, &frame_length, json.as_bytes(), &length(json.len())].concat()
    }
}

/// Any bytes as text, in the percent-encoding of URLs. The names of files need not be UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct EscapedBytes(String);

impl EscapedBytes {
    /// Encodes bytes.
    pub fn new(bytes: &[u8]) -> Self {
        Self(percent_encode(bytes, ESCAPED).to_string())
    }

    /// The original bytes.
    pub fn bytes(&self) -> Cow<'_, [u8]> {
        percent_decode_str(&self.0).into()
    }
}

/// A line of a catalog. Regular files come first, in the order in which their bytes are stored, so that a restore reads
/// each pack from its start to its end. The other entries follow by name.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogEntry {
    /// The path below the directory. It is empty for the directory itself.
    pub path: EscapedBytes,
    /// The type and the permissions, as `stat` reports them.
    pub mode: u32,
    /// The IDs of the user and the group.
    pub owner: (u32, u32),
    /// Seconds and nanoseconds.
    pub modified: (i64, i64),
    /// The size of a regular file.
    pub size: u64,
    /// The parts of a regular file, in order. Elsewhere, it has zeros.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extents: Vec<Extent>,
    /// The target of a symbolic link.
    pub target: Option<EscapedBytes>,
    /// The same path in all entries that are hard links to one file.
    pub hard_link: Option<EscapedBytes>,
    /// The names and values of extended attributes, which include ACLs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub attributes: Vec<(EscapedBytes, EscapedBytes)>,
    /// True for an SQLite database and the files that belong to it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_database: bool,
}

/// The types of files in a catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatalogEntryType {
    /// A regular file.
    File,
    /// A directory.
    Folder,
    /// A symbolic link.
    Link,
    /// A named pipe.
    Pipe,
    /// A character device. The only one that an application can create is the whiteout of an overlay.
    Device,
}

impl CatalogEntry {
    /// The type in its mode.
    pub const fn file_type(&self) -> CatalogEntryType {
        match self.mode & FILE_TYPE_BITS {
            0o100_000 => CatalogEntryType::File,
            0o040_000 => CatalogEntryType::Folder,
            0o120_000 => CatalogEntryType::Link,
            0o010_000 => CatalogEntryType::Pipe,
            _ => CatalogEntryType::Device,
        }
    }

    /// The permissions in its mode.
    pub const fn permissions(&self) -> u32 {
        self.mode & !FILE_TYPE_BITS
    }
}

/// A part of a file whose frames follow each other in one pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    /// Its position in the file.
    pub offset: u64,
    /// Its length in the file.
    pub size: u64,
    /// The pack that has it.
    pub pack: PackId,
    /// Its position in the pack.
    pub position: u64,
    /// Its length in the pack.
    pub length: u64,
}
