//! The duty to order the backups that release commands wait for, and to continue their job afterwards.

use std::time::Duration;

use common::id::JobId;
use pacemaker_core::State;
use pacemaker_core::command::Command;
use pacemaker_core::data::backups::releases::waiting_job;
use pacemaker_views::data::backups::releases::{next_step, waiting_jobs};

use crate::data::BackupRunner;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The time between two looks at a job whose backups are in progress.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Advances the jobs that wait for a backup before their release commands.
#[derive(Clone, Debug)]
pub(crate) struct ReleaseBackups(pub(crate) BackupRunner);

impl Duty for ReleaseBackups {
    type Key = JobId;
    type Task = JobId;

    /// A user waits for each of these tasks.
    const POLL_DELAY: Duration = Duration::from_millis(10);

    fn due(&mut self, state: &State) -> Vec<(JobId, JobId)> {
        waiting_jobs(state).map(|job| (job, job)).collect()
    }

    async fn attempt(&self, job: &mut JobId) -> AttemptOutcome {
        let job = *job;
        let replica = &self.0.context.replica;
        let now = replica.now();
        if let Some(step) = replica.read(|state| next_step(state, job, now)) {
            self.0.propose_or_log(Command::StepReleaseBackup(step)).await;
        }

        let is_waiting = replica.read(|state| waiting_job(state, job).is_some());
        if is_waiting { AttemptOutcome::RetryAfter(CHECK_INTERVAL) } else { AttemptOutcome::Done }
    }
}
