//! Backups of the cluster that follow each change, so that restored data meets the code and secrets of its own time.
//!
//! They back up no services, and only replace each other.

use common::id::Generation;
use serde::{Deserialize, Serialize};

use crate::data::backups::buckets;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::BackupLocation;
use crate::records::cluster::ClusterBackup;
use crate::records::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The number of backups that are kept: a rehearsal may still be reading the backup before the newest.
const RECENT_BACKUPS_KEPT: usize = 2;

/// Records the result of a backup after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRecentBackup {
    /// The last change before the attempt began.
    pub change: Generation,
    /// The backup, or why there is none.
    pub result: Result<ClusterBackup, String>,
}

impl LogCommand for RecordRecentBackup {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let is_new = match &self.result {
            Ok(backup) => buckets::record_object(
                change.state,
                &BackupLocation::Bucket { number: backup.bucket, key: backup.object.clone() },
            ),
            Err(_) => false,
        };

        let backups = &mut change.state.cluster_backups;
        let recent = backups.recent.get_or_insert_default();
        recent.failure = self.result.as_ref().err().map(|reason| truncate_message(reason));

        if is_new && let Ok(backup) = &self.result {
            recent.failure = (backup.missing > 0)
                .then(|| format!("it lacks {} packages that no pacemaker could provide", backup.missing));
            recent.saved = recent.saved.max(self.change);
            if backups.kept.last().is_none_or(|scheduled| scheduled.at < backup.at) {
                recent.kept.push(backup.clone());
            }
            recent.kept.drain(..recent.kept.len().saturating_sub(RECENT_BACKUPS_KEPT));
        }

        Ok(Outcome::Done)
    }
}
