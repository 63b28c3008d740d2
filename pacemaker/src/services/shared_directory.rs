//! Creates and deletes the folders of directories on shared storage (`common::shared_directory`).

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use common::assignment::REPLACED_FILES;
use common::shared_directory::{SharedDirectory, SharedStorage};
use host::{check_mounted, create_private_directory, remove_if_present};
use rustix::process::geteuid;
use tokio::sync::Semaphore;

use super::{CheckResult, ServiceRequest};

/// Limits the threads that wait for storage that hangs: a thread outlives its request, which is then repeated.
static ACCESS_PERMITS: Semaphore = Semaphore::const_new(4);
/// Deleting many files takes longer than a request may. The repeated request waits here until the first thread is done.
static REMOVAL_PERMITS: Semaphore = Semaphore::const_new(1);

/// Creates the folder of a new service.
pub(super) async fn create(request: &ServiceRequest) -> io::Result<()> {
    // If a folder has disappeared, the wrong storage is mounted, and an empty folder would hide that.
    if !request.issued.is_empty() {
        return Ok(());
    }

    let storage = storage(request)?.clone();
    let directory = directory(request)?.ok_or_else(|| {
        let reason = "the service's name is used as a folder name, so it cannot be `.` or `..`";
        io::Error::new(io::ErrorKind::InvalidInput, reason)
    })?;

    run_blocking(&ACCESS_PERMITS, move || {
        open(&storage)?;
        create_private_directory(&directory.folder.join(REPLACED_FILES))?;
        create_private_directory(&directory.files())?;
        // The client of the service passes through this folder as the application's user.
        fs::set_permissions(&directory.folder, Permissions::from_mode(0o755))
    })
    .await
}

/// Deletes the folder of a service, and the application's folder if that was its last service.
pub(super) async fn remove(request: &ServiceRequest) -> io::Result<()> {
    let storage = storage(request)?.clone();
    let Some(SharedDirectory { folder, .. }) = directory(request)? else {
        return Ok(());
    };

    run_blocking(&REMOVAL_PERMITS, move || {
        // Without the mount, the folder would only seem to be gone.
        check_local_mount(&storage)?;
        remove_if_present(&folder)?;
        match folder.parent().map_or(Ok(()), fs::remove_dir) {
            Err(error) if matches!(error.kind(), io::ErrorKind::DirectoryNotEmpty | io::ErrorKind::NotFound) => Ok(()),
            result => result,
        }
    })
    .await
}

/// Checks that this pacemaker could create folders.
pub(super) async fn check(request: &ServiceRequest) -> CheckResult {
    let storage = storage(request)?.clone();
    let description = format!("{} is mounted", storage.mount_point);
    run_blocking(&ACCESS_PERMITS, move || open(&storage)).await?;
    Ok(description)
}

/// Creates the cluster's folder, but never in a bare mount point.
fn open(storage: &SharedStorage) -> io::Result<()> {
    check_local_mount(storage)?;
    let folder = storage.cluster_folder();

    let refused = |kind: io::ErrorKind, reason: String| {
        let advice = "the storage must be writable for the agent's user (NFS: export it with `no_root_squash`)";
        io::Error::new(kind, format!("{reason}: {advice}"))
    };

    create_private_directory(&folder)
        .map_err(|error| refused(error.kind(), format!("could not create {}: {error}", folder.display())))?;
    let owner = fs::metadata(&folder)?.uid();
    if owner != geteuid().as_raw() {
        let reason = format!("{} belongs to user {owner}", folder.display());
        return Err(refused(io::ErrorKind::PermissionDenied, reason));
    }
    Ok(())
}

fn check_local_mount(storage: &SharedStorage) -> io::Result<()> {
    check_mounted(storage.mount_point.as_ref()).map_err(|error| {
        let reason = format!("{error}: mount the shared storage there on every node with a pacemaker or a heart");
        io::Error::new(error.kind(), reason)
    })
}

fn storage(request: &ServiceRequest) -> io::Result<&SharedStorage> {
    request.offer()?.storage.as_ref().ok_or_else(|| io::Error::other("the offer has no path"))
}

fn directory(request: &ServiceRequest) -> io::Result<Option<SharedDirectory>> {
    Ok(storage(request)?.directory(request.owner, &request.name, &request.service.name))
}

async fn run_blocking(
    permits: &'static Semaphore,
    work: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let permit = permits.acquire().await.map_err(io::Error::other)?;
    pacemaker_raft::thread::spawn_blocking(move || {
        let _permit = permit;
        work()
    })
    .await
    .map_err(io::Error::other)?
}
