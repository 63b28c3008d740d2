//! Files that survive a power cut, and that only their owner may read.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, lchown};
use std::path::{Path, PathBuf};
use std::process;

use rustix::io::Errno;

use crate::removal::remove_file_if_present;

/// Replaces a file that only its owner may read. When this returns, the content is on the disk under this name, and so
/// are the directories above it. If it fails, the former file is unchanged. Blocks.
///
/// # Errors
/// When something cannot be written.
pub fn write_private(path: &Path, content: &[u8]) -> io::Result<()> {
    let directory = parent(path);
    create_private_directory(directory)?;

    // Two processes may replace the same file, so each writes its own partial file.
    let mut partial = path.as_os_str().to_owned();
    partial.push(format!(".{}.partial", process::id()));
    let partial = PathBuf::from(partial);

    let written = create_private(&partial).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&partial, path)
    });
    if written.is_err() {
        // The partial file would take the space that the next attempt needs. The first error is the one to report.
        fs::remove_file(&partial).ok();
        return written;
    }

    sync_directory(directory)
}

/// Creates a file that only its owner may read, replacing any existing file.
///
/// # Errors
/// When it cannot be created.
pub fn create_private(path: &Path) -> io::Result<File> {
    // An existing file would keep its mode.
    remove_file_if_present(path)?;
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// The options to open a file for writing: a missing file is created, and an existing file keeps its content.
pub fn write_in_place() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false);
    options
}

/// Creates a directory that only its owner may enter, and the directories above it. Their names are on the disk when
/// this returns.
///
/// # Errors
/// When a directory cannot be created.
pub fn create_private_directory(directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }

    let parent_dir = parent(directory);
    create_private_directory(parent_dir)?;
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && directory.is_dir() => {}
        created => created?,
    }

    sync_directory(parent_dir)
}

/// Writes the names in a directory to the disk, after files in it were created, renamed or removed.
///
/// Some network and FUSE file systems cannot sync a directory, and home directories may be on such a file system. That
/// is not an error: no other call would make the names safer there.
///
/// # Errors
/// When the disk reports an error.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    match File::open(directory)?.sync_all() {
        Err(error) if is_sync_unsupported(&error) => Ok(()),
        synced => synced,
    }
}

fn is_sync_unsupported(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS))
}

/// Gives a file, a directory or a link to an application's user and group. Does nothing without a user, where the
/// heart cannot change owners.
pub fn set_owner(path: &Path, user: Option<u32>) -> io::Result<()> {
    if user.is_none() {
        return Ok(());
    }
    lchown(path, user, user)
}

fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent_dir) if !parent_dir.as_os_str().is_empty() => parent_dir,
        Some(_) | None => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn private_files_are_replaced_and_only_their_owner_reads_them() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("above/below/key");

        write_private(&path, b"first").unwrap();
        write_private(&path, b"second").unwrap();

        assert_eq!(fs::read(&path).unwrap(), b"second");
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&path), 0o600);
        assert_eq!(mode(path.parent().unwrap()), 0o700);
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn a_file_system_that_cannot_sync_directories_is_not_an_error() {
        let directory = Path::new("/proc");
        assert!(File::open(directory).unwrap().sync_all().is_err());

        sync_directory(directory).unwrap();

        assert!(sync_directory(&directory.join("missing")).is_err());
    }

    #[test]
    fn failed_replacement_leaves_only_the_original_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        fs::create_dir_all(path.join("in use")).unwrap();

        assert!(write_private(&path, b"content").is_err());

        assert!(path.join("in use").is_dir());
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
