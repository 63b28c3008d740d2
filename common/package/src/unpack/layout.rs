//! Writes entries to disk, below one directory and nowhere else.
//!
//! There are two lines of defense. The tree is also kept in memory, so an entry below a link or a file, or a
//! duplicate, is refused before anything is opened. And every open uses `openat2`, relative to the destination and
//! without following links, so nothing is gained by replacing a directory with a link meanwhile.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use rustix::fs::{
    AtFlags, CWD, Gid, Mode, OFlags, ResolveFlags, Uid, chownat, fchmod, fstat, linkat, mkdirat, openat, openat2,
    symlinkat,
};
use rustix::path::Arg;

use super::extracted::Extracted;
use super::linker::Linker;
use super::{BLOCK_BYTES, EntryMetadata, Limits, UnpackError, UnpackSummary};

/// All file systems of Linux refuse longer names.
const NAME_MAX_BYTES: usize = 255;

/// The mode of a directory while it is being filled. Its own mode is set afterwards.
const DIRECTORY_MODE: Mode = Mode::from_raw_mode(0o755);

/// The number of a directory, by which its entries are found.
type DirectoryNumber = usize;

const ROOT: DirectoryNumber = 0;

#[derive(Clone, Copy)]
enum Node {
    Directory(DirectoryNumber),
    File { size: u64 },
    SymbolicLink,
}

/// A directory that has been created.
struct Directory {
    parent: DirectoryNumber,
    name: Rc<[u8]>,
    /// None if the directory exists only as a parent, without its own entry.
    metadata: Option<EntryMetadata>,
}

/// The tree that has been unpacked so far.
pub(super) struct Layout {
    destination: PathBuf,
    root: Arc<OwnedFd>,
    /// True if the umask does not change the mode of new directories.
    is_mode_kept: bool,
    limits: Limits,
    /// The user and group of everything that is created; none for those of this process.
    owner: Option<u32>,
    nodes: BTreeMap<(DirectoryNumber, Rc<[u8]>), Node>,
    /// The first has number 1, and parents come before their content.
    directories: Vec<Directory>,
    summary: UnpackSummary,
    /// The directory of the last entry, kept open because entries come directory by directory.
    last_parent: Option<(DirectoryNumber, Arc<OwnedFd>)>,
    linker: Linker,
}

/// A path that has been split and checked, and whose parents exist.
struct CheckedPath<'a> {
    parent: DirectoryNumber,
    name: &'a [u8],
}

impl Layout {
    pub(super) fn new(destination: &Path, limits: &Limits, owner: Option<u32>) -> Result<Self, UnpackError> {
        let root = open_directory(CWD, destination).and_then(|root| {
            let created_mode = fstat(&root)?.st_mode;
            fchmod(&root, DIRECTORY_MODE)?;
            set_owner(&root, b".", owner)?;
            Ok((root, created_mode & DIRECTORY_MODE.bits() == DIRECTORY_MODE.bits()))
        });
        let (root, is_mode_kept) = root.map_err(|errno| UnpackError::write(destination.to_owned(), errno.into()))?;

        Ok(Self {
            destination: destination.to_owned(),
            root: Arc::new(root),
            is_mode_kept,
            limits: *limits,
            owner,
            nodes: BTreeMap::new(),
            directories: Vec::new(),
            summary: UnpackSummary::default(),
            last_parent: None,
            linker: Linker::default(),
        })
    }

    /// For a destination that already has some entries of the archive, and nothing else. The caller must name those
    /// with [`keep_directory`](Self::keep_directory) and [`keep_file`](Self::keep_file).
    pub(super) fn over_existing(destination: &Path, limits: &Limits, owner: Option<u32>) -> Result<Self, UnpackError> {
        // The mode of an old directory says nothing about the umask.
        Ok(Self { is_mode_kept: false, ..Self::new(destination, limits, owner)? })
    }

    /// Sets the modes and times of the directories, the innermost first. All of them have been filled by now, so
    /// read-only modes do no harm, and the times do not change any more.
    pub(super) fn finish(mut self) -> Result<UnpackSummary, UnpackError> {
        self.linker.finish()?;
        while let Some(directory) = self.directories.pop() {
            let Some(metadata) = directory.metadata else {
                continue;
            };

            let names = self.names(&directory);
            let components: Vec<&[u8]> = names.iter().map(AsRef::as_ref).collect();
            let path = components.join(&b'/');
            let parent = self.open_parent(&path, directory.parent, &components)?;
            let outcome = open_directory(parent, &*directory.name)
                .and_then(|opened| {
                    fchmod(&opened, Mode::from_raw_mode(metadata.mode))?;
                    Ok(File::from(opened))
                })
                .map_err(io::Error::from)
                .and_then(|opened| opened.set_modified(metadata.modified()));
            outcome.map_err(|source| UnpackError::write(self.disk_path(&path), source))?;
        }

        Ok(self.summary)
    }

