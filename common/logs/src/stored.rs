//! Finds the logs on a disk, and their owners.

use std::path::{Path, PathBuf};
use std::{fs, io};

use common::api::logs::LogOwner;
use common::id::{ApplicationId, InstanceId};
use common::time::{Span, Timestamp};

use crate::times::timestamp;

pub(crate) const OWNER_FILE: &str = "owner.json";
/// Twice the time in which a version that keeps crashing is rolled back.
const SETTLING_TIME: Span = Span::seconds(10 * 60);

/// The log of one instance.
#[derive(Clone, Debug)]
pub struct StoredLog {
    /// The instance that it belongs to.
    pub owner: LogOwner,
    /// The log's directory.
    pub directory: PathBuf,
    /// If the instance still exists, the directory to which its log will move.
    pub moves_to: Option<PathBuf>,
    /// True if the record of the owner exists but is unreadable, so that the limits of the log are unknown.
    pub(crate) is_owner_damaged: bool,
}

impl StoredLog {
    /// The directory of an instance's log below `root`: `<root>/<application>/<instance>`.
    pub fn path_for(root: &Path, owner: &LogOwner) -> PathBuf {
        root.join(owner.application.to_string()).join(owner.instance.to_string())
    }

    /// The log in the directory of an instance that exists.
    ///
    /// # Errors
    /// `NotFound` if its owner has not been written. Any other error means that the record of the owner is damaged.
    pub fn live(directory: PathBuf, root: &Path) -> io::Result<Self> {
        let owner = read_owner(&directory)?;
        Ok(Self { moves_to: Some(Self::path_for(root, &owner)), owner, directory, is_owner_damaged: false })
    }

    /// The log in a directory that [`Self::path_for`] named; none if the path does not have that form.
    pub fn at(directory: PathBuf) -> Option<Self> {
        let number = |path: &Path| path.file_name()?.to_str()?.parse().ok();
        let owner_from_path = LogOwner {
            application: ApplicationId(number(directory.parent()?)?),
            instance: InstanceId(number(&directory)?),
            ..LogOwner::default()
        };

        let recorded = read_owner(&directory);
        let is_owner_damaged = recorded.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound);
        Some(Self { owner: recorded.unwrap_or(owner_from_path), directory, moves_to: None, is_owner_damaged })
    }

    /// The logs of one application below `root`.
    ///
    /// # Errors
    /// If a directory is unreadable.
    pub fn for_application(root: &Path, application: ApplicationId) -> io::Result<Vec<Self>> {
        let paths = list(&root.join(application.to_string()))?;
        Ok(paths.into_iter().filter_map(Self::at).collect())
    }

    /// The directories of all logs below `root`.
    ///
    /// # Errors
    /// If a directory is unreadable.
    pub fn all_paths(root: &Path) -> io::Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for application in list(root)? {
            paths.extend(list(&application)?);
        }
        Ok(paths)
    }

    /// Marks the log of an instance that still exists as [settled](LogOwner::is_settled) when it is old enough.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn settle(&mut self, now: Timestamp) -> io::Result<()> {
        if self.owner.is_settled || self.moves_to.is_none() {
            return Ok(());
        }

        let owner_written = fs::metadata(self.directory.join(OWNER_FILE))?.modified()?;
        self.owner.is_settled = now.since(timestamp(owner_written)) >= SETTLING_TIME;
        write_owner(&self.directory, &self.owner)
    }

    /// The directory in which the log is at this moment.
    pub fn current_directory(&self) -> &Path {
        match &self.moves_to {
            Some(destination) if !self.directory.is_dir() => destination,
            _ => &self.directory,
        }
    }
}

/// Fails if the file is missing or damaged. The log is still readable without it.
fn read_owner(log_directory: &Path) -> io::Result<LogOwner> {
    Ok(serde_json::from_slice(&fs::read(log_directory.join(OWNER_FILE))?)?)
}

/// Records the owner of a log, unless that has been done. Creates the log's directory, but not its parent, so that a
/// removed instance does not come back.
///
/// # Errors
/// If the disk fails, or the parent does not exist.
pub fn write_owner(log_directory: &Path, owner: &LogOwner) -> io::Result<()> {
    if read_owner(log_directory).is_ok_and(|recorded| recorded == *owner) {
        return Ok(());
    }

    if let Err(error) = fs::create_dir(log_directory)
        && error.kind() != io::ErrorKind::AlreadyExists
    {
        return Err(error);
    }

    let partial = log_directory.join("owner.partial");
    fs::write(&partial, serde_json::to_vec(owner)?)?;
    fs::rename(partial, log_directory.join(OWNER_FILE))
}

/// The paths in a directory; none if it does not exist.
///
/// # Errors
/// If it is unreadable.
pub fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?.map(|entry| Ok(entry?.path())).collect(),
    }
}
