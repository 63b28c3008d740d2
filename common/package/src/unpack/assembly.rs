//! Makes the tree of a package from its extracted parts.
//!
//! All parts go through one layout, so it also refuses a part that writes through a link of another, or repeats its path.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::archive::{Entry, EntryKind};
use super::extracted::{Extracted, needs_single_link};
use super::layout::Layout;
use super::{Limits, UnpackError, UnpackSummary, create_or_remove};

/// How a tree gets its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// As hard links. Nothing may ever write to the files of such a tree, or change their modes.
    Link,
    /// As copies, which may be changed.
    Copy,
}

/// The description of a tree.
#[derive(Clone, Copy, Debug)]
pub struct Assembly<'a> {
    /// The directories of the extracted parts, in order.
    pub parts: &'a [PathBuf],
    /// Only the entries whose paths begin with this text are created.
    pub prefix: &'a str,
    /// The owner for whom the parts were extracted.
    pub owner: Option<u32>,
    /// The time for entries that still have none.
    pub deployed: SystemTime,
    /// Whether files are linked or copied.
    pub sharing: Sharing,
}

impl Assembly<'_> {
    pub(super) fn for_each_entry(
        &self,
        mut visit: impl FnMut(&Entry, &Extracted) -> Result<(), UnpackError>,
    ) -> Result<(), UnpackError> {
        for part in self.parts {
            let mut extracted = Extracted::open(part)?;
            while let Some(entry) = extracted.next_entry()? {
                if entry.path.starts_with(self.prefix.as_bytes()) {
                    visit(&entry, &extracted)?;
                }
            }
        }
        Ok(())
    }
}

/// Creates the directory `destination` with the entries of all parts. The limits apply to all parts together.
///
/// # Errors
/// Says what was refused or failed. `destination` is then removed, unless it existed before.
pub fn assemble(assembly: &Assembly<'_>, destination: &Path, limits: &Limits) -> Result<UnpackSummary, UnpackError> {
    create_or_remove(destination, || {
        let mut layout = Layout::new(destination, limits, assembly.owner)?;
        assembly.for_each_entry(|entry, extracted| add(&mut layout, entry, extracted, assembly))?;
        layout.finish()
    })
}

pub(super) fn add(
    layout: &mut Layout,
    entry: &Entry,
    extracted: &Extracted,
    assembly: &Assembly<'_>,
) -> Result<(), UnpackError> {
    let path = &entry.path;
    let metadata = entry.metadata.or_modified(assembly.deployed);

    match &entry.kind {
        EntryKind::Directory => layout.add_directory(path, metadata),
        EntryKind::File { size } => {
            // A link cannot have a time of its own.
            let may_link = assembly.sharing == Sharing::Link
                && entry.metadata.has_time()
                && !needs_single_link(Path::new(OsStr::from_bytes(path)));
            if may_link {
                return layout.link_file(path, *size, extracted);
            }
            layout.copy_file(path, metadata, *size, extracted).map(drop)
        }
        EntryKind::SymbolicLink { target } => layout.add_symbolic_link(path, target),
        EntryKind::HardLink { target } => layout.add_hard_link(path, target),
        EntryKind::Special { reason } => Err(UnpackError::refused(path, reason)),
    }
}
