//! Freezes all processes that can write to an application's directories, for the last pass of a copy.
//!
//! The client of a service makes the copy in its sandbox, and asks through a socket (`common::freeze`). No new process
//! of the application starts meanwhile. `shim::frozen` stops the running ones.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Instant;

use common::assignment::AssignedInstance;
use common::freeze::{DONE, FREEZE_LIMIT, SOCKET_VARIABLE};
use common::id::InstanceId;
use tokio::net::UnixListener;
use tokio_util::task::AbortOnDropHandle;

use super::execute::Executor;
use crate::machine::directories::{Directories, WorkDirectory, run_directories};
use crate::process::shim::{FrozenProcesses, ProcessRecord, StoredSpecification};
use crate::records;
use crate::sandbox::descriptor_path;

/// The name of the socket in the client's `/tmp`.
const SOCKET_NAME: &str = "freeze.socket";

/// Freezes an application for one client.
#[derive(Clone)]
struct Freezer {
    directories: Directories,
    pm: PathBuf,
    client: InstanceId,
    /// The parent of the application's directories.
    data: PathBuf,
    /// The directory that stores its kept paths.
    keep_store: Option<PathBuf>,
}

/// Lets a client that is about to start freeze its application, until the result is dropped. Without sandboxes, the
/// writers are unknown.
pub(crate) fn serve(executor: &Executor, client: &mut AssignedInstance) -> io::Result<Option<AbortOnDropHandle<()>>> {
    if client.directories.is_empty() || executor.planner.home(client.home.as_deref()).is_none() {
        return Ok(None);
    }

    let listener = listen(&executor.directories.instance(client.id).temporary())?;
    client.env.insert(SOCKET_VARIABLE.to_owned(), format!("/tmp/{SOCKET_NAME}"));
    // The application's limits would make the freeze longer, and leave no room for a long list of files.
    client.limits.cpu_milli = None;
    client.limits.memory = None;

    let data = executor.directories.data(client.subject.application_id);
    let starts = executor.runs.starts.of(&data);
    let freezer = Freezer {
        directories: executor.directories.clone(),
        pm: executor.shim_program.clone(),
        client: client.id,
        keep_store: client.keep.as_ref().map(|keep| data.join(&keep.directory)),
        data,
    };

    Ok(Some(AbortOnDropHandle::new(host::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _start_guard = starts.write().await;
            let freezer = freezer.clone();
            let outcome = host::spawn_blocking(move || freezer.handle(stream.into_std()?));
            if let Err(error) = outcome.await.map_err(io::Error::from).flatten() {
                tracing::warn!(%error, "could not keep an application frozen while its files were copied");
            }
        }
    }))))
}

fn listen(directory: &Path) -> io::Result<UnixListener> {
    fs::create_dir_all(directory)?;
    // The real path may be too long for a socket.
    let directory = File::open(directory)?;
    let path = descriptor_path(&directory).join(SOCKET_NAME);
    let listener = UnixListener::bind(&path)?;
    fs::set_permissions(path, Permissions::from_mode(0o666))?;
    Ok(listener)
}

impl Freezer {
    fn handle(&self, mut client: UnixStream) -> io::Result<()> {
        client.set_nonblocking(false)?;
        let writers = self.find_writers()?;
        let deadline = Instant::now() + FREEZE_LIMIT;
        let _frozen = FrozenProcesses::stop(&writers, &self.pm, deadline)?;

        if let Some(store) = &self.keep_store {
            super::keep::save_replaced_of_all(&self.directories.instances(), store)?;
        }
        client.write_all(&DONE)?;

        let remaining = || deadline.checked_duration_since(Instant::now()).ok_or(io::ErrorKind::TimedOut);
        client.set_read_timeout(Some(remaining()?))?;
        client.read_exact(&mut [0])?;
        // The copy is only consistent if the freeze has not expired meanwhile.
        remaining()?;
        client.write_all(&DONE)
    }

    /// All other runs that see the directories: instances, one-off commands, release commands and health checks.
    fn find_writers(&self) -> io::Result<Vec<ProcessRecord>> {
        let runs = run_directories(self.directories.root())
            .into_iter()
            .flat_map(|run| [WorkDirectory::from_run(&run).health_run(), run]);
        let mut writers = Vec::new();
        for run in runs {
            let is_writer = records::read_with(&run, StoredSpecification::read).is_ok_and(
                |StoredSpecification { specification, .. }| {
                    specification.instance != self.client && specification.data_directory() == Some(&self.data)
                },
            );
            if is_writer {
                writers.extend(ProcessRecord::read(&run)?);
            }
        }
        Ok(writers)
    }
}
