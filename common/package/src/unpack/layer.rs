//! Applies the layers of an untrusted container image to a directory, one after the other.
//!
//! Unlike a package, a layer may replace and remove what earlier layers have created, and write through their links, as
//! in `lib/x` with `lib -> usr/lib`. So the kernel resolves every parent as if the directory were the root, and the
//! last component is never followed. Devices, set-user-ID bits and extended attributes (file capabilities) are dropped.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{PermissionsExt as _, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use host::remove_if_present;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;

use super::archive::{Archive, Entry, EntryKind, EntryOwner};
use super::extracted::{Extracted, needs_single_link};
use super::{Limits, UnpackError, stream};

/// The prefix of a whiteout: the entry `.wh.NAME` removes `NAME`.
const WHITEOUT_PREFIX: &[u8] = b".wh.";

/// The entry that removes what earlier layers have put into its directory.
const OPAQUE_WHITEOUT: &str = ".wh..wh..opq";

/// The kernel's overflow ID, which replaces IDs outside of an application's range.
const OVERFLOW_ID: u16 = 65_534;

/// The most attempts to resolve a path. The kernel gives up if anything on the machine is renamed or mounted meanwhile.
const RESOLVE_TRIES: usize = 256;

/// The user IDs on the node that stand for the user IDs in an image. Group IDs are mapped in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owners {
    /// The ID for root.
    pub root: u32,
    /// The number that is added to all other IDs.
    pub offset: u32,
}

impl Owners {
    /// The ID on the node for an ID in the image.
    pub fn host_id(self, id: u64) -> u32 {
        match u16::try_from(id).unwrap_or(OVERFLOW_ID) {
            0 => self.root,
            id => self.offset + u32::from(id),
        }
    }
}

/// The root directory of an image. Nothing else may change the directory while this value is in use.
#[derive(Debug)]
pub struct ImageTree {
    root: File,
    /// None if owners cannot be changed.
    owners: Option<Owners>,
    limits: Limits,
    entries: u64,
    bytes: u64,
}

/// An entry of an open directory.
#[derive(Debug)]
struct Location {
    parent: File,
    path: PathBuf,
}

impl Location {
    /// Replaces the entry with a link to the current file of a layer. Returns false if the file must be copied.
    fn link(&self, extracted: &Extracted, name: &OsStr) -> io::Result<bool> {
        let link = || extracted.link_file(&self.parent, name.as_bytes());
        match link() {
            Err(Errno::EXIST) => remove_if_present(&self.path).map(|()| link().is_ok()),
            // The tree may be on another disk. Any other error occurs again when the file is copied.
            linked => Ok(linked.is_ok()),
        }
    }
}

impl ImageTree {
    /// Opens an existing directory. The limits apply to all layers together.
    ///
    /// # Errors
    /// If the directory cannot be opened.
    pub fn open(directory: &Path, owners: Option<Owners>, limits: Limits) -> io::Result<Self> {
        Ok(Self { root: File::open(directory)?, owners, limits, entries: 0, bytes: 0 })
    }

    /// Opens a path as a process in the image would.
    ///
    /// # Errors
    /// The error of the system call.
    pub fn resolve(&self, path: &Path, flags: OFlags) -> io::Result<File> {
        let in_root = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        let open = |_| openat2(&self.root, Path::new("/").join(path), flags | OFlags::CLOEXEC, Mode::empty(), in_root);
        let opened = (0..RESOLVE_TRIES).map(open).find(|opened| !matches!(opened, Err(Errno::AGAIN)));
        Ok(opened.unwrap_or(Err(Errno::AGAIN))?.into())
    }

    /// Removes what is at a path, and lets `create` put something there.
    ///
    /// # Errors
    /// If the path is the root, or cannot be written.
    pub fn replace(&mut self, path: &Path, create: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let location = self.locate(path)?;
        remove_if_present(&location.path)?;
        create(&location.path)
    }

