//! Opens only files that belong to the site, and computes their tags.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};

use common::digest::Hasher;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat, openat2};
use rustix::io::Errno;

use super::exposure::{Exposure, ExposureRules};
use super::{Site, rules, secret};

/// The names of the file that tells the platform how to run the project. Other private files have names that begin
/// with a dot.
const MANIFEST_FILES: [&str; 2] = ["manifest.yml", "manifest.yaml"];

/// How many tags to cache. If a site has more files, some are computed again.
const CACHED_TAGS_MAX: usize = 4096;

/// The largest file to hash completely. Larger files would delay all other requests.
const HASHED_MAX_BYTES: u64 = 4 << 20;

/// The size of the pieces in which files are hashed.
const CHUNK_BYTES: usize = 64 << 10;

/// How many evenly spaced pieces of a large file to hash.
const HASHED_CHUNK_COUNT: u64 = 16;

/// The largest file with rules: more than anyone writes by hand.
const TEXT_MAX_BYTES: u64 = 1 << 20;

/// How much of a digest to use in a tag: 64 bits. Collisions would only harm the site that creates them.
const TAG_CHARACTERS: usize = 16;

/// The directory to serve.
#[derive(Debug)]
pub(super) struct Root {
    path: PathBuf,
    project: OwnedFd,
    /// The root's path in the project; empty if it is the project itself.
    subpath: PathBuf,
    package: Option<String>,
    exposure: ExposureRules,
    /// The persistent directories, to which links may lead too.
    data: Option<(PathBuf, OwnedFd)>,
    /// The tags by path, with the version of the file that was hashed, and how visitors get that version.
    tags: HashMap<String, (FileVersion, String, Exposure)>,
}

/// Identifies a version of a file while this process is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileVersion {
    inode: u64,
    /// The time of the last status change. Unlike the modification time, it cannot be set.
    changed_seconds: i64,
    changed_nanoseconds: i64,
    size: u64,
}

impl FileVersion {
    fn of(metadata: &Metadata) -> Self {
        Self {
            inode: metadata.ino(),
            changed_seconds: metadata.ctime(),
            changed_nanoseconds: metadata.ctime_nsec(),
            size: metadata.len(),
        }
    }
}

/// An open regular file.
#[derive(Debug)]
pub(super) struct OpenFile {
    pub(super) file: File,
    pub(super) size: u64,
    /// The `ETag`, with its quotation marks.
    pub(super) tag: String,
    /// True if a visitor may have uploaded it.
    pub(super) is_upload: bool,
}

/// What is at a path.
#[derive(Debug)]
pub(super) enum SitePath {
    File(OpenFile),
    Directory,
    Nothing,
}

/// What is at a path, without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathKind {
    File,
    Directory,
}

impl Root {
    pub(super) fn open(site: &Site) -> io::Result<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = Self {
            path: site.project.clone(),
            project: openat(CWD, &site.project, flags, Mode::empty())?,
            subpath: site.document_root.components().filter(|component| *component != Component::CurDir).collect(),
            package: site.package.clone(),
            exposure: ExposureRules::of(site),
            data: match &site.data {
                Some(data) => Some((data.clone(), openat(CWD, data, flags, Mode::empty())?)),
                None => None,
            },
            tags: HashMap::new(),
        };

