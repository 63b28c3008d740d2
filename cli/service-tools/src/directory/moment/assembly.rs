//! Builds a copy: first the bytes of its files, and at the end their names and attributes.

use std::collections::HashMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags, lsetxattr, mknodat, utimensat,
};

use super::{Block, Entry};
use crate::directory::archive::check_space;

/// An incomplete copy.
pub(super) struct Assembly {
    target: PathBuf,
    /// The directory next to it that has the files by number.
    numbered: PathBuf,
}

impl Assembly {
    /// Begins a copy in a directory that does not exist yet.
    pub(super) fn new(target: &Path) -> io::Result<Self> {
        let numbered = target.with_extension("numbered");
        fs::create_dir(&numbered)?;
        fs::create_dir(target)?;
        Ok(Self {
            target: target.to_owned(),
            numbered,
        })
    }

    pub(super) fn write(&self, block: Block, bytes: &[u8]) -> io::Result<()> {
        let file = self.open(block.file)?;
        check_space(&file).map_err(|error| io::Error::other(error.reason))?;
        file.write_all_at(bytes, block.offset)
    }

    /// Completes the copy with the entries of the last pass.
    pub(super) fn finish(self, entries: &[Entry]) -> io::Result<()> {
        let mut named: HashMap<usize, PathBuf> = HashMap::new();
        let mut created = Vec::new();
        for entry in entries {
            let name = Path::new(&entry.path);
            if !name
                .components()
                .all(|part| matches!(part, Component::CurDir | Component::Normal(_)))
            {
                return Err(io::Error::other("a file is outside its directory"));
            }
            let path = self.target.join(name);
            if let Some(first) = named.get(&entry.file) {
                fs::hard_link(first, path)?;
                continue;
            }
            self.create(entry, &path)?;
            named.insert(entry.file, path.clone());
            created.push((entry, path));
        }
        // Directories come last, because their modes may forbid the rest.
        for (entry, path) in created.iter().rev() {
            set_attributes(entry, path)?;
        }
        fs::remove_dir_all(self.numbered)
    }

    fn create(&self, entry: &Entry, path: &Path) -> io::Result<()> {
        match (FileType::from_raw_mode(entry.mode), &entry.target) {
            (_, Some(target)) => symlink(target, path),
            (FileType::Directory, None) => fs::create_dir_all(path),
            (FileType::RegularFile, None) => {
                self.open(entry.file)?.set_len(entry.size)?;
                fs::rename(self.numbered.join(entry.file.to_string()), path)
            }
            (kind, None) => Ok(mknodat(CWD, path, kind, Mode::RWXU, 0)?),
        }
    }

    fn open(&self, file: usize) -> io::Result<File> {
        let path = self.numbered.join(file.to_string());
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
    }
}

fn set_attributes(entry: &Entry, path: &Path) -> io::Result<()> {
    // With volumes, this runs as root of a user namespace. Otherwise, all files belong to the application's user.
    if rustix::process::geteuid().is_root() {
        lchown(path, Some(entry.owner.0), Some(entry.owner.1))?;
    }
    // An ACL sets the mode, which may forbid setting the others.
    let mut attributes: Vec<_> = entry.attributes.iter().collect();
    attributes.sort_by_key(|(name, _)| name.starts_with(b"system."));
    for (name, value) in attributes {
        lsetxattr(path, name.as_slice(), value, XattrFlags::empty())?;
    }
    if entry.target.is_none() {
        fs::set_permissions(path, Permissions::from_mode(entry.mode))?;
    }
    let time = Timespec {
        tv_sec: entry.modified.0,
        tv_nsec: entry.modified.1,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
}
