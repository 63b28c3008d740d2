//! Walks a directory, and decides which of its entries go into a package.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::Read as _;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, Stat, openat, readlinkat, statat};
use rustix::io::Errno;

use super::{
    BLOCK_BYTES, Contents, EXCLUDED_NAMES, Entry, EntryKind, Exemptions, Origin, PMIGNORE, PULLED_HEADER, is_gone,
    open_directory, padded, read_error,
};
use crate::error::{LargeFile, PackError};
use crate::left_out::{Reason, SkippedFile};
use crate::limits::Limits;
use crate::macos;
use crate::rules::{Rules, Verdict};
use crate::stamp::{self, Stamp};

/// This file is always packed, even if `.pmignore` lists it.
const MANIFEST_FILE: &str = "manifest.yml";

/// Longer paths and targets need an additional entry before their own entry.
const SHORT_PATH_BYTES: usize = 100;

/// The number of files that the error for an oversized package names.
const LARGEST_LISTED: usize = 5;

/// Lists a directory, without what the `ignore_files` in it list.
pub(super) fn list(
    directory: &Path,
    origin: Origin,
    ignore_files: &'static [&'static str],
    exemptions: &Exemptions,
) -> Result<Contents, PackError> {
    let limits = match origin {
        Origin::Source => Limits::source(),
        Origin::Build => Limits::default(),
    };
    let mut walk = Walk {
        directory,
        origin,
        ignore_files,
        limits,
        rules: Rules::default(),
        pmignore_rules: Rules::default(),
        exemptions,
        is_in_ignored: false,
        is_in_named: false,
        hidden: Vec::new(),
        bytes: 0,
        count: 0,
        largest: Vec::new(),
        skipped: Vec::new(),
        entry_counts: BTreeMap::new(),
    };

    let listed = SystemTime::now();
    let root =
        open_directory(CWD, directory, OFlags::empty()).map_err(|errno| walk.read_error(Path::new(""), errno))?;
    let entries = walk.list(&root, Path::new(""))?;
    if walk.bytes > limits.total_bytes {
        return Err(PackError::TooLarge { bytes: walk.bytes, limit: limits.total_bytes, largest: walk.largest });
    }

    Ok(Contents {
        directory: directory.to_owned(),
        origin,
        keeps_modes: false,
        build_start: None,
        listed,
        entries,
        skipped: walk.skipped,
        hidden: walk.hidden,
        largest: walk.largest,
        bytes: walk.bytes,
    })
}

/// The state while reading a directory.
struct Walk<'a> {
    directory: &'a Path,
    origin: Origin,
    /// Names of files that list what not to pack. Later files win.
    ignore_files: &'static [&'static str],
    limits: Limits,
    rules: Rules,
    /// Only the rules of [`PMIGNORE`], which also apply to tracked files.
    pmignore_rules: Rules,
    exemptions: &'a Exemptions,
    /// True in a directory that is only packed for its exempt files.
    is_in_ignored: bool,
    /// True in an ignored directory that a Dockerfile names.
    is_in_named: bool,
    hidden: Vec<PathBuf>,
    bytes: u64,
    count: u64,
    largest: Vec<LargeFile>,
    skipped: Vec<SkippedFile>,
    /// The number of entries in each top-level directory, and at the top itself.
    entry_counts: BTreeMap<OsString, u64>,
}