        match root.open_inside(Path::new("."), flags) {
            Ok(_) => Ok(root),
            Err(Errno::XDEV) => Err(io::Error::other("it leads out of the application")),
            Err(error) => Err(error.into()),
        }
    }

    /// Opens `relative`. Links that lead out of the project, pipes and devices are treated as missing.
    pub(super) fn find(&mut self, relative: &str) -> SitePath {
        let is_manifest = self.subpath.as_os_str().is_empty() && MANIFEST_FILES.contains(&relative);
        if is_manifest || rules::FILES.contains(&relative) {
            return SitePath::Nothing;
        }

        let (file, metadata) = match self.open_and_stat(relative) {
            Ok((_, metadata)) if metadata.is_dir() => return SitePath::Directory,
            Ok((file, metadata)) if metadata.is_file() && !secret::is_php(relative) => (file, metadata),
            Ok(_) => return SitePath::Nothing,
            Err(error) => {
                log_unreadable(relative, &error);
                return SitePath::Nothing;
            }
        };
        match self.tag(&file, relative, FileVersion::of(&metadata)) {
            Ok((_, Exposure::Refused)) => SitePath::Nothing,
            Ok((tag, exposure)) => {
                SitePath::File(OpenFile { size: metadata.len(), file, tag, is_upload: exposure == Exposure::Upload })
            }
            Err(error) => {
                log_unreadable(relative, &error);
                SitePath::Nothing
            }
        }
    }

    /// True if the script at `relative` may run. Logs the reason if it may not.
    pub(super) fn may_run(&self, relative: &str) -> bool {
        match self.exposure.is_uploaded_script(relative) {
            Ok(false) => return true,
            Ok(true) => super::log(&format!(
                "paasmaker: {relative:?} does not run, because a visitor may have uploaded it; if it is your own, add \
                 its URL's path to `public_files`"
            )),
            Err(error) => log_unreadable(relative, &error),
        }
        false
    }

    /// The type of `relative`.
    pub(super) fn kind(&self, relative: &str) -> Option<PathKind> {
        let (_, metadata) = self.try_open(relative)?;
        if metadata.is_dir() {
            Some(PathKind::Directory)
        } else if metadata.is_file() {
            Some(PathKind::File)
        } else {
            None
        }
    }

    /// Opens a file with the server's own rules, if it exists. Unlike a visitor's file, it is not treated as missing
    /// if it cannot be opened, because it may deny access.
    pub(super) fn rules(&self, relative: &str) -> io::Result<Option<(File, FileVersion)>> {
        let directory = relative.rsplit_once('/').map(|(directory, _)| directory);
        match self.open_and_stat(relative) {
            Ok((file, metadata)) if metadata.is_file() => Ok(Some((file, FileVersion::of(&metadata)))),
            Ok(_) => Err(io::Error::other("it is not a file")),
            Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
            // Nothing is served from an unreadable directory.
            Err(_) if directory.is_some_and(|directory| self.try_open(directory).is_none()) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn try_open(&self, relative: &str) -> Option<(File, Metadata)> {
        self.open_and_stat(relative).ok()
    }

    fn open_and_stat(&self, relative: &str) -> io::Result<(File, Metadata)> {
        // Non-blocking, because opening a pipe would wait for its other end.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let path = Path::new(relative);
        let opened = match self.open_inside(path, flags) {
            Err(Errno::XDEV) => self.open_data(path, flags)?,
            opened => opened?,
        };

        let file = File::from(opened);
        let metadata = file.metadata()?;
        Ok((file, metadata))
    }

    /// Opens the target of a link into the application's persistent directories.
    fn open_data(&self, relative: &Path, flags: OFlags) -> io::Result<OwnedFd> {
        let (data_root, data) = self.data.as_ref().ok_or(Errno::XDEV)?;
        let full_path = self.path.join(&self.subpath).join(relative).canonicalize()?;
        let data_path = full_path.strip_prefix(data_root).map_err(|_| Errno::XDEV)?;
        let beneath = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS;
        Ok(openat2(data, data_path, flags, Mode::empty(), beneath)?)
    }

    fn open_inside(&self, relative: &Path, flags: OFlags) -> Result<OwnedFd, Errno> {
        openat2(
            &self.project,
            self.subpath.join(relative),
            flags,
            Mode::empty(),
            ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS,
        )
    }

    /// The tag of a file. It is the same wherever the same version runs, but changes if a startup command writes
    /// something else. Also returns how visitors get the file. An unchanged file is not read again.
    fn tag(&mut self, file: &File, relative: &str, version: FileVersion) -> io::Result<(String, Exposure)> {
        if let Some((cached, tag, exposure)) = self.tags.get(relative)
            && *cached == version
        {
            return Ok((tag.clone(), *exposure));
        }

        let exposure = self.exposure.judge(file, relative, version.size)?;
        let mut hasher = Hasher::default();
        if exposure == Exposure::Upload {
            // Browsers must not reuse a response that had other headers.
            hasher.update(b"upload");
        }
        if version.size > HASHED_MAX_BYTES {
            self.hash_large(&mut hasher, file, relative, version.size)?;
        } else {
            hash(&mut hasher, file)?;
        }
        let digest = hasher.finish();
        let tag = format!("\"{}\"", &digest.as_str()[..TAG_CHARACTERS]);

        if self.tags.len() >= CACHED_TAGS_MAX {
            self.tags.clear();
        }
        self.tags.insert(relative.to_owned(), (version, tag.clone(), exposure));
        Ok((tag, exposure))
    }

    /// The package and the path determine the content of a file, unless a startup command has changed it. Hashing some
    /// pieces detects that.
    fn hash_large(&self, hasher: &mut Hasher, file: &File, relative: &str, size: u64) -> io::Result<()> {
        if let Some(package) = &self.package {
            hasher.update(package.as_bytes());
        } else {
            let metadata = file.metadata()?;
            hasher.update(&metadata.mtime().to_le_bytes());
            hasher.update(&metadata.mtime_nsec().to_le_bytes());
        }
        hasher.update(relative.as_bytes());
        hasher.update(&size.to_le_bytes());

        let mut chunk = vec![0; CHUNK_BYTES];
        let last_offset = size - CHUNK_BYTES as u64;
        for number in 0..HASHED_CHUNK_COUNT {
            file.read_exact_at(&mut chunk, last_offset * number / (HASHED_CHUNK_COUNT - 1))?;
            hasher.update(&chunk);
        }
        Ok(())
    }
}

/// Logs why a file is treated as missing, unless the path does not name a file of the site.
fn log_unreadable(relative: &str, error: &io::Error) {
    let no_such_file =
        [Errno::NOENT, Errno::NOTDIR, Errno::XDEV, Errno::LOOP, Errno::NAMETOOLONG, Errno::INVAL, Errno::NXIO];
    if Errno::from_io_error(error).is_none_or(|errno| !no_such_file.contains(&errno)) {
        super::log(&format!("paasmaker: could not read {relative:?}, so it is treated as missing: {error}"));
    }
}

/// The text of a file with rules. Invalid characters, such as those of an old encoding in a comment, do not prevent
/// reading the rules.
pub(super) fn read_text(file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(TEXT_MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > TEXT_MAX_BYTES {
        return Err(io::Error::other("it is larger than 1 MB"));
    }
    Ok(common::text::decode_lossy(&bytes).into_owned())
}

fn hash(hasher: &mut Hasher, file: &File) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut offset = 0;
    loop {
        match file.read_at(&mut buffer, offset)? {
            0 => return Ok(()),
            length => {
                hasher.update(&buffer[..length]);
                offset += length as u64;
            }
        }
    }
}
