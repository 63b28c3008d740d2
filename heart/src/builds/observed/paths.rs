//! The state and the content of paths, in a form that can be compared between builds.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::bytes::Regex;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

/// The variables that differ for each release. No system call shows that a variable is read, so they count as inputs
/// if a file that was read or written has their name.
pub(super) const RELEASE_VARIABLES: [&str; 3] = ["PM_COMMIT", "PM_METADATA", "PM_RUN"];
/// More than the longest of these names, so that each is complete in one chunk.
const OVERLAP_BYTES: usize = 16;
const CHUNK_BYTES: u64 = 256 << 10;
/// A larger file outside the package is a tool, such as Node.js, and is identified without reading it.
const READ_TOOL_MAX_BYTES: u64 = 1 << 20;

/// The paths that matter to a command's result.
pub(super) struct Scope {
    /// The top of the package.
    pub(super) package: PathBuf,
    /// Caches and temporary files, which are neither inputs nor outputs.
    pub(super) ignored: Vec<PathBuf>,
}

impl Scope {
    pub(super) fn ignores(&self, path: &Path) -> bool {
        self.ignored.iter().any(|ignored| path.starts_with(ignored))
    }

    /// The path as a user knows it.
    pub(super) fn name(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.package).ok().filter(|inside| !inside.is_empty()).unwrap_or(path).to_owned()
    }
}

/// The result of looking at a path. Times are left out, because each build gives its source new times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PathState {
    /// The path does not exist, or cannot be reached.
    Missing,
    Directory,
    File {
        size: u64,
        mode: u32,
    },
    Link {
        target: PathBuf,
    },
    /// A socket, a pipe or a device.
    Special,
}

impl PathState {
    pub(super) fn of(path: &Path) -> Self {
        let Ok(metadata) = path.symlink_metadata() else { return Self::Missing };
        if metadata.is_dir() {
            Self::Directory
        } else if metadata.is_file() {
            Self::File { size: metadata.len(), mode: metadata.mode() }
        } else if metadata.is_symlink() {
            fs::read_link(path).map_or(Self::Missing, |target| Self::Link { target })
        } else {
            Self::Special
        }
    }
}

/// The result of reading a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) digest: u128,
    pub(super) names_release_variable: bool,
}

impl Content {
    /// Reads a file. One that this user may not read has the default content, because the command could not read it
    /// either.
    pub(super) fn of_file(path: &Path, scope: &Scope) -> io::Result<Self> {
        let file = match File::open(path) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(Self::default()),
            opened => opened?,
        };

        let metadata = file.metadata()?;
        if metadata.len() > READ_TOOL_MAX_BYTES && !path.starts_with(&scope.package) {
            let identity = format!("{} {} {}", metadata.ino(), metadata.ctime(), metadata.ctime_nsec());
            return Self::read(identity.as_bytes());
        }
        Self::read(file)
    }

    pub(super) fn read(mut reader: impl io::Read) -> io::Result<Self> {
        let mut hasher = Xxh3::new();
        let mut is_named = false;
        let mut buffer = Vec::new();

        loop {
            let overlap = buffer.len();
            if reader.by_ref().take(CHUNK_BYTES).read_to_end(&mut buffer)? == 0 {
                return Ok(Self { digest: hasher.digest128(), names_release_variable: is_named });
            }
            hasher.update(&buffer[overlap..]);
            is_named |= names_release_variable(&buffer);
            buffer.drain(..buffer.len().saturating_sub(OVERLAP_BYTES));
        }
    }
}

pub(super) fn names_release_variable(text: &[u8]) -> bool {
    #[expect(clippy::unwrap_used, reason = "the pattern is constant")]
    static NAME: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(&format!(r"(?-u)\b({})\b", RELEASE_VARIABLES.join("|"))).unwrap());
    NAME.is_match(text)
}

/// The digest of the names and kinds in a directory, without the `skipped` paths. A directory that cannot be listed
/// counts as empty.
pub(super) fn listing_digest(directory: &Path, is_skipped: impl Fn(&Path) -> bool) -> io::Result<u128> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten() {
        let entry = entry?;
        if is_skipped(&entry.path()) {
            continue;
        }

        let kind = entry.file_type()?;
        let mut name = entry.file_name();
        if kind.is_dir() {
            name.push("/");
        } else if kind.is_symlink() {
            name.push("/link");
        }
        names.push(name);
    }

    names.sort();
    Ok(digest_of_words(&names))
}

pub(super) fn digest_of_words<'a>(words: impl IntoIterator<Item = &'a OsString>) -> u128 {
    let mut hasher = Xxh3::new();
    for word in words {
        hasher.update(word.as_bytes());
        hasher.update(&[0]);
    }
    hasher.digest128()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_of_a_release_variable_is_found_across_chunks_but_not_inside_another_name() {
        let padding = " ".repeat(usize::try_from(CHUNK_BYTES).unwrap() - 5);

        for (text, is_named) in [("env.PM_COMMIT;", true), ("PM_METADATA", true), ("PNPM_RUN PM_COMMITS", false)] {
            let content = Content::read(format!("{padding}{text}").as_bytes()).unwrap();

            assert_eq!(content.names_release_variable, is_named, "{text}");
        }
    }
}
