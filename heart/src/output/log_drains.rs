//! Sends the output of this node's instances to their applications' log drains.
//!
//! ```text
//! assignment ──► LogDrains ──► progress ──► log-drains.json, reports
//!                                ▲  │
//!     logs of instances ─────────┘  └─ batch ──► sender ──► syslog, json_lines
//! ```
//! The logs on disk are the only queue, so a slow receiver never delays an application. Each drain has its own task
//! (`sender`), which moves an instance's offset only after the receiver has accepted the lines.
//!
//! To add a protocol, write a file in `log_drains/`, and add its scheme to `DrainScheme` and its line to `Receiver`.

mod error;
mod json_lines;
mod progress;
mod sender;
mod syslog;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use common::assignment::Assignment;
use common::id::LogDrainId;
use common::log_drain::{AssignedLogDrain, LogDrainStatus};
use host::write_private;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use self::progress::{Progress, SharedProgress};
use crate::cluster::follow::Assignments;
use crate::machine::directories::Directories;

/// The interval for measuring logs and saving the progress. After a crash, the lines of this period are sent again.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The status of each drain, for reports.
pub(crate) type DrainStatuses = BTreeMap<LogDrainId, LogDrainStatus>;

/// Runs a sender for each assigned drain, and saves their progress.
pub(crate) struct LogDrains {
    directories: Directories,
    assignments: Assignments,
    statuses: watch::Sender<DrainStatuses>,
    running: BTreeMap<LogDrainId, RunningDrain>,
    /// The content of `log-drains.json`.
    saved: BTreeMap<LogDrainId, Progress>,
    /// False while the file cannot be written, so that the failure is logged only once.
    can_save: bool,
}

struct RunningDrain {
    assigned: AssignedLogDrain,
    progress: SharedProgress,
    _sender: AbortOnDropHandle<()>,
}

impl LogDrains {
    /// Continues with the progress that the last heart has saved.
    pub(crate) fn new(
        directories: Directories,
        assignments: Assignments,
        statuses: watch::Sender<DrainStatuses>,
    ) -> Self {
        let content = std::fs::read(directories.log_drains());
        let saved = match content.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
            Ok(saved) => saved,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => {
                tracing::error!(
                    %error,
                    "could not read the progress of log drains: lines may be skipped or sent again"
                );
                BTreeMap::new()
            }
        };

        Self { directories, assignments, statuses, running: BTreeMap::new(), saved, can_save: true }
    }

    /// Runs until the heart shuts down.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        let mut is_stopping = false;
        loop {
            let assignment = self.assignments.borrow_and_update().clone();
            if let Some(assignment) = assignment {
                self.reconcile(&assignment);
                self.update(&assignment).await;
            }
            if is_stopping {
                return;
            }

            let due = tokio::time::Instant::now() + SAVE_INTERVAL;
            tokio::select! {
                () = shutdown.cancelled() => is_stopping = true,
                Ok(()) = self.assignments.changed() => {}
                () = tokio::time::sleep_until(due), if !self.running.is_empty() => {}
            }
        }
    }

    fn reconcile(&mut self, assignment: &Assignment) {
        let mut previous = std::mem::take(&mut self.running);
        for assigned in &assignment.log_drains {
            let running = previous
                .remove(&assigned.id)
                .filter(|running| running.assigned == *assigned)
                .unwrap_or_else(|| self.start_sender(assigned));
            self.running.insert(assigned.id, running);
        }
    }

    /// Starts a drain's sender, which continues with the saved progress if there is any.
    fn start_sender(&self, assigned: &AssignedLogDrain) -> RunningDrain {
        // A cluster that was recovered from a backup may give the same ID to another drain.
        let saved = self.saved.get(&assigned.id).filter(|saved| saved.application == assigned.application);
        let progress = saved.map_or_else(|| Progress::new(assigned), Progress::clone);
        let progress = SharedProgress::new(progress, self.directories.clone());

        let sender = sender::run(assigned.clone(), progress.clone());
        RunningDrain { assigned: assigned.clone(), progress, _sender: AbortOnDropHandle::new(host::spawn(sender)) }
    }

    /// Adds new instances to the drains, then publishes and saves the progress.
    async fn update(&mut self, assignment: &Arc<Assignment>) {
        let mut progress_by_drain = BTreeMap::new();
        for (id, drain) in &self.running {
            let assignment = Arc::clone(assignment);
            let assigned = drain.assigned.clone();
            let updated = drain.progress.change(move |progress, directories| {
                progress.follow(&assignment, &assigned, directories);
                progress.clone()
            });
            progress_by_drain.insert(*id, updated.await);
        }

        let statuses = progress_by_drain.iter().map(|(id, progress)| (*id, progress.status.clone()));
        self.statuses.send_replace(statuses.collect());
        if progress_by_drain == self.saved {
            return;
        }

        let path = self.directories.log_drains();
        let content = serde_json::to_vec(&progress_by_drain);
        let written = blocking(move || write_private(&path, &content?)).await;
        match &written {
            Ok(()) => self.saved = progress_by_drain,
            Err(error) if self.can_save => {
                tracing::warn!(%error, "could not save the progress of log drains: retrying");
            }
            Err(_) => {}
        }
        self.can_save = written.is_ok();
    }
}

/// Runs work on a thread that may block.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match host::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and is about to drop this task.
        Err(_) => std::future::pending().await,
    }
}