impl Walk<'_> {
    fn list(&mut self, directory: &OwnedFd, relative: &Path) -> Result<Vec<Entry>, PackError> {
        let names = read_sorted_names(directory).map_err(|errno| self.read_error(relative, errno))?;

        let depth = self.rules.depth();
        let pmignore_depth = self.pmignore_rules.depth();
        for file in self.ignore_files {
            if names.iter().any(|name| name == file) {
                self.add_rules(relative, file)?;
            }
        }

        // `dist/*` ignores a directory just as `dist` does.
        self.is_in_named |= relative.parent().is_some()
            && self.exemptions.named.contains(relative)
            && self.rules.verdict(&self.directory.join(relative).join("any entry"), false) == Verdict::Ignored;

        let mut entries = Vec::new();
        for name in names {
            entries.extend(self.read_entry(directory, relative.join(&name), name)?);
        }

        self.rules.leave(depth);
        self.pmignore_rules.leave(pmignore_depth);
        Ok(entries)
    }

    /// Reads the entry with this name; `None` if it does not go into the package.
    fn read_entry(&mut self, parent: &OwnedFd, relative: PathBuf, name: OsString) -> Result<Option<Entry>, PackError> {
        if EXCLUDED_NAMES.iter().any(|excluded| name == **excluded) {
            return Ok(None);
        }

        let stat = match statat(parent, &name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => return Ok(self.skip(relative, Reason::Vanished)),
            result => result.map_err(|errno| self.read_error(&relative, errno))?,
        };
        let file_type = FileType::from_raw_mode(stat.st_mode);
        if self.origin == Origin::Source
            && file_type == FileType::RegularFile
            && macos::is_metadata(&name, || first_bytes(parent, &name))
        {
            return Ok(None);
        }

        let path = self.directory.join(&relative);
        let is_directory = file_type == FileType::Directory;
        let verdict = self.rules.verdict(&path, is_directory);
        let is_ignored = verdict == Verdict::Ignored || self.is_in_ignored;
        let is_named = self.is_in_named || (is_ignored && self.exemptions.named.contains(&relative));
        if is_ignored && relative != Path::new(MANIFEST_FILE) {
            if self.pmignore_rules.verdict(&path, is_directory) == Verdict::Ignored {
                return Ok(None);
            }
            if !is_named && !self.is_exempt(&relative) {
                self.hidden.push(relative);
                return Ok(None);
            }
        }

        let kind = match file_type {
            FileType::Directory => {
                let was_in_ignored = self.is_in_ignored;
                let was_in_named = self.is_in_named;
                self.is_in_ignored = is_ignored;
                self.is_in_named = is_named;
                let kind = self.read_subdirectory(parent, &relative, &name, &stat)?;
                self.is_in_ignored = was_in_ignored;
                self.is_in_named = was_in_named;
                kind
            }
            FileType::Symlink => self.read_link(parent, &relative, &name, &stat)?,
            FileType::RegularFile if self.origin == Origin::Source && is_pulled(parent, &name) => {
                return Ok(self.skip(relative, Reason::PulledSecrets));
            }
            FileType::RegularFile => Some(self.read_file(&relative, &stat)?),
            FileType::Socket => return Ok(self.skip(relative, Reason::Socket)),
            FileType::Fifo => return Ok(self.skip(relative, Reason::Pipe)),
            FileType::CharacterDevice | FileType::BlockDevice | FileType::Unknown => {
                return Ok(self.skip(relative, Reason::Device));
            }
        };

        let Some(kind) = kind else {
            return Ok(self.skip(relative, Reason::Vanished));
        };
        Ok(Some(Entry { name, kind, is_included: is_named || verdict == Verdict::Included }))
    }

    /// True if `.gitignore` does not apply to a path, or to something below it.
    fn is_exempt(&self, relative: &Path) -> bool {
        let leads_to = |paths: &BTreeSet<PathBuf>| {
            paths.range(relative.to_owned()..).next().is_some_and(|path| path.starts_with(relative))
        };
        let is_access_rule = relative.ends_with(".htaccess") && relative.components().count() > 1;
        is_access_rule || leads_to(&self.exemptions.tracked) || leads_to(&self.exemptions.named)
    }

    fn read_subdirectory(
        &mut self,
        parent: &OwnedFd,
        relative: &Path,
        name: &OsStr,
        stat: &Stat,
    ) -> Result<Option<EntryKind>, PackError> {
        self.count(relative, 0, 0)?;
        let directory = match open_directory(parent, name, OFlags::NOFOLLOW) {
            Err(errno) if is_gone(errno) => return Ok(None),
            directory => directory.map_err(|errno| self.read_error(relative, errno))?,
        };
        Ok(Some(EntryKind::Directory {
            mode: macos::mode(stat),
            modified: stat.st_mtime,
            entries: self.list(&directory, relative)?,
        }))
    }

    fn read_link(
        &mut self,
        parent: &OwnedFd,
        relative: &Path,
        name: &OsStr,
        stat: &Stat,
    ) -> Result<Option<EntryKind>, PackError> {
        let target = match readlinkat(parent, name, Vec::new()) {
            // EINVAL means that another kind of file has replaced the link.
            Err(errno) if is_gone(errno) || errno == Errno::INVAL => return Ok(None),
            target => target.map_err(|errno| self.read_error(relative, errno))?,
        };
        let target = match self.origin {
            Origin::Source => macos::compose_target(parent, target),
            Origin::Build => target,
        };
        self.count(relative, 0, target.as_bytes().len())?;
        Ok(Some(EntryKind::Link { modified: stat.st_mtime, target }))
    }

    fn read_file(&mut self, relative: &Path, stat: &Stat) -> Result<EntryKind, PackError> {
        let size = u64::try_from(stat.st_size).unwrap_or(0);
        self.count(relative, size, 0)?;

        let smallest = self.largest.last().map_or(0, |file| file.bytes);
        if self.largest.len() < LARGEST_LISTED || size > smallest {
            self.largest.truncate(LARGEST_LISTED - 1);
            self.largest.push(LargeFile { bytes: size, path: relative.to_owned() });
            self.largest.sort_by(|a, b| b.cmp(a));
        }
        Ok(EntryKind::File { size, modified: stamp::modified(stat), stamp: Stamp::of(stat) })
    }

    /// Counts an entry. Bytes are still counted above their limit, so that the error can name the largest files. The
    /// limit of entries ends the walk at once, because there may be millions.
    fn count(&mut self, relative: &Path, size: u64, target_length: usize) -> Result<(), PackError> {
        let path = || self.directory.join(relative);
        if relative.components().count() > self.limits.depth {
            let limit = self.limits.depth;
            return Err(PackError::TooDeep { path: path(), limit });
        }

        let length = relative.as_os_str().len();
        if length.max(target_length) > self.limits.path_bytes {
            let limit = self.limits.path_bytes;
            return Err(PackError::PathTooLong { path: path(), limit });
        }

        self.count += 1;
        let top_level = relative.parent().and_then(|parent| parent.iter().next()).unwrap_or_default().to_owned();
        *self.entry_counts.entry(top_level).or_default() += 1;
        if self.count > self.limits.entries {
            let fullest = self
                .entry_counts
                .iter()
                .max_by_key(|(_, count)| **count)
                .map_or_else(PathBuf::new, |(top_level, _)| PathBuf::from(top_level));
            return Err(PackError::TooMany { limit: self.limits.entries, fullest: self.directory.join(fullest) });
        }

        let long_path_bytes: u64 = [length, target_length]
            .into_iter()
            .filter(|length| *length >= SHORT_PATH_BYTES)
            .map(|length| BLOCK_BYTES + padded(length as u64 + 1))
            .sum();
        self.bytes = self.bytes.saturating_add(BLOCK_BYTES + long_path_bytes).saturating_add(padded(size));
        Ok(())
    }

    fn add_rules(&mut self, relative: &Path, file: &str) -> Result<(), PackError> {
        let directory = self.directory.join(relative);
        let path = directory.join(file);
        // This follows a link, because a link at this path is meant to apply here.
        let content = match fs::metadata(&path) {
            Ok(metadata) if !metadata.is_file() => return Ok(()),
            _ => fs::read(&path),
        };
        let content = content.map_err(|source| PackError::Read { path: path.clone(), source })?;

        let mut added = self.rules.add(&directory, &content);
        if file == PMIGNORE {
            added = added.and_then(|()| self.pmignore_rules.add(&directory, &content));
        }
        added.map_err(|fault| PackError::Pattern { path, line: fault.line, reason: fault.reason })
    }

    fn skip<T>(&mut self, path: PathBuf, reason: Reason) -> Option<T> {
        self.skipped.push(SkippedFile { path, reason });
        None
    }

    fn read_error(&self, relative: &Path, errno: Errno) -> PackError {
        read_error(self.directory, relative, errno.into())
    }
}

