//! The directories of a server's copies, and the locks that give each copy to one task at a time.
//!
//! ```text
//! DATA/copies/new-17.partial   order 17 is making a copy
//! DATA/copies/new-17           the complete copy, which is on the disk as a whole
//! DATA/copies/old-17           the data that was live until order 17
//! ROOM/new-17                  a copy in the node's room for reflinks, if it has one
//! SOCKETS/17                   the lock of these copies, and the socket of the one that is running
//! ```

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use common::server_copies::{CopyList, CopyPurpose, FileSwap, NewCopy, SideDatabase};
use host::{create_private_directory, directory_size, remove_if_present, sync_directory};
use rustix::fs::{CWD, FlockOperation, RenameFlags, flock, renameat_with};
use rustix::io::Errno;

use crate::runtimes::server::postgres::LIVE_DIRECTORY;
use crate::runtimes::server::side_server::{Clients, SideServerSpec};
use crate::runtimes::server::space::Reserve;
use crate::runtimes::server::{ServerSettings, variable};

/// The variable with the directory of the locks and sockets.
pub(crate) const SOCKETS_VARIABLE: &str = "SERVER_COPY_SOCKETS";
/// The variable with the server's directory in the room for reflinks, if the node has one.
pub(crate) const ROOM_VARIABLE: &str = "SERVER_COPY_ROOM";
/// The variable with the directory of a base.
pub(crate) const BASE_VARIABLE: &str = "SERVER_COPY_BASE";

/// The file in a data directory with the swap that was last prepared for it.
pub(super) const SWAP_FILE: &str = "paasmaker-swap.json";
/// The file next to a socket that tells its server to stop.
pub(super) const STOP_FILE: &str = "stop";
/// The time between two attempts to lock a copy.
pub(super) const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The longest wait for a copy to stop, or for an aborted task to end.
const LOCK_TIMEOUT: Duration = Duration::from_secs(600);
/// The size of an empty server, with its first log.
const EMPTY_SERVER_BYTES: u64 = 64 << 20;

/// The directories of a server's copies on this node.
pub(super) struct Places {
    pub(super) settings: ServerSettings,
    /// The directory on the live server's disk.
    own: PathBuf,
    room: Option<PathBuf>,
}

/// A copy that no other task works on, and that is not running.
pub(super) struct LockedCopy<'a> {
    pub(super) places: &'a Places,
    pub(super) copy: SideDatabase,
    lock: File,
}

impl Places {
    /// Finds the directories, and completes an exchange that was interrupted.
    pub(super) fn open() -> io::Result<Self> {
        // A task chooses its own programs, and opens no port.
        let settings = ServerSettings::from_environment(PathBuf::new(), 0, true)?;
        let places = Self::new(settings, env::var_os(ROOM_VARIABLE).map(PathBuf::from));
        places.name_replaced_data()?;
        Ok(places)
    }

    pub(super) fn new(settings: ServerSettings, room: Option<PathBuf>) -> Self {
        let own = settings.data.join("copies");
        Self { settings, own, room }
    }

    pub(super) fn live(&self) -> PathBuf {
        self.settings.data.join(LIVE_DIRECTORY)
    }

    pub(super) const fn has_room(&self) -> bool {
        self.room.is_some()
    }

    /// The path of a copy on the live server's disk.
    pub(super) fn own_path(&self, copy: SideDatabase) -> PathBuf {
        self.own.join(name(copy))
    }

