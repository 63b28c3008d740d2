//! The paths that a command has looked at, read and written, each with its state from before the command.
//!
//! Each access is recorded before the kernel performs it. So the state at the first access to a path is its state from
//! before the command, and only the content of a file that is about to be written has to be read immediately.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

use super::paths::{Content, PathState, Scope};

/// The most links that Linux follows in one path.
const LINKS_MAX: usize = 40;
/// The most paths that are recorded. The largest builds of Next.js touch about a tenth of that.
const PATHS_MAX: usize = 1_000_000;
/// The directories in which the kernel describes the machine and the process itself.
const KERNEL_DIRECTORIES: [&str; 3] = ["/dev", "/proc", "/sys"];

/// The reason why a command's result cannot be reused. The text follows "because".
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("it used the network")]
    Network,
    #[error("it used a program that was already running")]
    OtherProcess,
    #[error("it left a process running")]
    RemainingProcess,
    #[error("it made a sandbox of its own")]
    OwnSandbox,
    #[error("it used more than {PATHS_MAX} files")]
    TooManyPaths,
    #[error("it changed {}, which is not a file of the project", .0.display())]
    ForeignOutput(PathBuf),
    #[error("{} names PM_COMMIT, PM_METADATA or PM_RUN, which differ for each release", .0.display())]
    ReleaseVariable(PathBuf),
    #[error("this machine does not let it be observed ({0})")]
    Unobservable(String),
    #[error("its files could not be recorded ({0})")]
    Files(String),
}

impl From<io::Error> for Obstacle {
    fn from(error: io::Error) -> Self {
        Self::Files(error.to_string())
    }
}

/// The effect of a system call on a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// Asks for its kind, size, mode or target.
    Look,
    /// Reads it, if it is a file.
    Read,
    /// Lists the directory.
    List,
    /// Changes or creates the file that the path leads to.
    Write,
    /// Creates or removes the path itself, even if it is a link.
    Replace,
}

/// The record of one path.
#[derive(Debug)]
pub(super) struct Access {
    pub(super) before: PathState,
    /// True if the result depends on the content of the file, or on the names in the directory.
    pub(super) is_read: bool,
    pub(super) is_written: bool,
    /// The earlier content of a file that has been written.
    pub(super) content_before: Option<Content>,
}

/// Everything that a command has done so far.
pub(super) struct Accesses<'a> {
    pub(super) scope: &'a Scope,
    /// By absolute paths without links.
    pub(super) paths: HashMap<OsString, Access>,
    /// The addresses of the Unix sockets on which its own processes listen.
    own_sockets: HashSet<OsString>,
    /// The first reason against reusing its result.
    pub(super) obstacle: Option<Obstacle>,
}

impl<'a> Accesses<'a> {
    pub(super) fn new(scope: &'a Scope) -> Self {
        Self { scope, paths: HashMap::new(), own_sockets: HashSet::new(), obstacle: None }
    }

    pub(super) fn add_obstacle(&mut self, obstacle: Obstacle) {
        self.obstacle.get_or_insert(obstacle);
    }

    /// Records an access to an absolute path.
    pub(super) fn add(&mut self, path: &Path, effect: Effect) -> Result<(), Obstacle> {
        if self.paths.len() > PATHS_MAX {
            return Err(Obstacle::TooManyPaths);
        }
        let Some(path) = self.resolve(path, effect) else { return Ok(()) };
        if matches!(effect, Effect::Write | Effect::Replace) {
            return self.mark_written(&path);
        }

        if let Some(access) = self.access(&path) {
            let is_directory = access.before == PathState::Directory;
            access.is_read |= effect == if is_directory { Effect::List } else { Effect::Read };
        }
        Ok(())
    }

    /// Records the removal of a path. It fails for a directory with entries, so the result depends on them.
    pub(super) fn add_removal(&mut self, path: &Path) -> Result<(), Obstacle> {
        self.add(path, Effect::Replace)?;
        let Some(path) = self.resolve(path, Effect::Replace) else { return Ok(()) };
        if let Some(access) = self.access(&path) {
            access.is_read = true;
        }
        Ok(())
    }

