//! The heart's side of runs: starts processes under shims, waits for them, and stops them.
//!
//! This needs one pidfd per process, but no thread: the pidfd of the shim becomes readable when everything in the run
//! has ended. How the run ended is on disk, so any heart can read it.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::id::InstanceId;
use common::instance::{Failure, FailureCode};
use host::remove_if_present;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::RwLock;

use super::shim::{self, ProcessRecord, SpawnError, Spawner, Specification, Started, diagnosis};
use crate::crash_point::{Crash, CrashPoint};
use crate::failure::{disk_failure, failure, failure_of};
use crate::machine::processes::ProcessIdentity;

/// The interval for checking a process without a pidfd.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The delay between two attempts to kill what is left of a run.
const KILL_RETRY_DELAY: Duration = Duration::from_secs(1);

/// How often to try to cancel a start without a response; each failed attempt takes some seconds.
const CANCEL_TRIES: usize = 3;

/// The file in a run directory that says why the agent has ended the run to free memory.
pub(crate) const EVICTED_MARKER: &str = "evicted";

/// Starts shims; cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Runs {
    spawner: Arc<Spawner>,
    /// Delays starts during a freeze.
    pub(crate) starts: StartLocks,
    crash: Crash,
}

impl Runs {
    /// Starts shims with `<shim_program> shim …`.
    pub(crate) fn new(shim_program: PathBuf, crash: Crash) -> Self {
        Self {
            spawner: Arc::new(Spawner::new(shim_program, vec!["shim".into()])),
            starts: StartLocks::default(),
            crash,
        }
    }

    /// The spawner of the shims.
    pub(crate) fn spawner(&self) -> &Spawner {
        &self.spawner
    }

    /// Starts a process under a new shim. Returns when it has been executed.
    ///
    /// This cannot be interrupted, so a started process is always returned.
    pub(crate) async fn launch(
        &self,
        specification: Specification,
        run_directory: PathBuf,
    ) -> Result<ProcessRecord, Failure> {
        let _freeze_guard = match specification.data_directory() {
            Some(data) => Some(self.starts.of(data).read_owned().await),
            None => None,
        };

        let spawner = Arc::clone(&self.spawner);
        let crash = self.crash;
        let launched = host::spawn_blocking(move || {
            crash.at(CrashPoint::BeforeSpawn);
            let launched = launch(&spawner, &specification, &run_directory);
            crash.at(CrashPoint::AfterSpawn);
            launched
        });
        launched.await.map_err(|error| failure_of(FailureCode::LaunchFailed, &error))?
    }
}

fn launch(spawner: &Spawner, specification: &Specification, run_directory: &Path) -> Result<ProcessRecord, Failure> {
    let disk = disk_failure("write the specification of the process");
    for marker in [PASSED_MARKER, LOGGED_MARKER, EVICTED_MARKER] {
        remove_if_present(&run_directory.join(marker)).map_err(disk)?;
    }
    let request = specification.write(run_directory).map_err(disk)?;

    match spawner.spawn(&request) {
        Ok(Started::Running(record)) => Ok(record),
        Ok(Started::Failed { message }) => {
            // The explanations are about the node's system, so they do not apply to an image.
            let has_image = specification.sandbox.as_ref().is_some_and(|sandbox| sandbox.image.is_some());
            let reason = if has_image { None } else { diagnosis::explain(specification) };
            let text = match reason {
                Some(reason) => {
                    let program = specification.arguments.first().map_or("", String::as_str);
                    format!("could not start `{program}`: {reason}")
                }
                None => message,
            };
            Err(failure(FailureCode::LaunchFailed, text))
        }
        Err(error) => {
            match error {
                SpawnError::NoResponse | SpawnError::Request(_) => {
                    cancel(run_directory, specification.instance);
                }
                SpawnError::Execute { .. } | SpawnError::ShimDied => {}
            }
            Err(failure_of(FailureCode::LaunchFailed, &error))
        }
    }
}

/// Cancels a start that may still happen, because the next attempt would start a second process.
fn cancel(run_directory: &Path, instance: InstanceId) {
    for _ in 0..CANCEL_TRIES {
        match shim::cancel(run_directory, instance) {
            Ok(()) => return,
            Err(error) => {
                tracing::error!(%instance, %error, "could not cancel the start of a process");
            }
        }
    }
}