    /// The names of a directory and its parents, the outermost first.
    fn names(&self, directory: &Directory) -> Vec<Rc<[u8]>> {
        let mut names = vec![Rc::clone(&directory.name)];
        let mut ancestor = directory.parent;
        while let Some(directory) = self.directory(ancestor) {
            names.push(Rc::clone(&directory.name));
            ancestor = directory.parent;
        }
        names.reverse();
        names
    }

    /// The directory with this number; none for the root.
    fn directory(&self, number: DirectoryNumber) -> Option<&Directory> {
        self.directories.get(number.checked_sub(1)?)
    }

    /// The path of an entry on disk, for messages.
    pub(super) fn disk_path(&self, path: &[u8]) -> PathBuf {
        self.destination.join(OsStr::from_bytes(path))
    }

    pub(super) fn add_directory(&mut self, path: &[u8], metadata: EntryMetadata) -> Result<(), UnpackError> {
        let components = self.split_path(path)?;
        let Some(resolved) = self.resolve(path, &components)? else {
            // The root itself already exists.
            return Ok(());
        };

        let number = match self.nodes.get(&(resolved.parent, resolved.name.into())) {
            None => self.make_directory(path, &resolved)?,
            Some(Node::Directory(number)) => *number,
            Some(_) => return Err(UnpackError::refused(path, "occurs twice")),
        };

        let directory = &mut self.directories[number - 1];
        if directory.metadata.replace(metadata).is_some() {
            return Err(UnpackError::refused(path, "occurs twice"));
        }
        Ok(())
    }

    /// Checks and counts a directory that the destination already has, with the right owner.
    pub(super) fn keep_directory(&mut self, path: &[u8], metadata: EntryMetadata) -> Result<(), UnpackError> {
        let components = self.split_path(path)?;
        let resolved = self.resolve_new(path.strip_suffix(b"/").unwrap_or(path), &components)?;
        self.count_entry()?;

        self.record_directory(&resolved, Some(metadata));
        Ok(())
    }

    /// Creates an empty file, which the caller fills.
    pub(super) fn add_file(&mut self, path: &[u8], metadata: EntryMetadata, size: u64) -> Result<File, UnpackError> {
        let components = self.split_path(path)?;
        let resolved = self.resolve_new(path, &components)?;
        self.count_entry()?;
        let total_bytes = self.count_bytes(size)?;

        let mode = Mode::from_raw_mode(metadata.mode);
        let owner = self.owner;
        let parent = self.open_parent(path, resolved.parent, &components)?;
        let file = openat(
            parent,
            resolved.name,
            OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            mode,
        )
        .and_then(|file| fchmod(&file, mode).map(|()| file))
        .and_then(|file| set_owner(parent, resolved.name, owner).map(|()| file))
        .map_err(|errno| UnpackError::write(self.disk_path(path), errno.into()))?;

        self.record_file(&resolved, size, total_bytes);
        Ok(file.into())
    }

    /// Creates a hard link to the current file of an extracted archive, or a copy if that is impossible.
    pub(super) fn link_file(&mut self, path: &[u8], size: u64, original: &Extracted) -> Result<(), UnpackError> {
        let components = self.split_path(path)?;
        let resolved = self.resolve_new(path, &components)?;
        self.count_entry()?;
        let total_bytes = self.count_bytes(size)?;

        let parent = Arc::clone(self.open_parent(path, resolved.parent, &components)?);
        self.record_file(&resolved, size, total_bytes);
        self.linker.add(original.pending_link(parent, self.disk_path(path)))
    }

    /// Creates a copy of the current file of an extracted archive, and returns it.
    pub(super) fn copy_file(
        &mut self,
        path: &[u8],
        metadata: EntryMetadata,
        size: u64,
        original: &Extracted,
    ) -> Result<File, UnpackError> {
        let file = self.add_file(path, metadata, size)?;
        original
            .copy_file(&file, metadata.modified())
            .map_err(|source| UnpackError::write(self.disk_path(path), source))?;
        Ok(file)
    }

    /// Checks and counts a file that the destination already has.
    pub(super) fn keep_file(&mut self, path: &[u8], size: u64) -> Result<(), UnpackError> {
        let components = self.split_path(path)?;
        let resolved = self.resolve_new(path, &components)?;
        self.count_entry()?;
        let total_bytes = self.count_bytes(size)?;

        self.record_file(&resolved, size, total_bytes);
        Ok(())
    }

