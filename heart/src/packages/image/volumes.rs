//! Creates the volumes of an image. A new one starts with the image's files at its path, and later versions never
//! change it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::Path;

use common::application::image::Volume;
use host::{create_private_directory, remove_if_present, set_owner, sync_directory};
use package::ImageTree;
use rustix::fs::{CWD, OFlags, RenameFlags, renameat_with, syncfs};

use crate::sandbox::descriptor_path;

/// The directory next to the service in which a volume is filled. Only the heart can enter it.
const STAGING_DIR: &str = "@filling";

/// Creates a volume in `store`, unless it exists. If the image has no such directory, it is empty and belongs to
/// `user`. Blocks.
pub(crate) fn create(
    volume: &Volume,
    store: &Path,
    tree: &ImageTree,
    user: Option<u32>,
) -> io::Result<()> {
    let target = store.join(&volume.name);
    if target.symlink_metadata().is_ok() {
        return Ok(());
    }
    let staging = store.with_file_name(STAGING_DIR);
    remove_if_present(&staging)?;
    create_private_directory(&staging)?;
    let staged = staging.join("volume");
    match tree.resolve(Path::new(&volume.path), OFlags::DIRECTORY) {
        Ok(original) => copy(&descriptor_path(&original).join("."), &staged)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::create_dir(&staged)?;
            fs::set_permissions(&staged, fs::Permissions::from_mode(0o755))?;
            set_owner(&staged, user)?;
        }
        Err(error) => return Err(error),
    }
    // After a power cut, it must be complete or missing.
    syncfs(File::open(&staging)?)?;
    renameat_with(CWD, &staged, CWD, &target, RenameFlags::NOREPLACE)?;
    sync_directory(store)?;
    fs::remove_dir(staging)
}

/// Copies a file, a link or a directory with its owners, modes and times.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = from.symlink_metadata()?;
    if metadata.is_symlink() {
        symlink(fs::read_link(from)?, to)?;
    } else if metadata.is_dir() {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            copy(&entry.path(), &to.join(entry.file_name()))?;
        }
    } else if metadata.is_file() {
        fs::copy(from, to)?;
    } else {
        return Ok(());
    }
    lchown(to, Some(metadata.uid()), Some(metadata.gid()))?;
    if metadata.is_symlink() {
        return Ok(());
    }
    File::open(to)?.set_modified(metadata.modified()?)?;
    fs::set_permissions(to, metadata.permissions())
}
