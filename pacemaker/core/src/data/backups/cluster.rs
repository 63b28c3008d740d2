//! Backups of the cluster itself in a bucket: when one is due, and which are kept.
//!
//! Their objects are recorded like those of services, so the leader deletes the ones that are no longer kept.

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

/// The shortest time between two scheduled backups, and the pause after a failure. Each backs up all services.
const INTERVAL_MIN: Span = Span::seconds(3600);

/// The age up to which a service's copy in the bucket spares it another backup for the cluster's.
const FRESH: Span = Span::seconds(15 * 60);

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
        let passphrase = self.key.as_ref().map_or("", |_| ", with a new passphrase");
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
        backups.is_risk_accepted &= self.every.is_none();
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

/// Accepts that the loss of one machine may cost everything, or ends that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptRisk {
    /// False to end it.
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
        let is_new = self.result.as_ref().is_ok_and(|backup| {
            change.state.record_object(&BackupLocation::Bucket { number: backup.bucket, key: backup.object.clone() })
        });
        let is_scheduled = self.order.is_none() && change.state.supports(Feature::CompleteClusterBackups);
        let backups = &mut change.state.cluster_backups;
        backups.order = backups.order.filter(|order| Some(*order) != self.order);
        match &self.result {
            Ok(backup) if is_new => {
                let reason = format!("it lacks {} packages that no pacemaker could provide", backup.missing);
                let fault = backup.fault.as_deref().map(truncate_message);
                backups.failure =
                    (backup.missing > 0).then_some(reason).or_else(|| fault.clone()).map(|reason| (now, reason));
                // Hourly attempts must not displace the backups of a week.
                backups.kept.pop_if(|last| last.fault.is_some());
                // Neither must those that new applications cause: each replaces the one before.
                if let ([.., before, last], Some(every)) = (&backups.kept[..], backups.every)
                    && is_scheduled
                    && backups.failure.is_none()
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
                    // The last complete one stays.
                    let complete = backups.kept.iter().rposition(|one| one.missing == 0);
                    backups.kept.remove(usize::from(complete == Some(0)));
                }
            }
            // The note was repeated, or the bucket is no longer known.
            Ok(_) => {}
            Err(reason) => backups.failure = Some((now, truncate_message(reason))),
        }
        Ok(Outcome::Done)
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
        let is_scheduled = |every| match (&backups.failure, backups.kept.last()) {
            (Some((at, _)), _) => now >= at.after(INTERVAL_MIN),
            (None, last) => last.is_none_or(|last| {
                now >= last.at.after(every)
                    || self.first_addition_after(last.at).is_some()
                    || self.buckets.current.is_some_and(|bucket| bucket != last.bucket)
            }),
        };
        let is_paused = backups.paused_until.is_some_and(|until| now < until);
        backups.order.is_some() || !is_paused && backups.every.is_some_and(is_scheduled)
    }

    /// Ends the order that the restored backup has answered, and lets the schedule rest while the data is restored.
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
        let age_max = backups.failure.as_ref().and(backups.every).unwrap_or(FRESH);
        let is_fresh = |copy: &DataCopy| {
            copy.nodes.is_empty() && copy.is_proven != Some(false) && copy.at.is_some_and(|at| now.since(at) < age_max)
        };
        let due = self.applications.values().filter(|application| {
            application.services.iter().any(|service| {
                self.can_back_up(application.id, &service.name)
                    && self.silent_machine(application, &service.name).is_none()
                    && !self.copies_of(application, &service.name).iter().any(is_fresh)
            })
        });
        due.map(|application| application.id).collect()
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
        let scheduled = backups.failure.as_ref().map(|(_, reason)| reason);
        backups.every?;
        let reason = scheduled.or_else(|| backups.recent.as_ref()?.failure.as_ref())?;
        Some(format!("The last backup of the cluster failed: {reason}. `pm cluster backup --bucket` tries again."))
    }
}
