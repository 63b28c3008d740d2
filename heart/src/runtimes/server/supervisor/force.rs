//! `pm service force-primary`: lets a primary on this machine serve without a lease, while no pacemaker responds.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use common::id::ApplicationId;
use common::replication::{ServerDuty, ServerRole};
use host::sync_directory;
use rustix::fs::{Mode, OFlags, open};
use serde_json::Value;

use super::member::{FORCED_FILE, ROLE_FILE};
use crate::machine::directories::{Directories, run_directories};
use crate::process::shim::StoredSpecification;
use crate::runtimes::is_managed_server;

/// Far more than a role needs.
const ROLE_MAX_BYTES: u64 = 4096;

/// A primary that needs a lease to serve.
#[derive(Debug)]
pub struct LeasedPrimary {
    /// The name of its server, such as `db.shop`.
    pub name: String,
    /// The workspace of the server.
    pub workspace: String,
    directory: PathBuf,
}

impl LeasedPrimary {
    /// Finds all leased primaries in a heart's data directory.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn all(heart: &Path) -> io::Result<Vec<Self>> {
        // `run_directories` does not report a directory that cannot be read.
        fs::read_dir(heart)?;
        Ok(run_directories(heart)
            .into_iter()
            .filter(|run| is_managed_server(run))
            .filter_map(|run| Self::from_run(heart, &run))
            .collect())
    }

    fn from_run(heart: &Path, run: &Path) -> Option<Self> {
        let environment = StoredSpecification::read(run).ok()?.specification.environment;
        let metadata: Value = serde_json::from_str(environment.get("PM_METADATA")?).ok()?;
        let application = &metadata["application"];
        let data = Directories::new(heart.to_owned()).data(ApplicationId(application["application_id"].as_u64()?));

        // Directories from before a loss of the data may be there too.
        let roles =
            fs::read_dir(data).ok()?.flatten().filter_map(|entry| Some((read_role(&entry.path())?, entry.path())));
        let (role, directory) = roles.max_by_key(|(role, _)| role.epoch)?;
        if !matches!(role.duty, ServerDuty::Alone(_) | ServerDuty::Paired(_)) {
            return None;
        }

        Some(Self {
            name: application["name"].as_str()?.to_owned(),
            workspace: application["workspace_stub"].as_str()?.to_owned(),
            directory,
        })
    }

    /// Makes the primary serve until the leader gives it another role.
    ///
    /// # Errors
    /// If its directory cannot be written.
    pub fn force(&self) -> io::Result<()> {
        match File::create_new(self.directory.join(FORCED_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => sync_directory(&self.directory),
        }
    }
}

/// The directory belongs to the server's user, so a link, a pipe or a huge file must do no harm.
fn read_role(directory: &Path) -> Option<ServerRole> {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = File::from(open(directory.join(ROLE_FILE), flags, Mode::empty()).ok()?);
    serde_json::from_reader(file.take(ROLE_MAX_BYTES)).ok()
}
