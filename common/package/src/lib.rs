//! Packages: packs a directory into one compressed archive, and unpacks it.
//!
//! [`Contents`] decides what to pack, and packs it. Sources are normalized, so that equal content gives the same
//! package, whose digest is its name. Results of builds keep their modes and times. [`unpack()`] reads untrusted
//! archives: it refuses anything that could leave the destination, gain other rights or fill the disk, and then leaves
//! nothing behind. [`copy_tree`] creates an instance's own writable copy of an unpacked package.
//!
//! Symbolic links are packed and unpacked unchanged, wherever they lead. Applications may follow them, but nothing
//! here ever does.

mod build_context;
mod contents;
#[cfg(target_os = "linux")]
mod copy;
mod error;
mod git_ignored;
mod left_out;
mod limits;
mod macos;
mod pack;
mod rules;
#[cfg(target_os = "linux")]
mod unpack;

pub use build_context::BuildContext;
pub use contents::{Contents, EXCLUDED_NAMES, Exemptions, PMIGNORE, PULLED_HEADER};
#[cfg(target_os = "linux")]
pub use copy::{copy_tree, time_of_deployment};
pub use error::{LargeFile, PackError};
pub use git_ignored::GitIgnored;
pub use left_out::{Reason, SkippedFile};
pub use limits::Limits;
pub use pack::Packed;
#[cfg(target_os = "linux")]
pub use unpack::{ImageTree, Owners, UnpackError, UnpackSummary, unpack};
