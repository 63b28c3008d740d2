//! Removes directories that an application left, however deep they are.
//!
//! An untrusted tree may have more levels than a thread has stack and a process has descriptors. So nothing here
//! recurses: nested directories are moved to the top of the tree, which is therefore never deeper than two levels.
//! Everything is done relative to open directories, which are never opened through symbolic links, so nothing outside
//! is ever touched.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, chmodat, fchmod, fstat, openat, renameat, unlinkat};
use rustix::io::Errno;
use rustix::path::Arg;

/// Removes a file or a tree, if it exists.
///
/// # Errors
/// If something cannot be removed. The tree may then be incomplete.
pub fn remove_if_present(path: &Path) -> io::Result<()> {
    let metadata = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        metadata => metadata?,
    };
    if !metadata.is_dir() {
        return fs::remove_file(path);
    }

    let mut removal = TreeRemoval { top: open_for_removal(CWD, path)?, last_number: 0 };
    while removal.remove_level()? {}
    fs::remove_dir(path)
}

/// Removes a file, if it exists.
///
/// # Errors
/// If it cannot be removed, or is a directory.
pub fn remove_file_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// A tree that is being removed.
struct TreeRemoval {
    top: OwnedFd,
    /// The number in the name of the last directory that was moved up.
    last_number: u64,
}

impl TreeRemoval {
    /// Removes the files at the top, and empties and removes its directories. Returns false if there was nothing.
    fn remove_level(&mut self) -> io::Result<bool> {
        let mut was_empty = true;
        for entry in Dir::read_from(&self.top)? {
            let entry = entry?;
            let name = entry.file_name();
            if is_self_or_parent(name.to_bytes()) {
                continue;
            }

            was_empty = false;
            if !unlink_unless_directory(self.top.as_fd(), name)? {
                self.empty_directory(name)?;
                match unlinkat(&self.top, name, AtFlags::REMOVEDIR) {
                    // An entry was missed because the directory changed. The next round removes it.
                    Ok(()) | Err(Errno::NOTEMPTY | Errno::NOENT) => {}
                    Err(errno) => return Err(errno.into()),
                }
            }
        }

        Ok(!was_empty)
    }

