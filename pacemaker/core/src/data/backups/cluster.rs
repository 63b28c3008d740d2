//! Backups of the cluster itself in a bucket: when one is due, and which are kept.
//!
//! Their objects are recorded like those of services, so the leader deletes the ones that are no longer kept.

use common::api::cluster_backups::{ClusterBackupView, ClusterBackupsView};
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::{CLUSTER_BACKUPS_KEPT, MESSAGE_MAX_BYTES};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::BackupLocation;
use crate::records::cluster::{ClusterBackup, ClusterBackups, LockedKey};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate;
use crate::transition::Transition;

/// The shortest time between two scheduled backups, and the pause after a failure. Each uploads all packages.
const INTERVAL_MIN: Span = Span::seconds(3600);

/// Orders a backup into the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderClusterBackup {
    /// The authority's key under a new passphrase.
    pub key: Option<LockedKey>,
    /// A new schedule.
    pub every: Option<Span>,
}

impl LogCommand for OrderClusterBackup {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ClusterBackups)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let every = self.every.map(|every| format!(", and one every {every}"));
        let passphrase = self.key.as_ref().map_or("", |_| ", with a new passphrase");
        Some(AuditMessage::cluster(format!(
            "ordered a backup of the cluster{}{passphrase}",
            every.unwrap_or_default()
        )))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let refuse = |reason: &str| Err(RejectionCode::Invalid.with(reason));
        let order = change.index().0;
        if change.state.buckets.current.is_none() {
            return refuse(
                "the cluster has no bucket for backups: choose one with `pm cluster bucket`",
            );
        }
        if self.every.is_some_and(|every| every < INTERVAL_MIN) {
            return refuse("scheduled backups of the cluster must be at least an hour apart");
        }
        let backups = &mut change.state.cluster_backups;
        let Some(key) = self.key.as_ref().or(backups.key.as_ref()) else {
            return refuse("the first backup of the cluster into a bucket needs a passphrase");
        };
        backups.key = Some(key.clone());
        backups.every = self.every.or(backups.every);
        backups.order = Some(order);
        Ok(Outcome::Done)
    }
}

/// Ends the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndClusterBackups {}

impl LogCommand for EndClusterBackups {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ClusterBackups)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(
            "ended the scheduled backups of the cluster",
        ))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.cluster_backups.every = None;
        Ok(Outcome::Done)
    }
}

/// Records the result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordClusterBackup {
    /// The order that was open when the attempt began.
    pub order: Option<u64>,
    /// The backup, or why there is none.
    pub result: Result<ClusterBackup, String>,
}

impl LogCommand for RecordClusterBackup {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ClusterBackups)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let is_new = self.result.as_ref().is_ok_and(|backup| {
            change.state.record_object(&BackupLocation::Bucket {
                number: backup.bucket,
                key: backup.object.clone(),
            })
        });
        let backups = &mut change.state.cluster_backups;
        backups.order = backups.order.filter(|order| Some(*order) != self.order);
        match &self.result {
            Ok(backup) if is_new => {
                let reason = format!(
                    "it lacks {} packages that no pacemaker could provide",
                    backup.missing
                );
                backups.failure = (backup.missing > 0).then_some((now, reason));
                backups.kept.push(backup.clone());
                if backups.kept.len() > CLUSTER_BACKUPS_KEPT {
                    // The last complete one stays.
                    let complete = backups.kept.iter().rposition(|one| one.missing == 0);
                    backups.kept.remove(usize::from(complete == Some(0)));
                }
            }
            // The note was repeated, or the bucket is no longer known.
            Ok(_) => {}
            Err(reason) => backups.failure = Some((now, truncate(reason, MESSAGE_MAX_BYTES))),
        }
        Ok(Outcome::Done)
    }
}

/// Adds the download of a backup to the audit log, because it contains the key to all secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordClusterDownload {}

impl LogCommand for RecordClusterDownload {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::ClusterBackups)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::access("downloaded a backup of the cluster"))
    }

    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Ok(Outcome::Done)
    }
}

impl State {
    /// The cluster's own backups.
    #[must_use]
    pub fn cluster_backups(&self) -> &ClusterBackups {
        &self.cluster_backups
    }

    /// True if a backup was ordered, or the schedule asks for one.
    #[must_use]
    pub fn is_cluster_backup_due(&self, now: Timestamp) -> bool {
        let backups = &self.cluster_backups;
        let is_scheduled = |every| match (&backups.failure, backups.kept.last()) {
            (Some((at, _)), _) => now >= at.after(INTERVAL_MIN),
            (None, last) => last.is_none_or(|last| now >= last.at.after(every)),
        };
        backups.order.is_some() || backups.every.is_some_and(is_scheduled)
    }

    /// The backups as the API shows them.
    #[must_use]
    pub fn cluster_backups_view(&self) -> ClusterBackupsView {
        let backups = &self.cluster_backups;
        let views = backups.kept.iter().rev().filter_map(|backup| {
            let bucket = &self.buckets.known.get(&backup.bucket)?.url;
            Some(ClusterBackupView {
                url: format!("{}/{}", bucket.trim_end_matches('/'), backup.object),
                at: backup.at,
                size: backup.size,
            })
        });
        ClusterBackupsView {
            every: backups.every,
            has_passphrase: backups.key.is_some(),
            is_ordered: backups.order.is_some(),
            failure: backups.failure.as_ref().map(|(_, reason)| reason.clone()),
            backups: views.collect(),
        }
    }

    /// The failure of the last scheduled backup, as a sentence.
    pub(crate) fn problem_of_cluster_backups(&self) -> Option<String> {
        let backups = &self.cluster_backups;
        let (_, reason) = backups.every.and(backups.failure.as_ref())?;
        Some(format!(
            "The last backup of the cluster failed: {reason}. `pm cluster backup --bucket` tries again."
        ))
    }
}