    /// Applies a layer: tar, compressed with gzip, zstd or not at all.
    ///
    /// # Errors
    /// Says what was refused or failed. The caller must remove the directory.
    pub fn apply(&mut self, layer: impl Read) -> Result<(), UnpackError> {
        let mut archive = Archive::for_layer(stream::open(layer, &self.limits)?, &self.limits);

        // Whiteouts only concern earlier layers.
        let mut created = BTreeSet::new();
        while let Some(entry) = archive.next_entry()? {
            let path = self.admit(&entry)?;
            let write_error = |source| UnpackError::write(Path::new("/").join(&path), source);

            let file = self.add(&entry, &path, &mut created, None).map_err(write_error)?;
            if let Some(file) = file {
                archive.copy_content(size_of_content(&entry), &file, &path)?;
                file.set_modified(entry.metadata.modified()).map_err(write_error)?;
            }
        }

        Ok(())
    }

    /// Applies a layer that was [extracted](super::extract) for the same owners, and links its files. Nothing may ever
    /// write to them, or change their modes. Later layers only replace them.
    ///
    /// # Errors
    /// Says what was refused or failed. The caller must remove the directory.
    pub fn apply_extracted(&mut self, layer: &Path) -> Result<(), UnpackError> {
        let mut extracted = Extracted::open(layer)?;

        let mut created = BTreeSet::new();
        while let Some(entry) = extracted.next_entry()? {
            let path = self.admit(&entry)?;
            let write_error = |source| UnpackError::write(Path::new("/").join(&path), source);

            let file = self.add(&entry, &path, &mut created, Some(&extracted)).map_err(write_error)?;
            if let Some(file) = file {
                extracted.copy_file(&file, entry.metadata.modified()).map_err(write_error)?;
            }
        }

        Ok(())
    }

    /// Checks and counts an entry, and returns its path.
    fn admit(&mut self, entry: &Entry) -> Result<PathBuf, UnpackError> {
        let path = self.checked_path(&entry.path)?;
        let size = size_of_content(entry);
        self.count(size)?;

        let creates_nothing = path.file_name().is_none_or(|name| name.as_bytes().starts_with(WHITEOUT_PREFIX));
        if creates_nothing && size > 0 {
            return Err(UnpackError::refused(&entry.path, "is a whiteout with content"));
        }
        Ok(path)
    }

