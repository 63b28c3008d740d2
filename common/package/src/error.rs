//! Why a directory cannot be packed.

use std::io;
use std::path::PathBuf;

use common::size::ByteSize;

/// Why a directory could not be packed.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// A file or directory is unreadable.
    #[error("could not read {}", path.display())]
    Read {
        /// Its path.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Could not write the package's file.
    #[error("could not write the package {}", path.display())]
    Write {
        /// The package's file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A `.pmignore` has an invalid line.
    #[error("{}: line {line} {reason}", path.display())]
    Pattern {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: usize,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// Directories are nested more deeply than nodes allow when they unpack a package.
    #[error("{} is nested in more than {limit} directories", path.display())]
    TooDeep {
        /// The first entry that is too deep.
        path: PathBuf,
        /// The deepest allowed nesting.
        limit: usize,
    },
    /// A path or a link's target is longer than nodes allow when they unpack a package.
    #[error("the path or link target of {} has more than {limit} bytes", path.display())]
    PathTooLong {
        /// The file or link.
        path: PathBuf,
        /// The most allowed bytes.
        limit: usize,
    },
    /// There are more files and directories than nodes allow when they unpack a package.
    #[error(
        "there are more than {limit} files and directories, most of them in {}",
        fullest.display()
    )]
    TooMany {
        /// The most allowed entries.
        limit: u64,
        /// The top-level directory with the most entries.
        fullest: PathBuf,
    },
    /// There are more bytes than nodes allow when they unpack a package.
    #[error(
        "there are {} to pack, but the limit is {}; the largest files are {}",
        ByteSize(*bytes), ByteSize(*limit), names(largest)
    )]
    TooLarge {
        /// The size of the uncompressed archive.
        bytes: u64,
        /// The largest allowed size.
        limit: u64,
        /// The largest files, in descending order.
        largest: Vec<LargeFile>,
    },
    /// The compressed package is larger than the cluster accepts.
    #[error(
        "the compressed package would be larger than {}; the largest files are {}",
        ByteSize(*limit),
        names(largest)
    )]
    PackageTooLarge {
        /// The largest allowed size.
        limit: u64,
        /// The largest files, in descending order.
        largest: Vec<LargeFile>,
    },
}

impl PackError {
    /// True if packing less would help.
    pub fn exceeds_limit(&self) -> bool {
        match self {
            Self::Read { .. } | Self::Write { .. } | Self::Pattern { .. } => false,
            Self::TooDeep { .. }
            | Self::PathTooLong { .. }
            | Self::TooMany { .. }
            | Self::TooLarge { .. }
            | Self::PackageTooLarge { .. } => true,
        }
    }
}

/// One of the largest files in a package.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LargeFile {
    /// The file's size in bytes.
    pub bytes: u64,
    /// The file's path in the directory.
    pub path: PathBuf,
}

fn names(files: &[LargeFile]) -> String {
    files
        .iter()
        .map(|file| format!("{} ({})", file.path.display(), ByteSize(file.bytes)))
        .collect::<Vec<_>>()
        .join(", ")
}