    /// Records a renaming, which changes every path below both names. Linux can also exchange the two.
    pub(super) fn add_rename(&mut self, old: &Path, new: &Path) -> Result<(), Obstacle> {
        let (Some(old), Some(new)) = (self.resolve(old, Effect::Replace), self.resolve(new, Effect::Replace)) else {
            return Ok(());
        };

        for (from, to) in [(&old, &new), (&new, &old)] {
            // Entries that another process removes meanwhile are recorded by that removal.
            for entry in WalkDir::new(from).follow_root_links(false).into_iter().flatten() {
                let mut destination = to.clone();
                destination.extend(entry.path().iter().skip(from.iter().count()));
                for path in [entry.path(), &destination] {
                    self.mark_written(path)?;
                    if let Some(access) = self.access(path) {
                        access.is_read = true;
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) fn add_listener(&mut self, address: OsString) {
        self.own_sockets.insert(address);
    }

    /// Records a connection to a Unix socket. C libraries try that of a name service, which usually does not exist.
    pub(super) fn add_connection(&self, address: &OsStr) -> Result<(), Obstacle> {
        let path = Path::new(address);
        let is_missing = path.is_absolute() && !path.exists();
        if is_missing || self.own_sockets.contains(address) { Ok(()) } else { Err(Obstacle::OtherProcess) }
    }

    /// Follows a path as the kernel will, and records each step. Returns none if the call will fail on the way.
    fn resolve(&mut self, path: &Path, effect: Effect) -> Option<PathBuf> {
        let mut remaining = reversed_names(path);
        let mut current = PathBuf::from("/");
        let mut link_count = 0;

        while let Some(name) = remaining.pop() {
            if name == ".." {
                current.pop();
                continue;
            }
            current.push(name);
            if KERNEL_DIRECTORIES.iter().any(|directory| current.as_os_str() == *directory) {
                return None;
            }

            let is_last = remaining.is_empty();
            match self.current_state(&current) {
                PathState::Link { target } if !is_last || effect != Effect::Replace => {
                    link_count += 1;
                    if link_count > LINKS_MAX {
                        return None;
                    }
                    current.pop();
                    if target.is_absolute() {
                        current = PathBuf::from("/");
                    }
                    remaining.extend(reversed_names(&target));
                }
                PathState::Directory => {}
                // Another thread may create the directory before the kernel performs this call.
                PathState::Missing if matches!(effect, Effect::Write | Effect::Replace) => {}
                _ if is_last => {}
                _ => return None,
            }
        }
        Some(current)
    }

    /// Records that a path was looked at, and returns its present state.
    fn current_state(&mut self, path: &Path) -> PathState {
        match self.access(path) {
            Some(access) if !access.is_written => access.before.clone(),
            Some(_) | None => PathState::of(path),
        }
    }

    /// The record of a path without links; none for an ignored path.
    fn access(&mut self, path: &Path) -> Option<&mut Access> {
        if !self.paths.contains_key(path.as_os_str()) && !self.scope.ignores(path) {
            let access =
                Access { before: PathState::of(path), is_read: false, is_written: false, content_before: None };
            self.paths.insert(path.into(), access);
        }
        self.paths.get_mut(path.as_os_str())
    }

    fn mark_written(&mut self, path: &Path) -> Result<(), Obstacle> {
        let scope = self.scope;
        let Some(access) = self.access(path) else { return Ok(()) };
        if !access.is_written && matches!(access.before, PathState::File { .. }) {
            // The command may keep a part of the content.
            access.is_read = true;
            access.content_before = Some(Content::of_file(path, scope)?);
        }
        access.is_written = true;
        Ok(())
    }
}

/// The names in a path, the last one first.
fn reversed_names(path: &Path) -> Vec<OsString> {
    let names = path.as_os_str().as_bytes().rsplit(|byte| *byte == b'/');
    names.filter(|name| !matches!(*name, b"" | b".")).map(|name| OsStr::from_bytes(name).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_recorded_although_its_directory_does_not_exist_yet() {
        let directory = tempfile::tempdir().unwrap();
        let scope = Scope { package: directory.path().canonicalize().unwrap(), ignored: Vec::new() };
        let assets = scope.package.join("dist/assets");
        let mut accesses = Accesses::new(&scope);

        // Two threads of Vite create these at the same time.
        accesses.add(&assets, Effect::Replace).unwrap();
        accesses.add(&scope.package.join("dist"), Effect::Replace).unwrap();
        std::fs::create_dir_all(&assets).unwrap();
        accesses.add(&assets.join("index.js"), Effect::Write).unwrap();

        let access = &accesses.paths[assets.as_os_str()];
        assert_eq!(access.before, PathState::Missing);
        assert!(access.is_written);
    }
}
