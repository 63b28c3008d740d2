//! Backups of the cluster itself in a bucket: when the next is due, and how they are shown.

use common::api::cluster_backups::{BucketAddress, ClusterBackupView, ClusterBackupsView};
use common::api::data_copies::DataCopy;
use common::id::{ApplicationId, Generation};
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::cluster::INTERVAL_MIN;
use pacemaker_core::lookups::copies::copies_of;
use pacemaker_core::lookups::{backups, data_owners, losses, takeovers};

use crate::data::copies::copies_of_cluster;

/// A service whose copy in the bucket is younger than this is not backed up again before a backup of the cluster.
const FRESH_COPY_AGE_MAX: Span = Span::seconds(15 * 60);
/// A scheduled backup that is this late is reported. It may wait an hour for the services, and then read all their data.
const OVERDUE_AFTER: Span = Span::seconds(6 * 3_600);

/// True if a backup was ordered, or the schedule asks for one.
pub fn is_cluster_backup_due(state: &State, now: Timestamp) -> bool {
    let backups = state.cluster_backups();
    if backups.order.is_some() {
        return true;
    }
    let Some(every) = backups.every else {
        return false;
    };
    if paused_until(state, now).is_some() {
        return false;
    }

    if let Some((failed_at, _)) = &backups.failure {
        return now >= failed_at.after(retry_delay(backups.fault_count).min(every));
    }
    let Some(last) = backups.kept.last() else {
        return true;
    };

    let has_other_bucket = state.buckets().current.is_some_and(|bucket| bucket != last.bucket);
    now >= last.at.after(every) || has_other_bucket
}

/// The delay after a failure. It doubles while a fault lasts. An attempt that has made no backup at all does not count
/// as a fault, so that a bucket gets a backup soon after an outage.
const fn retry_delay(fault_count: u32) -> Span {
    let factor = 2_u64.saturating_pow(fault_count.saturating_sub(1));
    Span(INTERVAL_MIN.0.saturating_mul(factor))
}

/// The latest end of the pause, if the backups of a restored cluster are paused.
///
/// A backup from the middle of a restore would list lost nodes and half-restored services. So the pause lasts while the
/// restore runs, or until a user orders a backup.
pub(crate) fn paused_until(state: &State, now: Timestamp) -> Option<Timestamp> {
    let backups = state.cluster_backups();
    let until = backups.paused_until.filter(|until| now < *until)?;
    let has_newer_backup = backups.kept.last().is_some_and(|last| last.at.after(INTERVAL_MIN) >= until);

    (!has_newer_backup && is_restore_running(state, now)).then_some(until)
}

/// True until the lost nodes are removed, and while lost data is being replaced. Data that stays missing waits for a
/// user, and does not count.
fn is_restore_running(state: &State, now: Timestamp) -> bool {
    if state.cluster_backups().restore.is_some_and(|restore| now < restore.uncertain_until()) {
        return true;
    }

    state.applications().values().any(|application| {
        let awaits_removal = application
            .data_node
            .is_some_and(|node| state.node_records().contains_key(&node) && losses::is_former_node(state, node));
        let is_replacing_data = application.backups.iter().any(|(service, backups)| {
            backups.wanted.is_some() && data_owners::lost_directory(state, application, service).is_some()
        });
        awaits_removal || is_replacing_data
    })
}

/// The pause of the scheduled backups, as a sentence.
pub(crate) fn problem_of_pause(state: &State, now: Timestamp) -> Option<String> {
    // Without a schedule, there is nothing to pause.
    state.cluster_backups().every?;

    let until = paused_until(state, now)?;
    Some(format!("The backups of the cluster are paused while it is being restored, until {until} at the latest."))
}

/// The applications whose services must be backed up before the next backup of the cluster.
pub fn due_before_cluster_backup(state: &State, now: Timestamp) -> Vec<ApplicationId> {
    if !state.cluster_backups().includes_services() {
        return Vec::new();
    }

    // An attempt after a failure only adds what is missing.
    let backups = state.cluster_backups();
    let age_max =
        if backups.failure.is_some() { backups.every.unwrap_or(FRESH_COPY_AGE_MAX) } else { FRESH_COPY_AGE_MAX };
    let is_fresh = |copy: &DataCopy| {
        copy.nodes.is_empty() && copy.is_proven != Some(false) && copy.at.is_some_and(|at| now.since(at) < age_max)
    };

    state
        .applications()
        .values()
        .filter(|application| {
            application.services.iter().any(|service| {
                backups::is_backed_up_with_cluster(state, application, &service.name)
                    && takeovers::silent_machine(state, application, &service.name).is_none()
                    && !copies_of(state, application, &service.name).iter().any(is_fresh)
            })
        })
        .map(|application| application.id)
        .collect()
}

/// The backups as the API shows them.
pub fn cluster_backups_view(state: &State) -> ClusterBackupsView {
    let backups = state.cluster_backups();
    let views = backups.all().rev().filter_map(|backup| {
        let bucket = &state.buckets().known.get(&backup.bucket)?.url;
        Some(ClusterBackupView {
            url: format!("{}/{}", bucket.trim_end_matches('/'), backup.object),
            at: backup.at,
            size: backup.size,
        })
    });
    let bucket = state.buckets().current.and_then(|number| state.buckets().known.get(&number));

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
        copies: copies_of_cluster(state),
        is_risk_accepted: backups.is_risk_accepted,
    }
}

/// The failure of the last scheduled backup, or the age of an overdue one, as a sentence.
pub(crate) fn problem_of_cluster_backups(state: &State, now: Timestamp) -> Option<String> {
    let backups = state.cluster_backups();
    // Failures are only reported while there is a schedule.
    let every = backups.every?;

    let recent_failure = backups.recent.as_ref().and_then(|recent| recent.failure.as_ref());
    if let Some(reason) = backups.failure.as_ref().map(|(_, reason)| reason).or(recent_failure) {
        return Some(format!(
            "The last backup of the cluster failed: {reason}. `pm cluster backup --bucket` tries again."
        ));
    }

    // No backup is made during a restore.
    let last = backups.kept.last()?.at;
    let is_overdue = now > last.max(backups.paused_until.unwrap_or_default()).after(every).after(OVERDUE_AFTER);
    is_overdue.then(|| {
        let age = now.since(last).rounded();
        format!("The last backup of the cluster is {age} old, and the next one has not finished: check the bucket.")
    })
}

/// The last change, if the cluster has scheduled backups and its bucket lacks that change.
///
/// Whatever users change is in the audit log, and whatever takes effect later is a step of a job.
pub fn unsaved_change(state: &State, now: Timestamp) -> Option<Generation> {
    let backups = state.cluster_backups();
    // Without a schedule, changes are not backed up.
    backups.every?;
    let last = backups.kept.last()?;

    let is_paused = paused_until(state, now).is_some();
    if is_paused || state.buckets().current != Some(last.bucket) {
        return None;
    }

    let job_changes = state.job_records().values().map(|record| record.generation);
    let last_change = job_changes.chain(state.audit_log().back().map(|change| change.index)).max()?;
    let is_unsaved = backups.recent.as_ref().is_none_or(|recent| recent.saved < last_change);
    is_unsaved.then_some(last_change)
}
