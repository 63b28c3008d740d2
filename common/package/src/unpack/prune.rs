//! Moves unwanted entries out of a tree that commands have controlled. No link is followed.

use std::ffi::{CStr, OsStr};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, FileType, OFlags, flistxattr, fremovexattr, renameat, statat};
use rustix::io::Errno;

use super::super::contents::open_directory;

/// The most bytes of the names of a directory's extended attributes. With more, pruning fails.
const ATTRIBUTE_NAMES_MAX_BYTES: usize = 1024;

/// An entry of the tree.
pub(super) struct TreeEntry<'a> {
    pub(super) parent: &'a OwnedFd,
    pub(super) name: &'a CStr,
    pub(super) path: &'a Path,
    pub(super) is_directory: bool,
}

/// Returns true if an entry may stay. The entries of a directory that stays are checked next.
type Filter<'a> = dyn FnMut(&TreeEntry<'_>) -> io::Result<bool> + 'a;

/// Moves the entries that `may_stay` rejects to the empty directory `trash`. The remaining directories lose their ACLs
/// and other extended attributes.
pub(super) fn prune(tree: &Path, trash: &Path, may_stay: &mut Filter<'_>) -> io::Result<()> {
    let mut pruning = Pruning { trash: open_directory(CWD, trash, OFlags::NOFOLLOW)?, trash_count: 0 };
    pruning.visit(&open_directory(CWD, tree, OFlags::NOFOLLOW)?, Path::new(""), may_stay)
}

struct Pruning {
    trash: OwnedFd,
    trash_count: u64,
}

impl Pruning {
    fn visit(&mut self, directory: &OwnedFd, relative: &Path, may_stay: &mut Filter<'_>) -> io::Result<()> {
        remove_attributes(directory)?;

        for entry in Dir::read_from(directory)?.collect::<Result<Vec<_>, _>>()? {
            let name = entry.file_name();
            if matches!(name.to_bytes(), b"." | b"..") {
                continue;
            }

            let file_type = match entry.file_type() {
                FileType::Unknown => {
                    FileType::from_raw_mode(statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode)
                }
                listed => listed,
            };
            let is_directory = file_type == FileType::Directory;
            let path = relative.join(OsStr::from_bytes(name.to_bytes()));

            if !may_stay(&TreeEntry { parent: directory, name, path: &path, is_directory })? {
                self.trash_count += 1;
                renameat(directory, name, &self.trash, self.trash_count.to_string())?;
            } else if is_directory {
                self.visit(&open_directory(directory, name, OFlags::NOFOLLOW)?, &path, may_stay)?;
            }
        }
        Ok(())
    }
}

/// The labels of security modules stay, because they come from the system.
fn remove_attributes(directory: &OwnedFd) -> Result<(), Errno> {
    let mut buffer = [0; ATTRIBUTE_NAMES_MAX_BYTES];
    let length = match flistxattr(directory, &mut buffer) {
        Err(Errno::NOTSUP) => 0,
        listed => listed?,
    };

    buffer[..length]
        .split(|byte| *byte == 0)
        .filter(|name| !name.is_empty() && !name.starts_with(b"security."))
        .try_for_each(|name| fremovexattr(directory, name))
}
