//! Checks and mounts directories on shared storage (`common::shared_directory`). A heart never creates one.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use common::assignment::REPLACED_FILES;
use common::instance::{Failure, FailureCode};
use common::manifest::service::DIRECTORIES;
use common::shared_directory::{CLIENT_FOLDERS, SharedDirectory};
use host::check_mounted;
use rustix::process::geteuid;
use tokio::sync::Semaphore;

use crate::failure::failure;
use crate::sandbox::{Mount, chown_all};

/// The time limit for the storage to respond: enough for an automount.
const RESPONSE_LIMIT: Duration = Duration::from_secs(30);

/// Limits the threads that wait for storage that hangs, so that other applications still get one.
static CHECK_PERMITS: Semaphore = Semaphore::const_new(8);

/// Checks that this node has the directories, and that they belong to the application's user.
pub(crate) async fn check(directories: &[SharedDirectory], user: Option<u32>) -> Result<(), Failure> {
    for directory in directories {
        let checking = async {
            let permit = CHECK_PERMITS.acquire().await.map_err(io::Error::other)?;
            let directory = directory.clone();
            let thread = host::spawn_blocking(move || {
                let _permit = permit;
                claim(&directory, user)
            });
            thread.await.map_err(io::Error::other)?
        };

        let reason = match tokio::time::timeout(RESPONSE_LIMIT, checking).await {
            Ok(Ok(())) => continue,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("the storage at {} does not respond", directory.mount_point.display()),
        };
        let text = format!("could not use the shared directory `{}` on this node: {reason}", directory.service);
        return Err(failure(FailureCode::LaunchFailed, text));
    }
    Ok(())
}

/// Gives a new folder to the application's user. Never takes a folder from another user, because instances on other
/// nodes may be running as that user.
fn claim(directory: &SharedDirectory, user: Option<u32>) -> io::Result<()> {
    check_mounted(&directory.mount_point).map_err(|error| {
        io::Error::other(format!(
            "{error}: mount the shared storage there, or keep the application off this node with `placement`"
        ))
    })?;

    let agent_user = geteuid().as_raw();
    let application_user = user.unwrap_or(agent_user);
    for path in [directory.files(), directory.folder.join(REPLACED_FILES)] {
        let location = path.display();
        let metadata = fs::metadata(&path).map_err(|error| {
            io::Error::other(format!("could not open {location}: {error}: check that all nodes mount the same storage"))
        })?;

        let owner = metadata.uid();
        if owner != application_user && owner != agent_user {
            return Err(io::Error::other(format!(
                "{location} belongs to user {owner}, but the application runs as user {application_user} here: \
                 set the same `application_users` in the paasmaker.yml of all nodes"
            )));
        }
        chown_all(&path, user)?;
    }
    Ok(())
}

/// The mounts for a sandbox.
pub(crate) fn mounts(directories: &[SharedDirectory]) -> impl Iterator<Item = Mount> {
    directories.iter().map(|directory| Mount::write(directory.files(), sandbox_path(directory)))
}

/// The additional mounts for the client of a service, which renames files between the live and the replaced ones.
pub(crate) fn client_mounts(directories: &[SharedDirectory]) -> impl Iterator<Item = Mount> {
    let folders = Path::new(CLIENT_FOLDERS);
    directories.iter().map(|directory| Mount::write(&directory.folder, folders.join(directory.service.as_str())))
}

/// Replaces the paths in `PM_SERVICES` with those on the node, for processes without a sandbox.
pub(crate) fn use_host_paths(directories: &[SharedDirectory], environment: &mut BTreeMap<String, String>) {
    let quoted = |path: PathBuf| serde_json::json!(path.to_string_lossy()).to_string();
    if let Some(services) = environment.get_mut("PM_SERVICES") {
        for directory in directories {
            *services = services.replace(&quoted(sandbox_path(directory)), &quoted(directory.files()));
        }
    }
}

fn sandbox_path(directory: &SharedDirectory) -> PathBuf {
    Path::new(DIRECTORIES).join(directory.service.as_str())
}
