//! The copy that a machine has received. A new copy replaces it only when all changes are on the disk.
//!
//! ```text
//! files/7, index     the last complete copy: the bytes by number, and the names
//! changes.partial    changes that are arriving; new files go straight to `files`, where no name leads to them yet
//! changes            all changes have arrived, and are being applied
//! tree.partial       the copy is getting its names
//! tree               the copy with its names, whose directories are becoming the live ones
//! installed          was `tree` until all of them were live
//! full               the disk was too full for the last changes
//! wanted             another process waits for the lock
//! ```
//! If a process is killed, these names tell the next process where to continue.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File, TryLockError};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use host::{remove_file_if_present, remove_if_present};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::assembly::{Assembly, check_fits, check_room, room_in};
use super::stream::{CopyHead, Greeting, Message, new_id, read, replace_file, write, write_block};
use super::{BLOCK_BYTES, Entry};
use crate::directory::kept::sync;

const FILES_DIRECTORY: &str = "files";
const INDEX_FILE: &str = "index";
const PARTIAL_CHANGES_FILE: &str = "changes.partial";
const CHANGES_FILE: &str = "changes";
const PARTIAL_TREE_DIRECTORY: &str = "tree.partial";
const TREE_DIRECTORY: &str = "tree";
const INSTALLED_DIRECTORY: &str = "installed";
/// The ID of the copy in `tree` or `installed`.
const TREE_ID: &str = "tree.id";
const FULL_MARKER: &str = "full";
const WANTED_MARKER: &str = "wanted";
/// The time between two attempts to get the lock, and the silence after which a receiver gives the lock up.
const LOCK_INTERVAL: Duration = Duration::from_millis(100);

/// A received copy, locked for one process at a time.
pub(in crate::directory) struct StoredCopy {
    root: PathBuf,
    directory: File,
    /// The copy may take the room on the disk divided by this number.
    room_divisor: u64,
}

/// The input of a receiver. It fails if it is silent while another process waits for the copy, because its leader is
/// probably lost. The connection would only time out after half a minute.
struct YieldingInput<F> {
    input: F,
    marker: PathBuf,
}

impl<F: AsFd> Read for YieldingInput<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let timeout = Timespec::try_from(LOCK_INTERVAL).map_err(io::Error::other)?;
        while poll(&mut [PollFd::new(&self.input, PollFlags::IN)], Some(&timeout))? == 0 {
            if self.marker.exists() {
                return Err(io::Error::other("another task has taken over the copy"));
            }
        }
        Ok(rustix::io::read(&self.input, buffer)?)
    }
}

impl StoredCopy {
    pub(in crate::directory) fn open(root: &Path) -> io::Result<Self> {
        fs::create_dir_all(root)?;
        let copy = Self { root: root.to_owned(), directory: File::open(root)?, room_divisor: 1 };
        copy.lock()?;
        if copy.has(CHANGES_FILE) {
            copy.apply_changes()?;
        }
        Ok(copy)
    }

