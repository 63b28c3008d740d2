//! Backups of the cluster itself in a bucket: how they are ordered and recorded, and which are kept.
//!
//! Their objects are recorded like those of services, so the leader deletes the objects that are no longer kept.

pub mod recent;

use common::id::NodeId;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::data::backups::buckets;
use crate::limits::CLUSTER_BACKUPS_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::BackupLocation;
use crate::records::cluster::{ClusterBackup, ClusterBackups, ClusterRestore, LockedKey};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The shortest time between two scheduled backups, and the first delay after a failure.
pub const INTERVAL_MIN: Span = Span::seconds(3600);

/// Orders a backup into the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderClusterBackup {
    /// The authority's key under a new passphrase.
    pub key: Option<LockedKey>,
    /// A new schedule.
    pub every: Option<Span>,
    /// True to back up the services first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_services: bool,
    /// Turns the encryption of new objects on or off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypt: Option<bool>,
}

impl LogCommand for OrderClusterBackup {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let every = self.every.map(|every| format!(", and one every {every}"));
        let passphrase = if self.key.is_some() { ", with a new passphrase" } else { "" };
        let encryption = match self.encrypt {
            Some(true) => ", and turned the encryption of the bucket on",
            Some(false) => ", and turned the encryption of the bucket off",
            None => "",
        };

        let text = format!("ordered a backup of the cluster{}{passphrase}{encryption}", every.unwrap_or_default());
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let refuse = |reason: &str| Err(RejectionCode::Invalid.with(reason));
        let order = change.index().0;
        if change.state.buckets.current.is_none() {
            return refuse("the cluster has no bucket for backups: choose one with `pm cluster bucket`");
        }
        if self.every.is_some_and(|every| every < INTERVAL_MIN) {
            return refuse("scheduled backups of the cluster must be at least an hour apart");
        }

        let backups = &mut change.state.cluster_backups;
        let Some(key) = self.key.as_ref().or(backups.key.as_ref()) else {
            return refuse("the first backup of the cluster into a bucket needs a passphrase");
        };
        let is_encrypted = self.encrypt.unwrap_or(change.state.buckets.is_encrypted);
        if is_encrypted && key.age_file.is_none() {
            return refuse("encrypting the bucket needs the passphrase, which `pm cluster backup --encrypt` asks for");
        }

        change.state.buckets.is_encrypted = is_encrypted;
        backups.key = Some(key.clone());
        backups.every = self.every.or(backups.every);
        backups.order = Some(order);
        backups.has_services = self.with_services;
        if self.every.is_some() {
            backups.is_risk_accepted = false;
        }
        Ok(Outcome::Done)
    }
}

/// Ends the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndClusterBackups {}

impl LogCommand for EndClusterBackups {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster("ended the scheduled backups of the cluster"))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.cluster_backups.every = None;
        Ok(Outcome::Done)
    }
}

/// Accepts that the loss of one machine may cost everything, or withdraws that acceptance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptRisk {
    /// False to withdraw the acceptance.
    pub is_accepted: bool,
}

impl LogCommand for AcceptRisk {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let verb = if self.is_accepted { "accepted" } else { "no longer accepts" };
        let text = format!("{verb} the risk of losing a machine");
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.cluster_backups.is_risk_accepted = self.is_accepted;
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
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let is_scheduled = self.order.is_none() && change.state.follows(ReplayRule::CompleteClusterBackups);
        if change.state.cluster_backups.order == self.order {
            change.state.cluster_backups.order = None;
        }

        match &self.result {
            Ok(backup) => {
                // The object is not new if the command was repeated, or if the bucket is no longer known.
                let location = BackupLocation::Bucket { number: backup.bucket, key: backup.object.clone() };
                let is_new = buckets::record_object(change.state, &location);
                if is_new {
                    add_backup(&mut change.state.cluster_backups, backup, is_scheduled, now);
                    count_fault(change.state);
                }
            }
            Err(reason) => {
                change.state.cluster_backups.failure = Some((now, truncate_message(reason)));
                change.state.cluster_backups.fault_count = 0;
            }
        }

        Ok(Outcome::Done)
    }
}

/// Counts the backup that was just added if it has a fault, and otherwise resets the count.
fn count_fault(state: &mut State) {
    if !state.supports(Feature::GrowingBackupDelays) {
        return;
    }

    let backups = &mut state.cluster_backups;
    backups.fault_count = if backups.failure.is_some() { backups.fault_count.saturating_add(1) } else { 0 };
}

/// Adds a new backup, and drops the backups that it replaces. An incomplete or faulty backup also counts as a failure.
fn add_backup(backups: &mut ClusterBackups, backup: &ClusterBackup, is_scheduled: bool, now: Timestamp) {
    let fault = backup.fault.as_deref().map(truncate_message);
    let failure = if backup.missing > 0 {
        Some(format!("it lacks {} packages that no pacemaker could provide", backup.missing))
    } else {
        fault.clone()
    };
    backups.failure = failure.map(|reason| (now, reason));

    // The attempts after a fault must not displace the backups of a week.
    backups.kept.pop_if(|last| last.fault.is_some());
    // Neither must the early backups that new applications cause: each replaces the early backup before it.
    if is_scheduled
        && backups.failure.is_none()
        && let Some(every) = backups.every
        && let [.., before, last] = &backups.kept[..]
        && last.at.since(before.at) < every
        && last.at > before.at
    {
        backups.kept.pop();
    }

    backups.kept.push(ClusterBackup { fault, ..backup.clone() });
    if let Some(recent) = backups.recent.as_mut() {
        recent.kept.retain(|later| later.at > backup.at);
    }

    if backups.kept.len() > CLUSTER_BACKUPS_KEPT {
        // Drop the oldest backup, unless it is the only complete backup. Then drop the second oldest.
        let last_complete = backups.kept.iter().rposition(|backup| backup.missing == 0);
        backups.kept.remove(usize::from(last_complete == Some(0)));
    }
}

/// Adds the download of a backup to the audit log, because it contains the key to all secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordClusterDownload {}

impl LogCommand for RecordClusterDownload {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::access("downloaded a backup of the cluster"))
    }

    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Ok(Outcome::Done)
    }
}

/// Records a restore of the cluster, ends the order that the restored backup has answered, and pauses the schedule
/// while the data is restored.
pub(crate) fn record_cluster_restore(state: &mut State, first_node: NodeId, now: Timestamp) {
    state.cluster_backups.restore = Some(ClusterRestore { at: now, first_node });
    state.cluster_backups.order = None;
    // The original may have undeleted their applications since the backup. An undelete still finds such a bucket.
    state.retained_buckets.clear();
    if state.follows(ReplayRule::CompleteClusterBackups) && state.cluster_backups.every.is_some() {
        state.cluster_backups.paused_until = Some(now.after(INTERVAL_MIN));
    }
}
