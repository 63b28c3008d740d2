//! Backups of the cluster itself in a bucket: when one is due, and which are kept.
//!
//! Their objects are recorded like those of services, so the leader deletes the objects that are no longer kept.

pub(crate) mod recent;

use common::api::cluster_backups::{BucketAddress, ClusterBackupView, ClusterBackupsView};
use common::api::data_copies::DataCopy;
use common::id::ApplicationId;
use common::protocol::Feature;
use common::time::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use crate::limits::CLUSTER_BACKUPS_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::BackupLocation;
use crate::records::cluster::{ClusterBackup, ClusterBackups, LockedKey};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The shortest time between two scheduled backups, and the pause after a failure. Each backup includes all services.
const INTERVAL_MIN: Span = Span::seconds(3600);

/// A service whose copy in the bucket is younger than this is not backed up again before a backup of the cluster.
const FRESH_COPY_AGE_MAX: Span = Span::seconds(15 * 60);

/// Orders a backup into the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderClusterBackup {
    /// The authority's key under a new passphrase.
    pub key: Option<LockedKey>,
    /// A new schedule.
    pub every: Option<Span>,
    /// True to back up the services first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_services: bool,
}

impl LogCommand for OrderClusterBackup {
    fn needs(&self) -> Option<Feature> {
        Some(if self.with_services { Feature::CompleteClusterBackups } else { Feature::ClusterBackups })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let every = self.every.map(|every| format!(", and one every {every}"));
        let passphrase = if self.key.is_some() { ", with a new passphrase" } else { "" };
        Some(AuditMessage::cluster(format!("ordered a backup of the cluster{}{passphrase}", every.unwrap_or_default())))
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
    const NEEDS: Option<Feature> = Some(Feature::ClusterBackups);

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
    const NEEDS: Option<Feature> = Some(Feature::CompleteClusterBackups);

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
    fn needs(&self) -> Option<Feature> {
        let has_fault = self.result.as_ref().is_ok_and(|backup| backup.fault.is_some());
        Some(if has_fault { Feature::CompleteClusterBackups } else { Feature::ClusterBackups })
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let is_scheduled = self.order.is_none() && change.state.supports(Feature::CompleteClusterBackups);
        if change.state.cluster_backups.order == self.order {
            change.state.cluster_backups.order = None;
        }

        match &self.result {
            Ok(backup) => {
                // The object is not new if the command was repeated, or if the bucket is no longer known.
                let location = BackupLocation::Bucket { number: backup.bucket, key: backup.object.clone() };
                let is_new = change.state.record_object(&location);
                if is_new {
                    add_backup(&mut change.state.cluster_backups, backup, is_scheduled, now);
                }
            }
            Err(reason) => change.state.cluster_backups.failure = Some((now, truncate_message(reason))),
        }

        Ok(Outcome::Done)
    }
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

    // Hourly attempts after a fault must not displace the backups of a week.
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
    const NEEDS: Option<Feature> = Some(Feature::ClusterBackups);

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::access("downloaded a backup of the cluster"))
    }

    fn apply(&self, _change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        Ok(Outcome::Done)
    }
}

impl State {
    /// The cluster's own backups.
    pub fn cluster_backups(&self) -> &ClusterBackups {
        &self.cluster_backups
    }

    /// True if a backup was ordered, or the schedule asks for one.
    pub fn is_cluster_backup_due(&self, now: Timestamp) -> bool {
        let backups = &self.cluster_backups;
        if backups.order.is_some() {
            return true;
        }
        let Some(every) = backups.every else {
            return false;
        };
        if backups.paused_until.is_some_and(|until| now < until) {
            return false;
        }

        if let Some((failed_at, _)) = &backups.failure {
            return now >= failed_at.after(INTERVAL_MIN);
        }
        let Some(last) = backups.kept.last() else {
            return true;
        };

        let has_other_bucket = self.buckets.current.is_some_and(|bucket| bucket != last.bucket);
        now >= last.at.after(every) || self.first_addition_after(last.at).is_some() || has_other_bucket
    }

    /// After a restore of the cluster, ends the order that the restored backup has answered, and pauses the schedule
    /// while the data is restored.
    pub(crate) fn resume_cluster_backups(&mut self, now: Timestamp) {
        self.cluster_backups.order = None;
        if self.supports(Feature::CompleteClusterBackups) && self.cluster_backups.every.is_some() {
            self.cluster_backups.paused_until = Some(now.after(INTERVAL_MIN));
        }
    }

    /// The applications whose services must be backed up before the next backup of the cluster.
    pub fn due_before_cluster_backup(&self, now: Timestamp) -> Vec<ApplicationId> {
        if !self.cluster_backups.includes_services() || !self.supports(Feature::CompleteClusterBackups) {
            return Vec::new();
        }

        // An attempt after a failure only adds what is missing.
        let backups = &self.cluster_backups;
        let age_max =
            if backups.failure.is_some() { backups.every.unwrap_or(FRESH_COPY_AGE_MAX) } else { FRESH_COPY_AGE_MAX };
        let is_fresh = |copy: &DataCopy| {
            copy.nodes.is_empty() && copy.is_proven != Some(false) && copy.at.is_some_and(|at| now.since(at) < age_max)
        };

        self.applications
            .values()
            .filter(|application| {
                application.services.iter().any(|service| {
                    self.can_back_up(application.id, &service.name)
                        && self.silent_machine(application, &service.name).is_none()
                        && !self.copies_of(application, &service.name).iter().any(is_fresh)
                })
            })
            .map(|application| application.id)
            .collect()
    }

    /// The backups as the API shows them.
    pub fn cluster_backups_view(&self) -> ClusterBackupsView {
        let backups = &self.cluster_backups;
        let views = backups.all().rev().filter_map(|backup| {
            let bucket = &self.buckets.known.get(&backup.bucket)?.url;
            Some(ClusterBackupView {
                url: format!("{}/{}", bucket.trim_end_matches('/'), backup.object),
                at: backup.at,
                size: backup.size,
            })
        });
        let bucket = self.buckets.current.and_then(|number| self.buckets.known.get(&number));

        ClusterBackupsView {
            every: backups.every,
            has_passphrase: backups.key.is_some(),
            is_ordered: backups.order.is_some(),
            failure: backups.failure.as_ref().map(|(_, reason)| reason.clone()),
            backups: views.collect(),
            bucket: bucket.map(|bucket| BucketAddress {
                url: bucket.url.clone(),
                endpoint: bucket.endpoint.clone(),
                region: bucket.region.clone(),
                access_key: bucket.access_key.clone(),
            }),
            copies: self.copies_of_cluster(),
            is_risk_accepted: backups.is_risk_accepted,
        }
    }

    /// The failure of the last scheduled backup, as a sentence.
    pub(crate) fn problem_of_cluster_backups(&self) -> Option<String> {
        let backups = &self.cluster_backups;
        // Failures are only reported while there is a schedule.
        backups.every?;

        let reason = match &backups.failure {
            Some((_, reason)) => reason,
            None => backups.recent.as_ref()?.failure.as_ref()?,
        };
        Some(format!("The last backup of the cluster failed: {reason}. `pm cluster backup --bucket` tries again."))
    }
}