    /// Removes the files of a top-level directory, and moves its directories up.
    fn empty_directory(&mut self, name: &std::ffi::CStr) -> io::Result<()> {
        let directory = match open_for_removal(&self.top, name) {
            Err(Errno::NOENT) => return Ok(()),
            directory => directory?,
        };

        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let name = entry.file_name();
            if is_self_or_parent(name.to_bytes()) || unlink_unless_directory(directory.as_fd(), name)? {
                continue;
            }
            match unlinkat(&directory, name, AtFlags::REMOVEDIR) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(Errno::NOTEMPTY) => self.move_up(directory.as_fd(), name)?,
                Err(errno) => return Err(errno.into()),
            }
        }

        Ok(())
    }

    fn move_up(&mut self, directory: BorrowedFd<'_>, name: &std::ffi::CStr) -> io::Result<()> {
        let mut is_made_writable = false;
        loop {
            self.last_number += 1;
            let target = format!(".removed-{}", self.last_number);
            match renameat(directory, name, &self.top, target) {
                Ok(()) | Err(Errno::NOENT) => return Ok(()),
                // Moving a directory changes its entry `..`, so it must be writable.
                Err(Errno::ACCESS) if !is_made_writable => {
                    chmodat(directory, name, Mode::RWXU, AtFlags::empty())?;
                    is_made_writable = true;
                }
                // The application has a file with this name, so try the next number.
                Err(Errno::EXIST | Errno::NOTEMPTY | Errno::NOTDIR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
    }
}

/// Removes an entry unless it is a directory; returns false if it is.
fn unlink_unless_directory(directory: BorrowedFd<'_>, name: &std::ffi::CStr) -> io::Result<bool> {
    match unlinkat(directory, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => Ok(true),
        Err(Errno::ISDIR) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

/// Opens a directory in order to remove its entries.
///
/// Applications leave directories that even their owner may not read or change, such as the cache of Go's modules.
/// Without root, they must be made writable first.
fn open_for_removal(parent: impl AsFd, name: impl Arg + Copy) -> Result<OwnedFd, Errno> {
    let directory = match open_directory(&parent, name) {
        Err(Errno::ACCESS) => {
            chmodat(&parent, name, Mode::RWXU, AtFlags::empty())?;
            open_directory(&parent, name)?
        }
        directory => directory?,
    };

    if !Mode::from_raw_mode(fstat(&directory)?.st_mode).contains(Mode::RWXU) {
        fchmod(&directory, Mode::RWXU)?;
    }

    Ok(directory)
}

fn open_directory(parent: impl AsFd, name: impl Arg) -> Result<OwnedFd, Errno> {
    openat(parent, name, OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

fn is_self_or_parent(name: &[u8]) -> bool {
    matches!(name, b"." | b"..")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use rustix::fs::mkdirat;

    /// Creates nested directories, deeper than any path can name.
    fn create_nested_directories(top: &Path, levels: usize) {
        let mut deepest = open_directory(CWD, top).unwrap();
        for _ in 0..levels {
            mkdirat(&deepest, "d", Mode::RWXU).unwrap();
            deepest = open_directory(&deepest, "d").unwrap();
        }
        openat(&deepest, "file", OFlags::CREATE | OFlags::WRONLY, Mode::RWXU).unwrap();
    }

    #[test]
    fn a_tree_of_fifteen_thousand_levels_is_removed() {
        // In memory, if possible: on a disk, this takes a minute.
        let memory = Path::new("/dev/shm");
        let temp_dir =
            if memory.is_dir() { tempfile::tempdir_in(memory).unwrap() } else { tempfile::tempdir().unwrap() };
        let target = temp_dir.path().join("doomed");
        fs::create_dir(&target).unwrap();
        create_nested_directories(&target, 15_000);

        // Less stack than any thread of the heart has.
        let path = target.clone();
        let removing = std::thread::Builder::new().stack_size(128 << 10).spawn(move || remove_if_present(&path));

        removing.unwrap().join().unwrap().unwrap();
        assert!(!target.exists());
    }

    #[test]
    fn read_only_directories_are_removed() {
        const NOBODY: u32 = 65_534;
        let temp_dir = tempfile::tempdir().unwrap();
        fs::set_permissions(temp_dir.path(), Permissions::from_mode(0o777)).unwrap();
        let target = temp_dir.path().join("doomed");

        let removing = std::thread::spawn(move || {
            // Root may do everything. This changes the user of this thread only.
            nix::unistd::setfsuid(nix::unistd::Uid::from_raw(NOBODY));
            fs::create_dir_all(target.join("cache/module/deep"))?;
            fs::write(target.join("cache/module/deep/file"), "")?;

            for (directory, mode) in
                [("cache/module/deep", 0o555), ("cache/module", 0o500), ("cache", 0o000), ("", 0o555)]
            {
                let permissions = Permissions::from_mode(mode);
                fs::set_permissions(target.join(directory), permissions)?;
            }

            remove_if_present(&target)?;
            target.try_exists()
        });

        assert!(!removing.join().unwrap().unwrap());
    }

    #[test]
    fn symlink_targets_are_not_removed() {
        let temp_dir = tempfile::tempdir().unwrap();
        let [outside, target] = ["outside", "doomed"].map(|name| temp_dir.path().join(name));
        fs::create_dir_all(outside.join("kept/deep")).unwrap();
        fs::write(outside.join("file"), "kept").unwrap();
        fs::create_dir_all(target.join("a/b/c")).unwrap();

        for link in ["link", "a/link", "a/b/link", "a/b/c/link"] {
            symlink(&outside, target.join(link)).unwrap();
        }
        symlink(outside.join("file"), target.join("a/file")).unwrap();
        let link = temp_dir.path().join("to-outside");
        symlink(&outside, &link).unwrap();

        remove_if_present(&target).unwrap();
        remove_if_present(&link).unwrap();

        assert!(!target.exists() && link.symlink_metadata().is_err());
        assert!(outside.join("kept/deep").is_dir());
        assert_eq!(fs::read_to_string(outside.join("file")).unwrap(), "kept");
    }

    #[test]
    fn removal_handles_collisions_with_its_temporary_names() {
        let temp_dir = tempfile::tempdir().unwrap();
        let target = temp_dir.path().join("doomed");
        for directory in [".removed-1/x/y", "a/b/c", "a/.removed-2/z", ".removed-4"] {
            fs::create_dir_all(target.join(directory)).unwrap();
        }
        fs::write(target.join(".removed-3"), "").unwrap();

        remove_if_present(&target).unwrap();
        remove_if_present(&target).unwrap();

        assert!(!target.exists());
    }
}