    /// Gets the lock, and makes a receiver that only waits for its input give it up.
    #[expect(clippy::disallowed_methods, reason = "the client has no runtime")]
    fn lock(&self) -> io::Result<()> {
        loop {
            match self.directory.try_lock() {
                Ok(()) => return remove_file_if_present(&self.path(WANTED_MARKER)),
                Err(TryLockError::WouldBlock) => {
                    // Without the marker, as on a full disk, the receiver ends when its connection times out.
                    File::create(self.path(WANTED_MARKER)).ok();
                    std::thread::sleep(LOCK_INTERVAL);
                }
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
    }

    /// Makes the copy refuse more than half of the room on the disk, because the live data needs it more.
    pub(in crate::directory) fn leaving_half(self) -> Self {
        Self { room_divisor: 2, ..self }
    }

    /// The input for [`Self::receive`], which ends if another process needs the copy.
    pub(in crate::directory) fn yielding(&self, input: impl AsFd) -> impl BufRead {
        BufReader::new(YieldingInput { input, marker: self.path(WANTED_MARKER) })
    }

    /// Deletes everything.
    pub(in crate::directory) fn clear(&self) -> io::Result<()> {
        fs::read_dir(&self.root)?.try_for_each(|entry| remove_if_present(&entry?.path()))
    }

    /// Receives a newer copy. If that fails, the present copy stays.
    pub(in crate::directory) fn receive(&self, input: impl BufRead, output: impl Write) -> io::Result<()> {
        remove_if_present(&self.path(PARTIAL_TREE_DIRECTORY))?;
        self.drop_arrivals()?;

        let received = self.receive_changes(input, output);
        if received.is_ok() {
            remove_file_if_present(&self.path(FULL_MARKER))?;
        }

        match received {
            Ok(true) => {
                self.rename(PARTIAL_CHANGES_FILE, CHANGES_FILE)?;
                self.apply_changes()
            }
            Ok(false) => fs::remove_file(self.path(PARTIAL_CHANGES_FILE)),
            Err(error) => {
                self.drop_arrivals()?;
                if host::is_full(&error) {
                    // Without the marker, the next round only finds the limit in the same way.
                    File::create(self.path(FULL_MARKER)).ok();
                }
                Err(error)
            }
        }
    }

    /// Writes the changes to the disk. Returns false if there are none.
    fn receive_changes(&self, mut input: impl BufRead, mut output: impl Write) -> io::Result<bool> {
        let base = self.read_index(read::<CopyHead>)?;
        let mut changes = BufWriter::new(File::create(self.path(PARTIAL_CHANGES_FILE))?);
        // After a power cut, this name must show that there may be new files.
        self.directory.sync_all()?;

        let files = self.open_assembly()?;
        let mut bytes = Vec::new();
        writeln!(output, "{}", serde_json::to_string(&Greeting { base, was_full: Some(self.has(FULL_MARKER)) })?)?;

        loop {
            output.flush()?;
            if input.fill_buf()?.is_empty() {
                return Err(io::Error::other("the other machine stopped sending"));
            }

            match next_message(&mut input, &mut bytes)? {
                Message::Block(block, _) if block.file >= base.next => {
                    files.write_if_room(block, &bytes)?;
                }
                Message::Block(block, _) => {
                    check_room(&self.root, 0)?;
                    write_block(&mut changes, block, &bytes)?;
                }
                Message::CaughtUp => {
                    sync(&self.root)?;
                    writeln!(output, "caught up")?;
                }
                Message::Size(bytes) => check_fits(bytes, room_in(&self.root) / self.room_divisor)?,
                Message::Unchanged => return Ok(false),
                end @ Message::End(_) => {
                    write(&mut changes, &end)?;
                    // Applying the changes may grow the files by the size of the changes.
                    check_room(&self.root, changes.into_inner()?.metadata()?.len())?;
                    // The input only ends if the sender has succeeded, which includes flushing its own disk.
                    input.read_to_end(&mut bytes)?;
                    sync(&self.root)?;
                    return Ok(true);
                }
                message => write(&mut changes, &message)?,
            }
        }
    }

    /// Deletes what a copy that was never completed has left.
    fn drop_arrivals(&self) -> io::Result<()> {
        if self.has(PARTIAL_CHANGES_FILE) {
            self.open_assembly()?.retain(&self.read_entries()?)?;
            sync(&self.root)?;
            fs::remove_file(self.path(PARTIAL_CHANGES_FILE))?;
        }
        Ok(())
    }

    /// Makes the complete changes part of the copy. This can be repeated safely.
    fn apply_changes(&self) -> io::Result<()> {
        // Until now, an installed copy that the cluster never used was the last complete one.
        remove_if_present(&self.path(INSTALLED_DIRECTORY))?;

        let mut names: BTreeMap<PathBuf, Entry> =
            self.read_entries()?.into_iter().map(|entry| (PathBuf::from(&entry.path), entry)).collect();
        let mut changes = BufReader::new(File::open(self.path(CHANGES_FILE))?);
        let files = self.open_assembly()?;
        let mut changed_files = HashSet::new();
        let mut bytes = Vec::new();

        let head = loop {
            match next_message(&mut changes, &mut bytes)? {
                Message::Reset => names.clear(),
                Message::Block(block, _) => {
                    changed_files.insert(block.file);
                    files.write(block, &bytes)?;
                }
                Message::Entry(entry) => {
                    changed_files.insert(entry.file);
                    names.insert(PathBuf::from(&entry.path), entry);
                }
                Message::Removed(path) => {
                    names.remove(Path::new(&path));
                }
                Message::End(head) => break head,
                Message::CaughtUp | Message::Unchanged | Message::Size(_) => {}
            }
        };

        let entries: Vec<Entry> = names.into_values().collect();
        files.set_sizes(entries.iter().filter(|entry| changed_files.contains(&entry.file)))?;
        files.retain(&entries)?;

        replace_file(&self.path(INDEX_FILE), |file| write(file, &head).and_then(|()| write(file, &entries)))?;
        sync(&self.root)?;
        fs::remove_file(self.path(CHANGES_FILE))?;
        self.directory.sync_all()
    }

    /// True if the copy has its names, and is not installed completely.
    pub(in crate::directory) fn has_tree(&self) -> bool {
        self.has(TREE_DIRECTORY)
    }

    /// Links the copy's files into a directory tree if necessary, and returns the tree's path. Returns `None` if the
    /// copy is already installed.
    pub(in crate::directory) fn tree(&self) -> io::Result<Option<PathBuf>> {
        if !self.has(TREE_DIRECTORY) && !self.has(INSTALLED_DIRECTORY) {
            if !self.has(INDEX_FILE) {
                return Err(io::Error::other("this machine does not have the copy"));
            }
            self.open_assembly()?.link(&self.begin_tree()?, &self.read_entries()?)?;
            self.complete_tree()?;
        }

        remove_if_present(&self.path(INDEX_FILE))?;
        remove_if_present(&self.path(FILES_DIRECTORY))?;
        Ok(self.has(TREE_DIRECTORY).then(|| self.path(TREE_DIRECTORY)))
    }

    /// Returns an empty directory for the copy with its names.
    pub(in crate::directory) fn begin_tree(&self) -> io::Result<PathBuf> {
        let partial = self.path(PARTIAL_TREE_DIRECTORY);
        remove_if_present(&partial)?;
        fs::create_dir(&partial)?;
        Ok(partial)
    }

    pub(in crate::directory) fn complete_tree(&self) -> io::Result<()> {
        replace_file(&self.path(TREE_ID), |file| write(file, &new_id()))?;
        sync(&self.root)?;
        self.rename(PARTIAL_TREE_DIRECTORY, TREE_DIRECTORY)
    }

    /// A number that only this tree has.
    pub(in crate::directory) fn tree_id(&self) -> io::Result<u64> {
        read(&mut File::open(self.path(TREE_ID))?)
    }

    /// Records that the directories of the tree are live, and returns the directory with the rest of the tree.
    pub(in crate::directory) fn mark_installed(&self) -> io::Result<PathBuf> {
        if self.has(TREE_DIRECTORY) {
            self.rename(TREE_DIRECTORY, INSTALLED_DIRECTORY)?;
        }
        Ok(self.path(INSTALLED_DIRECTORY))
    }

    fn read_entries(&self) -> io::Result<Vec<Entry>> {
        self.read_index(|file| read::<CopyHead>(file).and_then(|_| read(file)))
    }

    /// Reads from the index, which has the head of the copy and then its entries. Without an index, both are empty.
    fn read_index<T: Default>(&self, read_part: impl FnOnce(&mut BufReader<File>) -> io::Result<T>) -> io::Result<T> {
        match File::open(self.path(INDEX_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
            file => read_part(&mut BufReader::new(file?)),
        }
    }

    fn open_assembly(&self) -> io::Result<Assembly> {
        Assembly::new(self.path(FILES_DIRECTORY))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))?;
        self.directory.sync_all()
    }

    fn has(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }
}

/// Reads a message, and the bytes of a block into `bytes`.
fn next_message(input: &mut impl Read, bytes: &mut Vec<u8>) -> io::Result<Message> {
    let message = read(input)?;
    if let Message::Block(_, length) = message {
        bytes.clear();
        input.take(length.min(BLOCK_BYTES)).read_to_end(bytes)?;
    }
    Ok(message)
}
