//! The limits of packages and images. Packing refuses what unpacking would.

use common::assignment::IMAGES_MAX_BYTES;

/// The limits on unpacking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The number of files, directories (including implied ones) and links.
    pub entries: u64,
    /// The size of the whole uncompressed archive, and also of all its files, with each hard link counted as a file.
    pub total_bytes: u64,
    /// The length of a path in bytes.
    pub path_bytes: usize,
    /// The number of components of a path.
    pub depth: usize,
}

/// Four times the largest real node_modules trees.
const ENTRIES_MAX: u64 = 500_000;

/// Eight times the largest compressed source. The compression ratio says nothing: a log of identical stack traces
/// shrinks to a thousandth.
const SOURCE_BYTES: u64 = 8 << 30;

/// A package has a source, and the layers of its images as they were pulled.
const TOTAL_BYTES: u64 = SOURCE_BYTES + IMAGES_MAX_BYTES;

/// Layers of programs and libraries grow two to three times when they are unpacked.
const IMAGE_BYTES: u64 = 3 * IMAGES_MAX_BYTES;

/// Images with several toolchains have about a million files, and files that a later layer replaces count too.
const IMAGE_ENTRIES: u64 = 2_000_000;

/// The kernel's PATH_MAX is 4,096 with the terminating NUL, and the destination needs part of it.
const PATH_BYTES: usize = 3_000;

/// Deeper trees are attacks on recursive programs.
const DEPTH_MAX: usize = 128;

impl Default for Limits {
    fn default() -> Self {
        Self { entries: ENTRIES_MAX, total_bytes: TOTAL_BYTES, path_bytes: PATH_BYTES, depth: DEPTH_MAX }
    }
}

impl Limits {
    /// The limits for a user's directory.
    pub(crate) fn source() -> Self {
        Self { total_bytes: SOURCE_BYTES, ..Self::default() }
    }

    /// The limits for all layers of an image together.
    pub fn image() -> Self {
        Self { entries: IMAGE_ENTRIES, total_bytes: IMAGE_BYTES, ..Self::default() }
    }
}
