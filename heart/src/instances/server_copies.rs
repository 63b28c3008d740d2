//! The node's directories for the copies of managed PostgreSQL servers: mounts them, and deletes old bases.
//!
//! ```text
//! copies/SERVER/base    the server's base
//! copies/SERVER/room    copies that are clones of it, if `copies` is a file system of its own
//! copies.img            that file system, if `pm node room` has made it
//! copy-sockets/SERVER   the locks and sockets of all its copies
//! ```
//! Other copies are in the server's data directory.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use common::id::ApplicationId;
use common::server_copies::CopyAccess;
use host::{create_private_directory, set_owner};

use crate::machine::directories::Directories;
use crate::machine::disk_usage::{disk_fill, entries};
use crate::runtimes::server::copies::{
    BASE_LIFETIME, BASE_VARIABLE, ROOM_VARIABLE, SOCKETS_VARIABLE, delete_base, last_use,
};
use crate::sandbox::Mount;

const BASE_DIRECTORY: &str = "base";
const ROOM_DIRECTORY: &str = "room";
/// The parent of the mounts in a sandbox.
const MOUNTS: &str = "/run/paasmaker/copies";

/// The directories that a task on a server's copies sees, by the variables that name them.
#[derive(Debug)]
pub(crate) struct CopyDirectories(BTreeMap<&'static str, Mount>);

impl CopyDirectories {
    /// Creates the directories that the task may change, for its user.
    pub(crate) fn create(
        directories: &Directories,
        server: ApplicationId,
        access: CopyAccess,
        user: Option<u32>,
    ) -> io::Result<Self> {
        let writable = |path: PathBuf, name: &str| {
            create_private_directory(&path)?;
            fs::set_permissions(&path, Permissions::from_mode(0o755))?;
            set_owner(&path, user)?;
            io::Result::Ok(Mount::write(path, Path::new(MOUNTS).join(name)))
        };
        let readable = |path: PathBuf, name: &str| Mount::read(path, Path::new(MOUNTS).join(name));
        let base = |server| directories.copies(server).join(BASE_DIRECTORY);
        let sockets = directories.copy_sockets(server);

        let mut mounts = BTreeMap::new();
        match access {
            CopyAccess::Sockets => return Ok(Self(BTreeMap::from([(SOCKETS_VARIABLE, readable(sockets, "sockets"))]))),
            CopyAccess::Base => {
                mounts.insert(BASE_VARIABLE, writable(base(server), BASE_DIRECTORY)?);
            }
            CopyAccess::Files { base_of } => {
                mounts.insert(SOCKETS_VARIABLE, writable(sockets, "sockets")?);
                match base_of {
                    Some(other) => drop(mounts.insert(BASE_VARIABLE, readable(base(other), BASE_DIRECTORY))),
                    None if base(server).exists() => {
                        mounts.insert(BASE_VARIABLE, writable(base(server), BASE_DIRECTORY)?);
                    }
                    None => {}
                }
            }
        }

        if host::check_mounted(&directories.all_copies()).is_ok() {
            // The root of a new file system is readable for everyone.
            fs::set_permissions(directories.all_copies(), Permissions::from_mode(0o700))?;
            mounts.insert(ROOM_VARIABLE, writable(directories.copies(server).join(ROOM_DIRECTORY), ROOM_DIRECTORY)?);
        }
        Ok(Self(mounts))
    }

    /// Names the directories for a process in a sandbox, and returns their mounts.
    pub(crate) fn mount(self, environment: &mut BTreeMap<String, String>) -> impl Iterator<Item = Mount> + use<> {
        self.set_variables(environment, |mount| &mount.inside);
        self.0.into_values()
    }

    /// Names the directories for a process without a sandbox.
    pub(crate) fn use_host_paths(&self, environment: &mut BTreeMap<String, String>) {
        self.set_variables(environment, |mount| &mount.outside);
    }

    fn set_variables(&self, environment: &mut BTreeMap<String, String>, path_of: fn(&Mount) -> &PathBuf) {
        for (variable, mount) in &self.0 {
            environment.insert((*variable).to_owned(), path_of(mount).to_string_lossy().into_owned());
        }
    }
}

/// The place of a node's room for reflinks, whether or not it has one.
#[derive(Debug)]
pub struct Room(Directories);

impl Room {
    /// The room of the heart with this data directory.
    pub const fn of(data_dir: PathBuf) -> Self {
        Self(Directories::new(data_dir))
    }

    /// The mount point.
    pub fn path(&self) -> PathBuf {
        self.0.all_copies()
    }

    /// The file with its file system.
    pub fn image(&self) -> PathBuf {
        self.0.room_image()
    }

    /// True if the heart uses it.
    pub fn is_mounted(&self) -> bool {
        host::check_mounted(&self.path()).is_ok()
    }

    /// Deletes all bases. Blocks.
    ///
    /// # Errors
    /// With `WouldBlock` while a base is in use.
    pub fn delete_bases(&self) -> io::Result<()> {
        self.server_directories(BASE_DIRECTORY)?.iter().try_for_each(|base| delete_base(base))
    }

    /// The number of its copies, including those that are being made.
    ///
    /// # Errors
    /// If a directory cannot be read.
    pub fn count_copies(&self) -> io::Result<usize> {
        let directories = self.server_directories(ROOM_DIRECTORY)?;
        directories.iter().map(|directory| fs::read_dir(directory).map(Iterator::count)).sum()
    }

    /// Keeps running tasks from beginning a copy in it. An unmount would not stop them, because each has a mount.
    ///
    /// # Errors
    /// If it has a copy.
    pub fn close(&self) -> io::Result<()> {
        self.server_directories(ROOM_DIRECTORY)?.iter().try_for_each(fs::remove_dir)
    }

    /// The directory with this name of each server that has one.
    fn server_directories(&self, name: &str) -> io::Result<Vec<PathBuf>> {
        let servers = match fs::read_dir(self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            servers => servers?,
        };

        let mut directories = Vec::new();
        for server in servers {
            let server = server?;
            let directory = server.path().join(name);
            if server.file_type()?.is_dir() && directory.try_exists()? {
                directories.push(directory);
            }
        }
        Ok(directories)
    }
}

/// Deletes the bases that have been unused for a week, and while their disk is crowded, those that were used longest
/// ago. Blocks.
pub(crate) fn trim_bases(directories: &Directories) {
    let parent = directories.all_copies();
    let mut bases: Vec<_> = entries(&parent)
        .map(|(_, path)| path.join(BASE_DIRECTORY))
        .filter_map(|base| Some((last_use(&base)?, base)))
        .collect();
    bases.sort();

    for (age, base) in bases.into_iter().rev() {
        if age < BASE_LIFETIME && disk_fill(&parent).excess() == 0 {
            return;
        }
        match delete_base(&base) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                tracing::warn!(%error, base = %base.display(), "could not delete the base of a database's copies");
            }
            Ok(()) | Err(_) => {}
        }
    }
}
