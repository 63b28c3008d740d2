//! The entry of an observed command in the cache: its inputs, and what it has made of them.
//!
//! An entry is one file, so that two builds never mix theirs: a line of JSON, then the content of each output file. It
//! is not flushed to the disk. Instead, its content is checked before anything is restored.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use serde::{Deserialize, Serialize};

use super::accesses::{Access, Accesses, Obstacle};
use super::paths::{Content, PathState, Scope, listing_digest};

/// A command may also depend on the date, which cannot be observed.
const MAX_AGE: Duration = Duration::from_hours(24);

/// The first line of an entry.
#[derive(Serialize, Deserialize)]
struct Record {
    made: SystemTime,
    variables: u128,
    /// Each directory comes before its entries, here and in `outputs`.
    inputs: Vec<Input>,
    outputs: Vec<Output>,
}

/// A path before the command ran.
#[derive(Serialize, Deserialize)]
struct Input {
    path: PathBuf,
    state: PathState,
    /// The digest of a file that was read, or of a directory that was listed. A listing leaves out the written paths,
    /// which are inputs of their own.
    digest: Option<u128>,
    is_written: bool,
}

/// A path that the command has changed.
#[derive(Serialize, Deserialize)]
struct Output {
    path: PathBuf,
    state: PathState,
    mode: u32,
    /// Seconds and nanoseconds. With the same times, the parts of the release stay the same.
    modified: (i64, i64),
    /// The digest of a file.
    digest: Option<u128>,
}

/// The reason why an entry cannot be used. The text follows "because".
#[derive(Debug, thiserror::Error)]
pub(super) enum Change {
    #[error("its result is older than a day")]
    Age,
    #[error("a variable has changed")]
    Variables,
    #[error("{} has changed", .0.display())]
    Path(PathBuf),
    #[error("its result in the cache is damaged")]
    Damage,
}

/// An open entry.
pub(super) struct Entry {
    record: Record,
    file: File,
    /// The place of the first output file's content.
    contents_start: u64,
}

impl Entry {
    /// Returns none if there is no entry that this program can read.
    pub(super) fn open(path: &Path) -> Option<Self> {
        let file = File::open(path).ok()?;
        let mut line = String::new();
        BufReader::new(&file).read_line(&mut line).ok()?;
        Some(Self { record: serde_json::from_str(&line).ok()?, file, contents_start: line.len() as u64 })
    }

    /// Returns none if the entry can be restored.
    pub(super) fn first_change(&self, variables: u128, scope: &Scope) -> Option<Change> {
        let Record { made, inputs, .. } = &self.record;
        if !made.elapsed().is_ok_and(|age| age < MAX_AGE) {
            return Some(Change::Age);
        }
        if self.record.variables != variables {
            return Some(Change::Variables);
        }

        let written: HashSet<&Path> =
            inputs.iter().filter(|input| input.is_written).map(|input| &*input.path).collect();
        let has_other_content = |input: &&Input| {
            let digest = || match input.state {
                PathState::Directory => {
                    listing_digest(&input.path, |path| written.contains(path) || scope.ignores(path))
                }
                _ => Content::of_file(&input.path, scope).map(|content| content.digest),
            };
            input.digest.is_some() && digest().ok() != input.digest
        };
        // Most edits change a size, which is found without reading any file.
        let with_other_state = inputs.iter().find(|input| PathState::of(&input.path) != input.state);
        if let Some(input) = with_other_state.or_else(|| inputs.iter().find(has_other_content)) {
            return Some(Change::Path(scope.name(&input.path)));
        }

        if self.is_intact().unwrap_or(false) { None } else { Some(Change::Damage) }
    }