    /// Creates or removes what an entry names. Returns a file that the caller must fill, unless it could be linked to
    /// the `extracted` one.
    fn add(
        &mut self,
        entry: &Entry,
        path: &Path,
        created: &mut BTreeSet<PathBuf>,
        extracted: Option<&Extracted>,
    ) -> io::Result<Option<File>> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Ok(None);
        };

        if let Some(removed_name) = name.as_bytes().strip_prefix(WHITEOUT_PREFIX) {
            match removed_name {
                _ if name == OPAQUE_WHITEOUT => self.clear(parent, created)?,
                b"" | b"." | b".." => return Err(io::Error::other("a whiteout names no entry")),
                _ => self.remove_earlier(&parent.join(OsStr::from_bytes(removed_name)), created)?,
            }
            return Ok(None);
        }

        created.insert(path.to_owned());
        let location = self.locate(path)?;
        if let (EntryKind::File { .. }, Some(extracted)) = (&entry.kind, extracted)
            && !needs_single_link(path)
            && location.link(extracted, name)?
        {
            return Ok(None);
        }

        let target = &location.path;
        let is_directory = matches!(entry.kind, EntryKind::Directory);
        let keeps_existing = is_directory && target.symlink_metadata().is_ok_and(|metadata| metadata.is_dir());
        if !keeps_existing {
            remove_if_present(target)?;
        }

        let mut file = None;
        match &entry.kind {
            EntryKind::Directory if keeps_existing => {}
            EntryKind::Directory => fs::create_dir(target)?,
            EntryKind::File { .. } => file = Some(File::create_new(target)?),
            EntryKind::SymbolicLink { target: link_target } => symlink(OsStr::from_bytes(link_target), target)?,
            EntryKind::HardLink { target: original } => {
                let original = self.checked_path(original).map_err(io::Error::other)?;
                return fs::hard_link(&self.locate(&original)?.path, target).map(|()| None);
            }
            EntryKind::Special { .. } => return Ok(None),
        }

        self.set_owner(target, entry.owner)?;
        let mode = match (is_directory, self.owners) {
            (true, Some(_)) => entry.metadata.mode & 0o3777,
            // Without root, later layers could not write there.
            (true, None) => entry.metadata.mode & 0o3777 | 0o700,
            (false, _) => entry.metadata.mode & 0o777,
        };
        if is_directory || file.is_some() {
            fs::set_permissions(target, Permissions::from_mode(mode))?;
        }
        Ok(file)
    }

    /// Removes the entries of a directory that earlier layers have created.
    fn clear(&mut self, directory: &Path, created: &BTreeSet<PathBuf>) -> io::Result<()> {
        let opened = self.open_directory(directory)?;
        for entry in fs::read_dir(name_of(&opened))?.collect::<io::Result<Vec<_>>>()? {
            self.remove_earlier(&directory.join(entry.file_name()), created)?;
        }
        Ok(())
    }

    fn remove_earlier(&mut self, path: &Path, created: &BTreeSet<PathBuf>) -> io::Result<()> {
        // Repeated whiteouts cost time too.
        self.count(0).map_err(io::Error::other)?;
        let location = self.locate(path)?;
        let is_new = created.range(path.to_owned()..).next().is_some_and(|first| first.starts_with(path));
        if !is_new {
            return remove_if_present(&location.path);
        }

        if location.path.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
            self.clear(path, created)?;
        }
        Ok(())
    }

    /// Opens the parent of a path, which is created if necessary.
    fn locate(&mut self, path: &Path) -> io::Result<Location> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        let parent = self.open_directory(parent)?;
        Ok(Location { path: name_of(&parent).join(name), parent })
    }

    fn open_directory(&mut self, path: &Path) -> io::Result<File> {
        match self.resolve(path, OFlags::PATH | OFlags::DIRECTORY) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.count(0).map_err(io::Error::other)?;
                let location = self.locate(path)?;
                fs::create_dir(&location.path)?;
                fs::set_permissions(&location.path, Permissions::from_mode(0o755))?;
                self.set_owner(&location.path, EntryOwner { user: 0, group: 0 })?;
                File::open(&location.path)
            }
            opened => opened,
        }
    }

    fn set_owner(&self, path: &Path, owner: EntryOwner) -> io::Result<()> {
        let Some(owners) = self.owners else { return Ok(()) };
        lchown(path, Some(owners.host_id(owner.user)), Some(owners.host_id(owner.group)))
    }

    /// The path of an entry, relative to the root.
    fn checked_path(&self, text: &[u8]) -> Result<PathBuf, UnpackError> {
        let components = Path::new(OsStr::from_bytes(text)).components();
        if components.clone().any(|component| component == Component::ParentDir) {
            return Err(UnpackError::refused(text, "leads out of the image"));
        }
        if text.len() > self.limits.path_bytes || components.clone().count() > self.limits.depth {
            return Err(UnpackError::refused(text, "is too long, or nested too deeply"));
        }

        Ok(components.filter(|component| matches!(component, Component::Normal(_))).collect())
    }

    fn count(&mut self, bytes: u64) -> Result<(), UnpackError> {
        self.entries += 1;
        self.bytes = self.bytes.saturating_add(bytes);

        for (used, limit, what) in [
            (self.entries, self.limits.entries, "files and directories"),
            (self.bytes, self.limits.total_bytes, "uncompressed bytes"),
        ] {
            if used > limit {
                return Err(UnpackError::LimitExceeded { what, limit });
            }
        }
        Ok(())
    }
}

const fn size_of_content(entry: &Entry) -> u64 {
    if let EntryKind::File { size } = entry.kind { size } else { 0 }
}

/// A path that resolves to an open file.
fn name_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

#[cfg(test)]
mod tests;
