//! Creates the volumes of an image. A new one starts with the image's files at its path and what instances have
//! written there. Later versions never change it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use common::application::image::Volume;
use common::application::keep::KeptPath;
use common::id::{InstanceId, VersionNumber};
use host::{create_private_directory, set_owner, sync_directory};
use package::ImageTree;
use rustix::fs::{CWD, OFlags, RenameFlags, renameat_with, syncfs};

use crate::instances::keep::recover::{FileWriter, Recovery};
use crate::sandbox::{descriptor_path, open_below};

/// A volume to create, and the instances whose files it starts with.
#[derive(Debug)]
pub(crate) struct NewVolume {
    pub(crate) volume: Volume,
    pub(crate) writers: Vec<FileWriter>,
    /// The writer whose version of a file is used.
    pub(crate) preferred: Option<InstanceId>,
    /// The kept files that the volume starts with.
    pub(crate) inherited: Option<InheritedFiles>,
}

/// A kept path of the previous release, whose files a new volume starts with.
#[derive(Debug)]
pub(crate) struct InheritedFiles {
    /// The directory that stores the kept paths.
    pub(crate) store: PathBuf,
    /// The path in that directory.
    pub(crate) path: KeptPath,
}

/// Renames a volume that an earlier update has left, because the kept files may have changed since. Blocks.
///
/// This happens once for each release: the new name exists afterwards, if only as an empty directory.
pub(crate) fn set_aside(volume: &Volume, store: &Path, release: VersionNumber) -> io::Result<()> {
    let earlier = store.join(format!("{}.before-{release}", volume.name));
    if earlier.symlink_metadata().is_ok() {
        return Ok(());
    }

    match fs::rename(store.join(&volume.name), &earlier) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::create_dir(&earlier)?;
            set_owner(&earlier, Some(store.metadata()?.uid()))?;
        }
        renamed => renamed?,
    }
    sync_directory(store)
}

/// Creates a volume in `store`, unless it exists. If the image has no such directory, the volume belongs to `user`.
/// Blocks.
pub(crate) fn create(new: &NewVolume, store: &Path, tree: &ImageTree, user: Option<u32>) -> io::Result<()> {
    let volume = &new.volume;
    let target = store.join(&volume.name);
    if target.symlink_metadata().is_ok() {
        return Ok(());
    }

    let mut recovery = Recovery::begin(store, user)?;
    recovery.preferred = new.preferred;
    let mut staged = recovery.files().join(volume.path.trim_start_matches('/'));
    create_private_directory(staged.parent().unwrap_or(store))?;
    if volume.is_file {
        staged = stage_file(new, &staged, tree, &mut recovery)?;
        set_owner(&staged, user)?;
    } else {
        stage_image_directory(volume, &staged, tree, user)?;
        stage_written_files(new, &staged, &mut recovery)?;
    }

    if recovery.set_aside().exists() {
        // The image may serve this directory, so the name cannot be guessed.
        let number = getrandom::u64().map_err(io::Error::other)?;
        set_owner(&recovery.set_aside(), user)?;
        fs::rename(recovery.set_aside(), staged.join(format!(".pm-not-carried-{number:x}")))?;
    }

    // After a power cut, the volume must be complete or missing.
    syncfs(File::open(store)?)?;
    renameat_with(CWD, &staged, CWD, &target, RenameFlags::NOREPLACE)?;
    sync_directory(store)?;
    recovery.finish()
}

/// Creates `staged` as a copy of the image's directory, or else as an empty directory that belongs to `user`.
fn stage_image_directory(volume: &Volume, staged: &Path, tree: &ImageTree, user: Option<u32>) -> io::Result<()> {
    match tree.resolve(Path::new(&volume.path), OFlags::DIRECTORY) {
        Ok(original) => copy(&descriptor_path(&original).join("."), staged)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            fs::create_dir(staged)?;
            fs::set_permissions(staged, fs::Permissions::from_mode(0o755))?;
            set_owner(staged, user)?;
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Adds the inherited files to `staged`, or else the changes of the instances.
fn stage_written_files(
    NewVolume { volume, writers, inherited, .. }: &NewVolume,
    staged: &Path,
    recovery: &mut Recovery,
) -> io::Result<()> {
    if let Some(InheritedFiles { store, path }) = inherited {
        recovery.copy_directory(&File::open(store)?, path.relative(), staged)?;
    } else if let Some(path) = volume.kept_path() {
        recovery.merge(writers, &path)?;
        // An instance that still runs may have replaced a directory with a link meanwhile.
        open_below(&File::open(recovery.files())?, path.relative(), OFlags::DIRECTORY)?;
    }
    Ok(())
}

/// Returns a new directory with the newest state of a file, which is first collected at `staged`.
fn stage_file(
    NewVolume { volume, writers, .. }: &NewVolume,
    staged: &Path,
    tree: &ImageTree,
    recovery: &mut Recovery,
) -> io::Result<PathBuf> {
    let path = volume.kept_path().ok_or(io::ErrorKind::InvalidFilename)?;
    match tree.resolve(path.path(), OFlags::PATH) {
        Ok(original) if original.metadata()?.is_file() => {
            let metadata = original.metadata()?;
            fs::copy(descriptor_path(&original), staged)?;
            lchown(staged, Some(metadata.uid()), Some(metadata.gid()))?;
        }
        Ok(_) => {
            return Err(io::Error::other(format!("{path} is not a file: add a slash to keep a directory")));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }

    recovery.merge(writers, &path)?;
    let directory = recovery.result().join("volume");
    fs::create_dir(&directory)?;
    // SQLite creates its journals here, and the program may have switched to any user.
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o777))?;

    // An instance that still runs may have replaced a directory with a link meanwhile.
    let parent = Path::new(".").join(path.relative().with_file_name(""));
    let parent = open_below(&File::open(recovery.files())?, &parent, OFlags::DIRECTORY)?;
    for entry in fs::read_dir(descriptor_path(&parent))? {
        let entry = entry?;
        fs::rename(entry.path(), directory.join(entry.file_name()))?;
    }

    Ok(directory)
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