/// Waits until everything in the run has ended.
///
/// Uses the shim's pidfd, or polling if there is none (too many open files).
pub(crate) async fn wait(shim: &ProcessIdentity) {
    if let Err(error) = wait_by_pidfd(shim).await {
        tracing::warn!(shim = shim.pid, %error, "could not wait for a process by its pidfd: polling instead");
        let mut ticker = tokio::time::interval(POLL_INTERVAL);
        while shim.is_alive() {
            ticker.tick().await;
        }
    }
}

async fn wait_by_pidfd(shim: &ProcessIdentity) -> io::Result<()> {
    let Some(pidfd) = shim.open_pidfd()? else {
        return Ok(());
    };
    let pidfd = async_fd(pidfd)?;
    drop(pidfd.readable().await?);
    Ok(())
}

#[expect(
    unsafe_code,
    reason = "only the caller of register_with_interest can guarantee that the descriptor stays the same"
)]
fn async_fd(pidfd: OwnedFd) -> io::Result<AsyncFd<OwnedFd>> {
    // SAFETY: an OwnedFd always returns the one descriptor that it owns, which stays open as long as it lives.
    Ok(unsafe { AsyncFd::register_with_interest(pidfd, Interest::READABLE) }?)
}

/// Records on disk that a run has passed its start check, before this is reported.
///
/// A heart that adopts the process must not report it as starting again, or routers would stop sending requests to it.
/// Not flushed, because after a power cut there is no process to adopt.
pub(crate) fn record_passed(run_directory: &Path) -> io::Result<()> {
    std::fs::write(run_directory.join(PASSED_MARKER), "")
}

/// True if the run in this directory has passed its start check.
pub(crate) fn has_passed(run_directory: &Path) -> bool {
    run_directory.join(PASSED_MARKER).exists()
}

/// This file exists if the run has passed its start check. The next run removes it.
const PASSED_MARKER: &str = "passed";

/// Asks a process to end. Failures are only logged, because the heart later kills processes that do not end.
pub(crate) fn request_stop(process: &ProcessRecord) {
    if let Err(error) = shim::request_stop(&process.shim) {
        tracing::warn!(shim = process.shim.pid, %error, "could not ask a process to end");
    }
}

/// Kills what is left of a run, including the shim, and waits until it has ended.
pub(crate) async fn kill(run_directory: PathBuf, instance: InstanceId) -> io::Result<()> {
    host::blocking(move || shim::kill_tree(&run_directory, instance)).await
}

/// Kills what is left of a run, with several attempts, because the next run starts once this one is reported as ended.
/// Returns false if all attempts fail.
pub(crate) async fn ensure_killed(run_directory: &Path, instance: InstanceId, tries: usize) -> bool {
    let mut retries = tokio::time::interval(KILL_RETRY_DELAY);
    for _ in 0..tries {
        retries.tick().await;
        match kill(run_directory.to_owned(), instance).await {
            Ok(()) => return true,
            Err(error) => {
                tracing::error!(%instance, %error, "could not kill what a run left behind");
            }
        }
    }
    false
}

/// Kills what is left of the run of `process`, but not a later run in the same directory.
pub(crate) async fn kill_run(run_directory: PathBuf, instance: InstanceId, process: ProcessRecord) -> io::Result<()> {
    host::blocking(move || shim::kill_tree_of(&run_directory, instance, &process)).await
}

/// This file exists if the end of the run is in the instance's log. The next run removes it.
pub(crate) const LOGGED_MARKER: &str = "noted";

/// A lock for the data of each application. Starts of processes share the lock, and a freeze holds it exclusively.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartLocks(Arc<Mutex<BTreeMap<PathBuf, Arc<RwLock<()>>>>>);

impl StartLocks {
    pub(crate) fn of(&self, data: &Path) -> Arc<RwLock<()>> {
        let mut locks = self.0.lock();
        locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        Arc::clone(locks.entry(data.to_owned()).or_default())
    }
}
