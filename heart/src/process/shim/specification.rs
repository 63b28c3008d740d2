//! The specification of a run, which the shim needs. Most of it stays in the run directory, so that other programs can
//! later find out what is running there.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use common::application::StopSignal;
use common::fence::FENCE_GRACE;
use common::id::InstanceId;
use common::time::Span;
use common::workspace::DEFAULT_WORKSPACE;
use host::{create_private, remove_file_if_present};
use serde::{Deserialize, Serialize};

use super::lease::Lease;
use super::log::{self, LogLimits};
use super::record;
use super::secrets::Secrets;
use super::start_request::LaunchRequest;
use super::streams::Streams;
use crate::machine::directories::Directories;
use crate::sandbox::{MemoryRank, Sandbox};

/// The file's name in the run directory.
const FILE_NAME: &str = "specification.json";

/// The variable that marks every process of a run. Its value is in the specification file.
pub(crate) const RUN_VARIABLE: &str = "PM_RUN";

/// The variable that names the application. Our own scripts have it too, so that `ps` can show the name.
pub(crate) const METADATA_VARIABLE: &str = "PM_METADATA";

/// Everything that a shim needs to run an instance once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Specification {
    /// The instance to run.
    pub instance: InstanceId,
    /// The program and its arguments; the program is looked up in the environment's `PATH`.
    pub arguments: Vec<String>,
    /// The whole environment of the application, which inherits nothing. `PM_RUN` is added.
    pub environment: BTreeMap<String, String>,
    /// The secret variables, which are never written to disk.
    #[serde(skip)]
    pub secrets: Secrets,
    /// The working directory.
    pub directory: PathBuf,
    /// The application's input and output, if they do not go to a log.
    #[serde(skip)]
    pub streams: Option<Streams>,
    /// Sent to the application when a stop is requested.
    pub stop_signal: StopSignal,
    /// The time between the stop signal and SIGKILL for the whole tree.
    pub grace: Span,
    /// The longer grace period that applies while a program handles the stop signal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task_grace: Option<Span>,
    /// The directory for the output, which all runs of the instance share.
    pub log_directory: PathBuf,
    /// How much output to keep.
    pub log_limits: LogLimits,
    /// The lease that an exclusive instance needs to run; none for others.
    #[serde(default)]
    pub lease: Option<Lease>,
    /// The application's sandbox; none if it sees the same as the heart.
    #[serde(rename = "house", default, skip_serializing_if = "Option::is_none")]
    pub sandbox: Option<Sandbox>,
}

/// The file's content: the specification and the marker of this run.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredSpecification {
    /// Unguessable, so that no unrelated process can have it in its environment.
    pub(crate) marker: String,
    pub(crate) specification: Specification,
    /// The offset in the log at which the output of this run begins. Earlier runs have written to the same log.
    #[serde(default)]
    pub(crate) log_start: u64,
}

/// The application of a run, as `PM_METADATA` names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(crate) struct RunOwner {
    pub(crate) workspace_stub: String,
    pub(crate) name: String,
}

impl RunOwner {
    /// The application as an argument of `pm`: with its workspace, unless that is the default workspace.
    pub(crate) fn argument(&self) -> String {
        match self.workspace_stub.as_str() {
            DEFAULT_WORKSPACE => self.name.clone(),
            workspace => format!("{} --workspace {workspace}", self.name),
        }
    }
}

impl Specification {
    /// The application; none for the test of the sandbox.
    pub(crate) fn owner(&self) -> Option<RunOwner> {
        #[derive(Deserialize)]
        struct Metadata {
            application: RunOwner,
        }

        let metadata = serde_json::from_str::<Metadata>(self.environment.get(METADATA_VARIABLE)?).ok()?;
        Some(metadata.application)
    }

    /// True for the commands of a build, in a sandbox.
    pub(crate) fn is_build(&self) -> bool {
        self.sandbox.as_ref().and_then(|sandbox| sandbox.rank) == Some(MemoryRank::Build)
    }

    /// The parent of the application's directories, if its sandbox shows any.
    pub(crate) fn data_directory(&self) -> Option<&Path> {
        let sandbox = self.sandbox.as_ref()?;
        let all_data = Directories::new(sandbox.heart.clone()).all_data();
        let volumes = sandbox.image.iter().flat_map(|image| &image.volumes);
        let paths = sandbox.mounts.iter().map(|mount| &mount.outside).chain(volumes.map(|volume| &volume.store));
        paths.flat_map(|path| path.ancestors()).find(|path| path.parent() == Some(&all_data))
    }

    /// The lease that the application's directories need if their standby takes over by itself; none if its sandbox
    /// shows no directory.
    pub(super) fn data_lease(&self) -> Option<Lease> {
        let application = self.data_directory()?.file_name()?;
        let leases = Directories::new(self.sandbox.as_ref()?.heart.clone()).data_leases();
        Some(Lease { file: leases.join(application), grace: self.grace.min(FENCE_GRACE) })
    }

    /// The path on the node of what the application sees at `path`, which is absolute or relative to its directory.
    pub(super) fn host_path(&self, path: &Path) -> PathBuf {
        let path = self.directory.join(path);
        match &self.sandbox {
            Some(sandbox) => sandbox.host_path(&path),
            None => path,
        }
    }

    /// Writes the specification to `run_directory`, which is created if necessary. Only its owner can read the file,
    /// and secrets are only in the returned request.
    ///
    /// A run directory is used for one run, so this removes the records of an earlier run. Pass the returned request
    /// to a [`Spawner`](super::Spawner).
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn write(&self, run_directory: &Path) -> io::Result<LaunchRequest> {
        fs::create_dir_all(run_directory)?;
        record::remove_all(run_directory)?;

        let stored = StoredSpecification {
            marker: new_marker()?,
            specification: self.clone(),
            log_start: log::length(&self.log_directory).unwrap_or(0),
        };

        let path = run_directory.join(FILE_NAME);
        let temporary = run_directory.join("specification.json.tmp");
        let mut file = create_private(&temporary)?;
        let text = serde_json::to_vec(&stored)?;
        file.write_all(&text)?;
        fs::rename(temporary, path)?;

        Ok(LaunchRequest {
            run_directory: run_directory.to_owned(),
            marker: stored.marker,
            secrets: stored.specification.secrets,
            streams: stored.specification.streams,
        })
    }
}

/// Removes the specification from a run directory, if there is one.
pub(crate) fn remove(run_directory: &Path) -> io::Result<()> {
    remove_file_if_present(&run_directory.join(FILE_NAME))
}

impl StoredSpecification {
    /// Reads what [`Specification::write`] wrote.
    pub(crate) fn read(run_directory: &Path) -> io::Result<Self> {
        let text = fs::read(run_directory.join(FILE_NAME))?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Reads the specification of the requested run.
    ///
    /// # Errors
    /// `NotFound` if the run was canceled.
    pub(super) fn for_request(request: &LaunchRequest) -> io::Result<Self> {
        let mut stored = Self::read(&request.run_directory)?;
        if stored.marker != request.marker {
            return Err(io::Error::new(io::ErrorKind::NotFound, "another run has taken its place"));
        }

        stored.specification.secrets = request.secrets.clone();
        Ok(stored)
    }
}

/// True if the requested run was canceled or replaced by another. An unreadable specification proves neither.
pub(super) fn is_cancelled(request: &LaunchRequest) -> bool {
    StoredSpecification::for_request(request).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

fn new_marker() -> io::Result<String> {
    let mut bytes = [0_u8; 16];
    getrandom::fill(&mut bytes).map_err(io::Error::other)?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}
