//! A file system that a test can fill.

use std::path::{Path, PathBuf};

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use tempfile::TempDir;

/// A small file system in memory, which needs [`ROOT`](crate::need::ROOT). Its methods panic if mounting fails.
#[derive(Debug)]
pub struct SmallDisk {
    path: PathBuf,
    directory: Option<TempDir>,
}

impl SmallDisk {
    /// Mounts a disk on a temporary directory.
    pub fn new(bytes: usize) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let mut disk = Self::mount(directory.path(), bytes);
        disk.directory = Some(directory);
        disk
    }

    /// Mounts a disk on an existing directory.
    pub fn mount(path: &Path, bytes: usize) -> Self {
        mount_tmpfs(path, bytes, MsFlags::empty());
        Self { path: path.to_owned(), directory: None }
    }

    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Changes its size.
    pub fn resize(&self, bytes: usize) {
        mount_tmpfs(&self.path, bytes, MsFlags::MS_REMOUNT);
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Unmount lazily, because a process that is being killed may still have a file open.
        let result = umount2(&self.path, MntFlags::MNT_DETACH);
        assert!(result.is_ok() || std::thread::panicking(), "{result:?}");
    }
}

fn mount_tmpfs(path: &Path, bytes: usize, flags: MsFlags) {
    let options = format!("size={bytes}");
    mount(Some("tmpfs"), path, Some("tmpfs"), flags, Some(&*options)).expect("root can mount a tmpfs");
}