    fn is_intact(&self) -> io::Result<bool> {
        (&self.file).seek(SeekFrom::Start(self.contents_start))?;
        for output in &self.record.outputs {
            if let PathState::File { size, .. } = output.state
                && Some(Content::read((&self.file).take(size))?.digest) != output.digest
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Changes the package as the command did.
    pub(super) fn restore(&self) -> io::Result<()> {
        let outputs = &self.record.outputs;
        for output in outputs.iter().rev() {
            match PathState::of(&output.path) {
                PathState::Missing => {}
                PathState::Directory if output.state == PathState::Directory => {}
                PathState::Directory => fs::remove_dir_all(&output.path)?,
                _ => fs::remove_file(&output.path)?,
            }
        }

        (&self.file).seek(SeekFrom::Start(self.contents_start))?;
        for output in outputs {
            match &output.state {
                PathState::Directory => fs::create_dir_all(&output.path)?,
                PathState::File { size, .. } => {
                    io::copy(&mut (&self.file).take(*size), &mut File::create_new(&output.path)?)?;
                }
                PathState::Link { target } => symlink(target, &output.path)?,
                PathState::Missing | PathState::Special => {}
            }
        }

        outputs.iter().rev().filter(|output| output.state != PathState::Missing).try_for_each(Output::set_attributes)
    }
}

impl Output {
    fn set_attributes(&self) -> io::Result<()> {
        if !matches!(self.state, PathState::Link { .. }) {
            fs::set_permissions(&self.path, Permissions::from_mode(self.mode))?;
        }
        let time = Timespec { tv_sec: self.modified.0, tv_nsec: self.modified.1 };
        let times = Timestamps { last_access: time, last_modification: time };
        Ok(utimensat(CWD, &self.path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
}

/// Stores the result of a command that has just ended.
pub(super) fn write(path: &Path, variables: u128, accesses: &Accesses<'_>) -> Result<(), Obstacle> {
    if let Some(obstacle) = &accesses.obstacle {
        return Err(obstacle.clone());
    }

    let sorted: BTreeMap<&Path, &Access> =
        accesses.paths.iter().map(|(path, access)| (Path::new(path), access)).collect();
    let mut record = Record { made: SystemTime::now(), variables, inputs: Vec::new(), outputs: Vec::new() };
    // The paths below a former directory are gone, even if a link leads to others with their names.
    let mut former_directory: Option<&Path> = None;
    for (path, access) in sorted {
        record.inputs.push(input(path, access, accesses)?);

        let is_gone = former_directory.is_some_and(|former| path.starts_with(former));
        if access.is_written && !is_gone {
            let state = PathState::of(path);
            former_directory = (state != PathState::Directory).then_some(path);
            record.outputs.extend(output(path, state, access, accesses.scope)?);
        }
    }
    Ok(write_file(path, &record)?)
}

fn input(path: &Path, access: &Access, accesses: &Accesses<'_>) -> Result<Input, Obstacle> {
    let scope = accesses.scope;
    let is_written = |path: &Path| accesses.paths.get(path.as_os_str()).is_some_and(|access| access.is_written);

    let digest = match (&access.before, access.content_before) {
        _ if !access.is_read => None,
        (PathState::Directory, _) => Some(listing_digest(path, |path| is_written(path) || scope.ignores(path))?),
        (PathState::File { .. }, Some(content)) => Some(checked_digest(content, path, scope)?),
        (PathState::File { .. }, None) => Some(checked_digest(Content::of_file(path, scope)?, path, scope)?),
        (PathState::Missing | PathState::Link { .. } | PathState::Special, _) => None,
    };
    Ok(Input { path: path.to_owned(), state: access.before.clone(), digest, is_written: access.is_written })
}

/// Returns none if nothing has to be restored.
fn output(path: &Path, state: PathState, access: &Access, scope: &Scope) -> Result<Option<Output>, Obstacle> {
    let digest = match state {
        PathState::File { .. } => Some(checked_digest(Content::of_file(path, scope)?, path, scope)?),
        _ => None,
    };

    let is_in_package = path.starts_with(&scope.package);
    let is_unchanged = state == access.before && digest == access.content_before.map(|content| content.digest);
    // The state of a directory lacks its mode.
    let is_own_directory = is_in_package && state == PathState::Directory;
    if is_unchanged && !is_own_directory {
        return Ok(None);
    }
    if !is_in_package || state == PathState::Special {
        return Err(Obstacle::ForeignOutput(scope.name(path)));
    }

    let mut output = Output { path: path.to_owned(), state, mode: 0, modified: (0, 0), digest };
    if output.state != PathState::Missing {
        let metadata = path.symlink_metadata()?;
        output.mode = metadata.mode();
        output.modified = (metadata.mtime(), metadata.mtime_nsec());
    }
    Ok(Some(output))
}

fn checked_digest(content: Content, path: &Path, scope: &Scope) -> Result<u128, Obstacle> {
    if content.names_release_variable {
        return Err(Obstacle::ReleaseVariable(scope.name(path)));
    }
    Ok(content.digest)
}

fn write_file(path: &Path, record: &Record) -> io::Result<()> {
    let directory = path.with_file_name("");
    fs::create_dir_all(&directory)?;
    let mut file = tempfile::NamedTempFile::new_in(directory)?;

    let mut line = serde_json::to_vec(record)?;
    line.push(b'\n');
    file.write_all(&line)?;
    for output in record.outputs.iter().filter(|output| output.digest.is_some()) {
        io::copy(&mut File::open(&output.path)?, file.as_file_mut())?;
    }

    file.persist(path)?;
    Ok(())
}
