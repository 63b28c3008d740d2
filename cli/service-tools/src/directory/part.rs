//! A file or directory that goes into an archive, and the files in it that could not.

use std::path::{Path, PathBuf};

/// The most failures that one pass over the files remembers. Nobody reads a longer list.
pub(super) const FAILURES_MAX: usize = 100;

/// A file, and the reason why it could not be read or copied.
#[derive(Debug)]
pub(super) struct FileFailure {
    pub(super) path: PathBuf,
    pub(super) reason: String,
}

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