/// True if a file starts with [`PULLED_HEADER`], with any line ending. Packing reports unreadable files.
fn is_pulled(parent: &OwnedFd, name: &OsStr) -> bool {
    first_bytes::<{ PULLED_HEADER.len() }>(parent, name)
        .is_some_and(|start| start.starts_with(PULLED_HEADER.trim_end().as_bytes()))
}

/// The beginning of a file; none if the file is shorter or unreadable.
fn first_bytes<const COUNT: usize>(parent: &OwnedFd, name: &OsStr) -> Option<[u8; COUNT]> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut file = fs::File::from(openat(parent, name, flags, Mode::empty()).ok()?);
    let mut start = [0_u8; COUNT];
    file.read_exact(&mut start).ok().map(|()| start)
}

/// The names in a directory, in the order in which they are packed.
fn read_sorted_names(directory: &OwnedFd) -> Result<Vec<OsString>, Errno> {
    let mut names = Vec::new();
    for entry in Dir::read_from(directory)? {
        let name = entry?.file_name().to_bytes().to_vec();
        if !matches!(name.as_slice(), b"." | b"..") {
            names.push(OsString::from_vec(name));
        }
    }

    macos::compose_all(&mut names, |name| macos::inode(directory, name));
    names.sort_unstable();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pulled_secrets_are_left_out_with_a_notice() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(".env"), "A=1\n").unwrap();
        fs::write(directory.path().join("live"), format!("{PULLED_HEADER}A=2\n")).unwrap();

        let contents = Contents::from_source(directory.path()).unwrap();

        assert_eq!(contents.entries.len(), 1);
        let notice = SkippedFile::notice(&contents.skipped).unwrap();
        assert!(notice.contains("live (it has secrets"), "{notice}");
    }
}
