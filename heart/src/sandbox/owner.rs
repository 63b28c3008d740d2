//! Gives an application's files to its user.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use host::set_owner;

/// Gives everything in a directory to a user, if the directory has another owner: the node's range of users may have
/// changed since it was created.
pub(crate) fn chown_all(directory: &Path, user: Option<u32>) -> io::Result<()> {
    let owner = fs::metadata(directory)?.uid();
    if user.is_none_or(|user| user == owner) {
        return Ok(());
    }
    if owner >= super::FIRST_OFFSET {
        // The application has changed the owner itself, and may be changing the paths below too.
        return set_owner(directory, user);
    }

    let mut unvisited = vec![directory.to_owned()];
    while let Some(directory) = unvisited.pop() {
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                unvisited.push(entry.path());
            }
            // The other users of images do not depend on the node's configuration.
            if !(super::FIRST_OFFSET..).contains(&entry.metadata()?.uid()) {
                set_owner(&entry.path(), user)?;
            }
        }
    }

    // The directory comes last, so that an interrupted run starts over.
    set_owner(directory, user)
}
