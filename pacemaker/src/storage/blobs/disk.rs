//! Disk operations that all stores of files share.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

/// How long a file that the state does not name is kept after the last write: an upload that waits for a majority will
/// be continued.
pub(super) const GRACE: Duration = Duration::from_secs(60 * 60);

/// A file as listed in its directory.
#[derive(Debug)]
pub(super) struct ListedFile {
    pub(super) path: PathBuf,
    pub(super) name: String,
    pub(super) bytes: u64,
    pub(super) modified: SystemTime,
}

impl ListedFile {
    /// True if the file has not been written or requested for this long.
    pub(super) fn is_older_than(&self, age: Duration) -> bool {
        is_older_than(self.modified, age)
    }
}

/// True if the time is at least `age` ago. If the clock was set back, nothing is old.
pub(super) fn is_older_than(time: SystemTime, age: Duration) -> bool {
    time.elapsed().is_ok_and(|elapsed| elapsed >= age)
}

/// Creates a directory and its parents; an error names the directory. Blocks.
pub(super) fn create_dir(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory).map_err(|error| {
        let message = format!("{}: {error}", directory.display());
        io::Error::new(error.kind(), message)
    })
}

/// The files of a directory. Blocks.
pub(super) fn list(directory: &Path) -> io::Result<Vec<ListedFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let Some(metadata) = if_exists(entry.metadata())?.filter(fs::Metadata::is_file) else {
            continue;
        };
        files.push(ListedFile {
            path: entry.path(),
            name: entry.file_name().to_string_lossy().into_owned(),
            bytes: metadata.len(),
            modified: metadata.modified()?,
        });
    }

    Ok(files)
}

/// The length of a file; none if it does not exist. Blocks.
pub(super) fn length(path: &Path) -> io::Result<Option<u64>> {
    Ok(if_exists(fs::metadata(path))?.map(|metadata| metadata.len()))
}

/// Deletes a file, if it exists. Blocks.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    if_exists(fs::remove_file(path)).map(drop)
}

/// Deletes a file that is not needed, and returns true if it is gone. A failure is only logged, so that other files can
/// still be deleted. Blocks.
pub(super) fn clear(path: &Path) -> bool {
    let result = remove(path);
    if let Err(error) = &result {
        tracing::warn!(path = %path.display(), %error, "could not delete a file that is not needed");
    }
    result.is_ok()
}

/// Treats a missing file as a result, not as an error.
pub(super) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Runs work that waits for the disk on a thread that may block. Once started, the work runs to its end, even if its
/// result is not needed.
pub(super) async fn blocking<T, E>(work: impl FnOnce() -> Result<T, E> + Send + 'static) -> Result<T, E>
where
    T: Send + 'static,
    E: From<io::Error> + Send + 'static,
{
    host::spawn_blocking(work).await.map_err(|error| E::from(io::Error::other(error)))?
}