    /// The swap that has made the live data live, if any has.
    pub(super) fn last_swap(&self) -> io::Result<Option<FileSwap>> {
        match fs::read(self.live().join(SWAP_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            // Damaged live data must not keep its copies from being used.
            json => Ok(serde_json::from_slice(&json?).ok()),
        }
    }

    /// After an exchange, the replaced data has the name of the copy. It must get its own name before anything else.
    pub(super) fn name_replaced_data(&self) -> io::Result<()> {
        let _names = match self.lock_names() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            lock => lock?,
        };
        let Some(FileSwap { from, keep }) = self.last_swap()? else {
            return Ok(());
        };
        let kept = self.own_path(SideDatabase::Kept(keep));
        if kept.try_exists()? {
            return Ok(());
        }

        match fs::rename(self.own_path(from), kept) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            renamed => renamed.and_then(|()| sync_directory(&self.own)),
        }
    }

    /// Takes the steps of an exchange backwards, so that a kill leaves a state that the exchange also passes. No server
    /// may use the live data.
    pub(super) fn undo_exchange(&self, FileSwap { from, keep }: FileSwap) -> io::Result<()> {
        let _names = self.lock_names()?;
        let copy = self.own_path(from);
        fs::rename(self.own_path(SideDatabase::Kept(keep)), &copy)?;
        sync_directory(&self.own)?;

        renameat_with(CWD, self.live(), CWD, &copy, RenameFlags::EXCHANGE)?;
        sync_directory(&self.settings.data)
    }

    /// Keeps other tasks from renaming the replaced data.
    fn lock_names(&self) -> io::Result<File> {
        let lock = File::open(&self.own)?;
        flock(&lock, FlockOperation::LockExclusive)?;
        Ok(lock)
    }

    fn parents(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.own).chain(&self.room)
    }

    /// The complete copies.
    pub(super) fn list(&self) -> io::Result<CopyList> {
        let mut copies = Vec::new();
        for parent in self.parents().filter(|parent| parent.exists()) {
            for entry in fs::read_dir(parent)? {
                let entry = entry?;
                let copy = entry.file_name().to_str().and_then(parse_name);
                copies.extend(copy.map(|copy| (copy, directory_size(&entry.path()))));
            }
        }
        Ok(CopyList { copies, last_swap: self.last_swap()? })
    }

    /// Locks a copy, unless another task has it.
    pub(super) fn try_lock(&self, copy: SideDatabase) -> io::Result<Option<LockedCopy<'_>>> {
        let directory = socket_directory(copy)?;
        create_private_directory(&directory)?;
        let lock = File::open(&directory)?;
        match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            // The last holder may have been killed in an exchange.
            Ok(()) => self.name_replaced_data().map(|()| Some(LockedCopy { places: self, copy, lock })),
            Err(Errno::WOULDBLOCK) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Locks a copy. If it is running, it stops, and its sessions end.
    pub(super) fn lock(&self, copy: SideDatabase) -> io::Result<LockedCopy<'_>> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(locked) = self.try_lock(copy)? {
                return Ok(locked);
            }
            File::create(socket_directory(copy)?.join(STOP_FILE))?;
            thread::park_timeout(LOCK_POLL_INTERVAL);
        }
        Err(io::Error::other("another task still uses the copy"))
    }

    /// The space that must stay free on the disk of a copy.
    pub(super) fn reserve(&self, data: &Path) -> Reserve {
        let is_in_room = self.room.as_ref().is_some_and(|room| data.starts_with(room));
        if is_in_room { Reserve::ROOM } else { Reserve::of_shared_disk(&self.settings.data) }
    }
}

