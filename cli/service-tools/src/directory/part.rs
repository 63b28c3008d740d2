//! A file or directory that goes into an archive.

use std::path::{Path, PathBuf};

/// Something to pack, and the directory that its name is relative to.
pub(super) struct Part {
    pub(super) directory: PathBuf,
    pub(super) name: PathBuf,
}

impl Part {
    pub(super) fn path(&self) -> PathBuf {
        self.directory.join(&self.name)
    }

    /// The content of a directory.
    pub(super) fn all_of(path: &Path) -> Self {
        Self { directory: path.to_owned(), name: ".".into() }
    }

    /// A directory with its own name.
    pub(super) fn named(path: &Path) -> Option<Self> {
        Some(Self { directory: path.parent()?.to_owned(), name: Path::new(".").join(path.file_name()?) })
    }
}
