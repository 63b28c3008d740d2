//! Mounts kept directories over their paths in the package.
//!
//! The application controls both ends, and may change them at any time. So each is opened in a way that cannot leave
//! its tree, and the mount is made between the descriptors.

use std::fs::File;
use std::io;

use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use serde::{Deserialize, Serialize};

use super::build::bind;
use super::{descriptor_path, with_context};

/// The kept directories of a sandbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptMounts {
    /// The directory on the node that stores them.
    pub store: PathBuf,
    /// Their paths, both in the store and in the package.
    pub directories: Vec<PathBuf>,
}

impl KeptMounts {
    /// Mounts the directories in the package at `home`.
    pub(super) fn mount(&self, home: &Path) -> io::Result<()> {
        let store = File::open(&self.store)?;
        let home = File::open(home)?;
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;

        for path in &self.directories {
            let mount = || -> io::Result<()> {
                let source = open_below(&store, path, flags)?;
                let target = File::from(openat2(&home, path, flags, Mode::empty(), resolve)?);
                Ok(bind(&descriptor_path(&source), &descriptor_path(&target))?)
            };
            mount().map_err(with_context(&format!("the kept directory {}", path.display())))?;
        }
        Ok(())
    }
}

/// Opens a path in a directory that an application can change, without following any link.
pub(crate) fn open_below(root: &File, path: &Path, flags: OFlags) -> rustix::io::Result<File> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    openat2(root, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve).map(File::from)
}