impl LockedCopy<'_> {
    fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.places.parents().map(|parent| parent.join(name(self.copy)))
    }

    /// The directory of the complete copy.
    pub(super) fn complete_path(&self) -> io::Result<PathBuf> {
        self.paths().find(|path| path.exists()).ok_or_else(|| io::Error::other("the copy is missing on its machine"))
    }

    /// The directory of the incomplete copy, if there is one.
    pub(super) fn partial_path(&self) -> Option<PathBuf> {
        self.paths().map(|path| partial(&path)).find(|path| path.exists())
    }

    /// Replaces what an earlier attempt has left with an empty, incomplete copy. Fails unless its data fits, with
    /// `extra_bytes` for its log. The data needs no space where `is_shared` says that it shares its blocks.
    pub(super) fn begin(
        &self,
        new: &NewCopy,
        extra_bytes: u64,
        is_shared: impl Fn(&Path) -> bool,
    ) -> io::Result<PathBuf> {
        self.remove_files()?;
        let places = self.places;
        let check = |parent: &Path| {
            create_private_directory(parent)?;
            let data_bytes = if is_shared(parent) { 0 } else { new.bytes };
            let needed = data_bytes.saturating_add(extra_bytes).saturating_add(EMPTY_SERVER_BYTES);
            places.reserve(parent).check(parent, needed)
        };

        let parent = match &places.room {
            Some(room) if new.purpose != CopyPurpose::Swap && check(room).is_ok() => room,
            _ => check(&places.own).map(|()| &places.own)?,
        };
        let path = partial(&parent.join(name(self.copy)));
        create_private_directory(&path)?;
        Ok(path)
    }

    /// An empty, incomplete directory on the live server's disk, for other files of the same copy.
    pub(super) fn begin_replacement(&self) -> io::Result<PathBuf> {
        let path = partial(&self.places.own_path(self.copy));
        remove_if_present(&path)?;
        create_private_directory(&path)?;
        Ok(path)
    }

    /// Does work on an incomplete copy, and frees its space if that fails.
    pub(super) fn fill<T>(&self, path: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        work().inspect_err(|_| {
            // The first error is the one to report. The leader discards the copy too.
            remove_if_present(path).unwrap_or_default();
        })
    }

    /// Flushes an incomplete copy, and gives it its name. Returns the new path.
    pub(super) fn complete(&self, path: &Path) -> io::Result<PathBuf> {
        rustix::fs::syncfs(File::open(path)?)?;
        let complete = path.with_file_name(name(self.copy));
        fs::rename(path, &complete)?;
        sync_directory(&complete.join(".."))?;
        Ok(complete)
    }

    /// Describes the server of this copy.
    pub(super) fn server<'a>(
        &'a self,
        data: &'a Path,
        clients: Clients<'a>,
        settings: Vec<String>,
    ) -> SideServerSpec<'a> {
        SideServerSpec { data, lock: &self.lock, clients, reserve: self.places.reserve(data), settings }
    }

    /// Deletes the copy and its lock.
    pub(super) fn discard(self) -> io::Result<()> {
        self.remove_files()?;
        remove_if_present(&socket_directory(self.copy)?)
    }

    fn remove_files(&self) -> io::Result<()> {
        self.paths().try_for_each(|path| remove_copy(&path))
    }
}

/// Deletes a copy's directory. It is renamed first, so that no remains are ever taken for complete data.
pub(super) fn remove_copy(path: &Path) -> io::Result<()> {
    let leftover = partial(path);
    remove_if_present(&leftover)?;
    if path.try_exists()? {
        fs::rename(path, &leftover)?;
        sync_directory(&leftover.join(".."))?;
    }
    remove_if_present(&leftover)
}

/// The directory with the lock and the socket of a copy.
pub(super) fn socket_directory(copy: SideDatabase) -> io::Result<PathBuf> {
    Ok(Path::new(&variable(SOCKETS_VARIABLE)?).join(copy.number().to_string()))
}

fn partial(path: &Path) -> PathBuf {
    path.with_extension("partial")
}

fn name(copy: SideDatabase) -> String {
    match copy {
        SideDatabase::Loaded(number) => format!("new-{number}"),
        SideDatabase::Kept(number) => format!("old-{number}"),
    }
}

fn parse_name(name: &str) -> Option<SideDatabase> {
    match name.split_once('-')? {
        ("new", number) => number.parse().ok().map(SideDatabase::Loaded),
        ("old", number) => number.parse().ok().map(SideDatabase::Kept),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_copy_is_never_listed() {
        let complete = Path::new("new-17");

        assert_eq!(parse_name(&name(SideDatabase::Kept(17))), Some(SideDatabase::Kept(17)));
        assert_eq!(parse_name(complete.to_str().unwrap()), Some(SideDatabase::Loaded(17)));
        assert_eq!(parse_name(partial(complete).to_str().unwrap()), None);
    }
}