    fn record_file(&mut self, path: &CheckedPath<'_>, size: u64, total_bytes: u64) {
        self.nodes.insert((path.parent, path.name.into()), Node::File { size });
        self.summary.files += 1;
        self.summary.bytes = total_bytes;
        self.summary.bytes_on_disk += size.next_multiple_of(BLOCK_BYTES);
    }

    pub(super) fn add_symbolic_link(&mut self, path: &[u8], target: &[u8]) -> Result<(), UnpackError> {
        let components = self.split_path(path)?;
        let resolved = self.resolve_new(path, &components)?;
        if target.is_empty() || target.contains(&0) || target.len() > self.limits.path_bytes {
            return Err(UnpackError::refused(path, "is a link with an invalid target"));
        }

        self.count_entry()?;
        let owner = self.owner;
        let parent = self.open_parent(path, resolved.parent, &components)?;
        symlinkat(target, parent, resolved.name)
            .and_then(|()| set_owner(parent, resolved.name, owner))
            .map_err(|errno| UnpackError::write(self.disk_path(path), errno.into()))?;

        self.nodes.insert((resolved.parent, resolved.name.into()), Node::SymbolicLink);
        self.summary.links += 1;
        Ok(())
    }

    /// Creates a hard link to an earlier file. Its bytes are counted again, because an instance's copy of the tree has
    /// a separate file for each link.
    pub(super) fn add_hard_link(&mut self, path: &[u8], target: &[u8]) -> Result<(), UnpackError> {
        const NOT_EARLIER: &str = "is a hard link to something that is not an earlier file";
        let target_components = self.split_path(target)?;

        let mut parent = ROOT;
        let mut node = None;
        for component in &target_components {
            if let Some(Node::Directory(number)) = node {
                parent = number;
            } else if node.is_some() {
                return Err(UnpackError::refused(path, NOT_EARLIER));
            }
            node = self.nodes.get(&(parent, (*component).into())).copied();
            if node.is_none() {
                return Err(UnpackError::refused(path, NOT_EARLIER));
            }
        }
        let (Some(Node::File { size }), Some((target_name, _))) = (node, target_components.split_last()) else {
            return Err(UnpackError::refused(path, NOT_EARLIER));
        };

        let components = self.split_path(path)?;
        let resolved = self.resolve_new(path, &components)?;
        self.count_entry()?;
        let total_bytes = self.count_bytes(size)?;

        // The target may not have been linked yet.
        self.linker.finish()?;
        let from = self.open_directory(path, &target_components)?;
        let to = self.open_parent(path, resolved.parent, &components)?;
        linkat(from, *target_name, to, resolved.name, AtFlags::empty())
            .map_err(|errno| UnpackError::write(self.disk_path(path), errno.into()))?;

        self.record_file(&resolved, size, total_bytes);
        Ok(())
    }

