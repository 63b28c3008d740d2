//! Copies a tree, so that an instance has its own writable tree.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::time::{Duration, SystemTime};

use common::assignment::Subject;
use common::time::Timestamp;
use host::set_owner;
use rustix::fs::OFlags;

use super::pack::NO_TIME;

/// The time for files that have no time of their own. It is the same on every node, and later for a later version, so
/// that browsers that ask for changes get them.
pub fn time_of_deployment(subject: &Subject) -> SystemTime {
    subject.deployed.map_or_else(SystemTime::now, time_of_files)
}

/// The time for the files of a deployment at this time of the cluster.
pub fn time_of_files(deployed: Timestamp) -> SystemTime {
    // Whole seconds, as in packages. If the cluster's clock is ahead, the files would be from the future.
    let since_epoch = Duration::from_secs(deployed.0 / 1000);
    SystemTime::now().min(SystemTime::UNIX_EPOCH + since_epoch)
}

/// Copies the tree `from` to `to`, which must not exist, with modes, times and symbolic links.
///
/// Files without a time get `deployed`, and all files belong to `owner`, if an owner is given. Files share their blocks
/// with the original if the file system supports it (reflink), or else are copied inside the kernel. In both cases,
/// writing to the copy does not change the original.
///
/// # Errors
/// If something is unreadable or unwritable, or is not a file, directory or symbolic link. The caller must remove what
/// was copied so far.
pub fn copy_tree(from: &Path, to: &Path, deployed: SystemTime, owner: Option<u32>) -> io::Result<()> {
    fs::create_dir(to)?;

    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            copy_tree(&entry.path(), &target, deployed, owner)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(entry.path())?, &target)?;
            set_owner(&target, owner)?;
        } else if kind.is_file() {
            copy_file(&entry.path(), &target, deployed, owner)?;
        } else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                format!("{} is not a file, directory or link", entry.path().display()),
            ));
        }
    }

    let metadata = fs::metadata(from)?;
    let directory = File::open(to)?;
    directory.set_modified(modification_time(&metadata, deployed)?)?;
    set_owner(to, owner)?;
    // Set the mode last, so that directories without write permission can be filled first.
    directory.set_permissions(metadata.permissions())
}

pub(super) fn copy_file(from: &Path, to: &Path, deployed: SystemTime, owner: Option<u32>) -> io::Result<()> {
    let no_follow = i32::try_from(OFlags::NOFOLLOW.bits()).map_err(io::Error::other)?;
    let source = OpenOptions::new().read(true).custom_flags(no_follow).open(from)?;
    let metadata = source.metadata()?;
    let mode = metadata.permissions().mode();

    let target = OpenOptions::new().write(true).create_new(true).mode(mode).open(to)?;
    copy_content(&source, &target)?;

    target.set_modified(modification_time(&metadata, deployed)?)?;
    set_owner(to, owner)?;
    // The umask was applied to the mode at creation.
    target.set_permissions(fs::Permissions::from_mode(mode))
}

/// Fills an empty file with the content of another. They share their blocks if the file system supports it.
pub(super) fn copy_content(mut source: &File, mut target: &File) -> io::Result<()> {
    if rustix::fs::ioctl_ficlone(target, source).is_err() {
        // Uses copy_file_range, or plain reads if the kernel does not support it.
        io::copy(&mut source, &mut target)?;
    }
    Ok(())
}

fn modification_time(metadata: &fs::Metadata, deployed: SystemTime) -> io::Result<SystemTime> {
    if u64::try_from(metadata.mtime()) == Ok(NO_TIME) {
        return Ok(deployed);
    }
    metadata.modified()
}
