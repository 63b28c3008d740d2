//! Packages: packs a directory into one compressed archive, and unpacks it.
//!
//! [`Contents`] decides what to pack, and packs it. Sources are normalized, so that equal content gives the same
//! package, whose digest is its name. Results of builds keep their modes and times. [`unpack()`] reads untrusted
//! archives: it refuses anything that could leave the destination, gain other rights or fill the disk, and then leaves
//! nothing behind. [`copy_tree`] creates an instance's own writable copy of an unpacked package.
//!
//! A large directory is packed in parts, which `split` chooses so that a changed file changes only its own part. A node
//! calls [`extract`] once for each part, and [`assemble`] for each release, which only links the extracted files. A
//! build needs copies, so it calls [`update`] on the tree of the previous build.
//!
//! Symbolic links are packed and unpacked unchanged, wherever they lead. Applications may follow them, but nothing
//! here ever does.

mod build_context;
mod contents;
#[cfg(target_os = "linux")]
mod copy;
mod decompress;
mod deployed_source;
mod error;
mod git_ignored;
mod gitignore_files;
mod left_out;
mod limits;
mod macos;
mod pack;
mod parts;
mod rules;
mod sensitive;
mod split;
mod stamp;
#[cfg(target_os = "linux")]
mod unpack;

pub use build_context::BuildContext;
pub use contents::{Contents, EXCLUDED_NAMES, Exemptions, PMIGNORE, PULLED_HEADER};
#[cfg(target_os = "linux")]
pub use copy::{copy_tree, time_of_deployment, time_of_files};
pub use deployed_source::unpack_deployed_source;
pub use error::{LargeFile, PackError};
pub use git_ignored::GitIgnored;
pub use gitignore_files::GitIgnoreFiles;
pub use left_out::{Reason, SkippedFile};
pub use limits::Limits;
pub use pack::{IMAGES_DIRECTORY, Packed};
pub use parts::{KnownParts, PackedParts};
pub use sensitive::SensitiveContent;
pub use stamp::TICK_MAX;
#[cfg(target_os = "linux")]
pub use unpack::{
    ArchiveKind, Assembly, ImageTree, Owners, Sharing, TreeRecord, UnpackError, UnpackSummary, UpdatedTree, UsedTree,
    assemble, copy_extracted, extract, trim, unpack, update,
};