    /// Splits a path, and ignores `.` and `//`. Absolute paths, `..`, and paths that are too long are refused.
    fn split_path<'a>(&self, path: &'a [u8]) -> Result<Vec<&'a [u8]>, UnpackError> {
        if path.len() > self.limits.path_bytes {
            return Err(UnpackError::LimitExceeded { what: "bytes of a path", limit: self.limits.path_bytes as u64 });
        }
        if path.is_empty() || path.starts_with(b"/") || path.contains(&0) {
            return Err(UnpackError::refused(path, "is not a relative path"));
        }

        let components: Vec<&[u8]> =
            path.split(|byte| *byte == b'/').filter(|component| !matches!(*component, b"" | b".")).collect();
        if components.contains(&&b".."[..]) {
            return Err(UnpackError::refused(path, "leads out of the package"));
        }
        if components.len() > self.limits.depth {
            return Err(UnpackError::LimitExceeded { what: "nested directories", limit: self.limits.depth as u64 });
        }
        if components.iter().any(|component| component.len() > NAME_MAX_BYTES) {
            return Err(UnpackError::LimitExceeded { what: "bytes of a file's name", limit: NAME_MAX_BYTES as u64 });
        }
        Ok(components)
    }

    /// Checks the path of an entry that must not exist yet.
    fn resolve_new<'a>(&mut self, path: &[u8], components: &[&'a [u8]]) -> Result<CheckedPath<'a>, UnpackError> {
        let resolved = match self.resolve(path, components)? {
            Some(resolved) if !path.ends_with(b"/") => resolved,
            _ => return Err(UnpackError::refused(path, "is a directory's name")),
        };
        if self.nodes.contains_key(&(resolved.parent, resolved.name.into())) {
            return Err(UnpackError::refused(path, "occurs twice"));
        }
        Ok(resolved)
    }

    /// Walks to the parent, and creates directories that have no entry; `None` for the root.
    fn resolve<'a>(&mut self, path: &[u8], components: &[&'a [u8]]) -> Result<Option<CheckedPath<'a>>, UnpackError> {
        let Some((name, parents)) = components.split_last() else {
            return Ok(None);
        };

        let mut parent = ROOT;
        for (depth, component) in parents.iter().enumerate() {
            parent = match self.nodes.get(&(parent, (*component).into())) {
                Some(Node::Directory(number)) => *number,
                Some(Node::SymbolicLink) => {
                    return Err(UnpackError::refused(path, "is behind a symbolic link"));
                }
                Some(Node::File { .. }) => {
                    return Err(UnpackError::refused(path, "is below a file"));
                }
                None => {
                    let resolved = CheckedPath { parent, name: component };
                    self.make_directory(&components[..=depth].join(&b'/'), &resolved)?
                }
            };
        }

        Ok(Some(CheckedPath { parent, name }))
    }

    fn make_directory(&mut self, path: &[u8], resolved: &CheckedPath<'_>) -> Result<DirectoryNumber, UnpackError> {
        self.count_entry()?;

        let components = self.split_path(path)?;
        let is_mode_kept = self.is_mode_kept;
        let owner = self.owner;
        let parent = self.open_parent(path, resolved.parent, &components)?;
        mkdirat(parent, resolved.name, DIRECTORY_MODE)
            .and_then(|()| {
                if is_mode_kept { Ok(()) } else { fchmod(open_directory(parent, resolved.name)?, DIRECTORY_MODE) }
            })
            .and_then(|()| set_owner(parent, resolved.name, owner))
            .map_err(|errno| UnpackError::write(self.disk_path(path), errno.into()))?;

        Ok(self.record_directory(resolved, None))
    }

    fn record_directory(&mut self, resolved: &CheckedPath<'_>, metadata: Option<EntryMetadata>) -> DirectoryNumber {
        let name: Rc<[u8]> = resolved.name.into();
        self.directories.push(Directory { parent: resolved.parent, name: Rc::clone(&name), metadata });
        let number = self.directories.len();
        self.nodes.insert((resolved.parent, name), Node::Directory(number));
        self.summary.directories += 1;
        number
    }

    /// The open parent directory of the last of `components`.
    fn open_parent(
        &mut self,
        path: &[u8],
        number: DirectoryNumber,
        components: &[&[u8]],
    ) -> Result<&Arc<OwnedFd>, UnpackError> {
        let is_open = self.last_parent.as_ref().is_some_and(|(open, _)| *open == number);
        if !is_open {
            let opened = self.open_directory(path, components)?;
            self.last_parent = Some((number, Arc::new(opened)));
        }
        Ok(self.last_parent.as_ref().map_or(&self.root, |(_, descriptor)| descriptor))
    }

    fn open_directory(&self, path: &[u8], components: &[&[u8]]) -> Result<OwnedFd, UnpackError> {
        let parents = components.split_last().map_or(&[][..], |(_, parents)| parents);
        let relative = if parents.is_empty() { b".".to_vec() } else { parents.join(&b'/') };
        openat2(
            &self.root,
            relative,
            OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
            Mode::empty(),
            ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_SYMLINKS,
        )
        .map_err(|errno| UnpackError::write(self.disk_path(path), errno.into()))
    }

    /// Checks that another entry may be created. This limit also bounds the memory that the tree uses.
    fn count_entry(&mut self) -> Result<(), UnpackError> {
        if self.summary.entries() >= self.limits.entries {
            return Err(UnpackError::LimitExceeded { what: "files and directories", limit: self.limits.entries });
        }
        Ok(())
    }

    /// The size of all files, including another file of `size`.
    fn count_bytes(&self, size: u64) -> Result<u64, UnpackError> {
        let bytes = self.summary.bytes.saturating_add(size);
        if bytes > self.limits.total_bytes {
            return Err(UnpackError::LimitExceeded {
                what: "bytes of all files, each hard link counted as one",
                limit: self.limits.total_bytes,
            });
        }
        Ok(bytes)
    }
}

fn open_directory(parent: impl AsFd, name: impl Arg) -> rustix::io::Result<OwnedFd> {
    openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

fn set_owner(parent: impl AsFd, name: &[u8], owner: Option<u32>) -> rustix::io::Result<()> {
    let Some(owner) = owner else { return Ok(()) };
    chownat(parent, name, Some(Uid::from_raw(owner)), Some(Gid::from_raw(owner)), AtFlags::SYMLINK_NOFOLLOW)
}
