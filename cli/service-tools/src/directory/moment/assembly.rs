//! Builds a copy: first the bytes of its files, and at the end their names and attributes.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use common::api::disks::{DiskFill, LOW_FREE_BYTES};
use common::assignment::DISK_RESERVE_BYTES;
use common::size::ByteSize;
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, FileType, Mode, Timespec, Timestamps, XattrFlags, fallocate, lsetxattr, mknodat,
    utimensat,
};

use super::{Block, Entry};

/// The permissions of a file until it has a name.
const WRITABLE_MODE: u32 = 0o600;

/// The files of a copy, by number.
pub(super) struct Assembly {
    numbered: PathBuf,
}

impl Assembly {
    pub(super) fn new(numbered: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&numbered)?;
        Ok(Self { numbered })
    }

    /// Fails before the disk is full.
    pub(super) fn write_if_room(&self, block: Block, bytes: &[u8]) -> io::Result<()> {
        check_room(&self.numbered, 0)?;
        self.write(block, bytes)
    }

    pub(super) fn write(&self, block: Block, bytes: &[u8]) -> io::Result<()> {
        let file = self.open(block.file)?;
        let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        // Not every file system supports punching holes.
        if bytes.iter().all(|byte| *byte == 0) && fallocate(&file, hole, block.offset, bytes.len() as u64).is_ok() {
            return Ok(());
        }
        file.write_all_at(bytes, block.offset)
    }

    /// Gives the files among these entries their sizes.
    pub(super) fn set_sizes<'a>(&self, entries: impl IntoIterator<Item = &'a Entry>) -> io::Result<()> {
        for entry in entries.into_iter().filter(|entry| entry.is_file()) {
            self.open(entry.file)?.set_len(entry.size)?;
        }
        Ok(())
    }

    /// Deletes the files that have no entry.
    pub(super) fn retain(&self, entries: &[Entry]) -> io::Result<()> {
        let wanted: HashSet<PathBuf> =
            entries.iter().filter(|entry| entry.is_file()).map(|entry| self.path(entry.file)).collect();
        for file in fs::read_dir(&self.numbered)? {
            let path = file?.path();
            if !wanted.contains(&path) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    /// Fills an empty directory with the entries, in which each directory precedes its content. The files get hard
    /// links, so that the numbered copy stays complete if linking is interrupted.
    pub(super) fn link(&self, target: &Path, entries: &[Entry]) -> io::Result<()> {
        let mut first_paths: HashMap<usize, PathBuf> = HashMap::new();
        let mut created = Vec::new();
        for entry in entries {
            let name = Path::new(&entry.path);
            if !name.components().all(|part| matches!(part, Component::CurDir | Component::Normal(_))) {
                return Err(io::Error::other("a file is outside its directory"));
            }

            let path = target.join(name);
            if let Some(first) = first_paths.get(&entry.file) {
                fs::hard_link(first, path)?;
                continue;
            }
            self.create(entry, &path)?;
            first_paths.insert(entry.file, path.clone());
            created.push((entry, path));
        }

        // Directories come last, because their modes may forbid changes to their content.
        for (entry, path) in created.iter().rev() {
            set_attributes(entry, path)?;
        }
        Ok(())
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        host::remove_if_present(&self.numbered)
    }

    fn create(&self, entry: &Entry, path: &Path) -> io::Result<()> {
        match (FileType::from_raw_mode(entry.mode), &entry.target) {
            (_, Some(target)) => symlink(target, path),
            (FileType::Directory, None) => fs::create_dir_all(path),
            (FileType::RegularFile, None) => {
                if !entry.attributes.is_empty() {
                    self.open(entry.file)?;
                }
                fs::hard_link(self.path(entry.file), path)
            }
            (kind, None) => Ok(mknodat(CWD, path, kind, Mode::RWXU, 0)?),
        }
    }

    fn path(&self, file: usize) -> PathBuf {
        self.numbered.join(file.to_string())
    }

    /// Opens a file, and makes it writable: an interrupted `link` may have given it its final mode.
    fn open(&self, file: usize) -> io::Result<File> {
        let path = self.path(file);
        let mut options = File::options();
        options.write(true).create(true).truncate(false);
        match options.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                fs::set_permissions(&path, Permissions::from_mode(WRITABLE_MODE))?;
                options.open(&path)
            }
            opened => opened,
        }
    }
}

/// The bytes that copies may take on the disk of a directory. They leave enough for the databases on that disk.
pub(super) fn room_in(directory: &Path) -> u64 {
    let Some((disk, free)) = host::byte_space(directory).zip(host::free_bytes(directory)) else {
        return u64::MAX;
    };
    let margin = DiskFill { used: disk.used, free: disk.free }.margin();
    free.saturating_sub(margin.clamp(DISK_RESERVE_BYTES, LOW_FREE_BYTES))
}

/// Fails unless the disk of a directory can take this many bytes, and still has its reserve.
pub(in crate::directory) fn check_room(directory: &Path, bytes: u64) -> io::Result<()> {
    check_fits(bytes, room_in(directory))
}

pub(super) fn check_fits(bytes: u64, room: u64) -> io::Result<()> {
    if bytes < room {
        return Ok(());
    }

    let sizes = format!(": they need {}, and it can spare {}", ByteSize(bytes), ByteSize(room));
    let sizes = if bytes > 0 { sizes.as_str() } else { "" };
    let reason = format!("the disk of the machine that receives them is too full{sizes}");
    Err(io::Error::new(io::ErrorKind::StorageFull, reason))
}

fn set_attributes(entry: &Entry, path: &Path) -> io::Result<()> {
    // With volumes, this runs as root of a user namespace. Otherwise, all files belong to the application's user.
    if rustix::process::geteuid().is_root() {
        lchown(path, Some(entry.owner.0), Some(entry.owner.1))?;
    }

    // An ACL sets the mode, which may forbid setting the other attributes.
    let mut attributes: Vec<_> = entry.attributes.iter().collect();
    attributes.sort_by_key(|(name, _)| name.starts_with(b"system."));
    for (name, value) in attributes {
        lsetxattr(path, name.as_slice(), value, XattrFlags::empty())?;
    }

    if entry.target.is_none() {
        fs::set_permissions(path, Permissions::from_mode(entry.mode))?;
    }

    let time = Timespec { tv_sec: entry.modified.0, tv_nsec: entry.modified.1 };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
