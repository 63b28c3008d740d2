//! The leader's duty to put the cluster's state and new code into the bucket after each change.

use std::time::Duration;

use host::Backoff;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::command::{Command, RecordRecentBackup};
use pacemaker_views::data::backups::cluster;

use super::schedule::{BackupCheck, ScheduledBackups};
use crate::data::TRIES;
use crate::duties::runner::{AttemptOutcome, Duty};

/// The wait before each attempt, so that a deployment causes one or two backups, and not one for each step.
const DELAY: Duration = Duration::from_secs(15);
/// The further wait after a failure that was reported. Each attempt may upload much.
const BACKOFF: Backoff = Backoff::new(DELAY, Duration::from_mins(2));
/// The most traffic on average. It only matters if the key may not list the bucket, because each backup then includes
/// all code.
const BYTES_PER_SECOND: u64 = 1 << 20;

/// Makes a backup after changes, even while a scheduled backup is waiting for its services.
#[derive(Clone, Debug)]
pub(crate) struct BackupsAfterChanges(pub(crate) ScheduledBackups);

impl Duty for BackupsAfterChanges {
    type Key = ();
    /// The number of failures.
    type Task = u32;

    const POLL_DELAY: Duration = Duration::from_secs(1);

    fn due(&mut self, state: &State) -> Vec<((), u32)> {
        if cluster::unsaved_change(state, wall_clock()).is_some() { vec![((), 0)] } else { Vec::new() }
    }

    async fn attempt(&self, failures: &mut u32) -> AttemptOutcome {
        host::delay(DELAY).await;
        let runner = &self.0.runner;
        let Some(change) = runner.context.read(|state| cluster::unsaved_change(state, wall_clock())) else {
            return AttemptOutcome::Done;
        };

        let record = |result| runner.propose_or_log(Command::RecordRecentBackup(RecordRecentBackup { change, result }));
        match self.0.progress.watch(Box::pin(self.0.upload(BackupCheck::State)), |reason| record(Err(reason))).await {
            Ok(backup) => {
                let delay = Duration::from_secs(backup.size / BYTES_PER_SECOND);
                record(Ok(backup)).await;
                runner.clone().sweep().await;
                host::delay(delay).await;
                AttemptOutcome::Done
            }
            Err(error) => {
                *failures = failures.saturating_add(1);
                if *failures == TRIES {
                    tracing::warn!(%error, "could not back up the changes of the cluster: trying again");
                    record(Err(error.to_string())).await;
                }
                AttemptOutcome::RetryAfter(BACKOFF.wait_after(failures.saturating_sub(TRIES)))
            }
        }
    }
}
