//! Reports whether others can read the bucket, and until when.

use common::api::buckets::ENCRYPTED_SUFFIX;
use common::api::services::BackupPlan;
use common::id::ServiceName;
use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::nightly;
use pacemaker_core::limits::{CLUSTER_BACKUPS_KEPT, RECOVERY_WINDOW};
use pacemaker_core::records::applications::Application;
use pacemaker_core::records::backups::archives::Archive;
use pacemaker_core::records::backups::{Backup, BackupLocation};

/// The way in which a readable backup leaves the bucket.
enum Removal {
    /// The cluster deletes it at about this time.
    At(Timestamp),
    /// It stays until a user follows this advice.
    ByUser(String),
}

/// True if the bucket has no backup of the cluster yet. Only such a bucket is encrypted without a request.
pub fn is_new_bucket(state: &State) -> bool {
    state.cluster_backups().all().all(|backup| state.buckets().current != Some(backup.bucket))
}

/// Advice for the cluster's status, while anyone with access to the bucket can read some of its backups.
pub fn advice_on_encryption(state: &State, now: Timestamp) -> Option<String> {
    // Without a bucket, there is nothing to report.
    state.buckets().current?;

    if state.buckets().is_encrypted {
        return describe_removals(&removals(state, now), now);
    }

    Some(
        "The bucket is not encrypted, so anyone with access to it can read all code and data. \
         `pm cluster backup --encrypt` turns encryption on."
            .to_owned(),
    )
}

fn describe_removals(removals: &[Removal], now: Timestamp) -> Option<String> {
    let mut last_time = None;
    let mut first_advice = None;
    for removal in removals {
        match removal {
            Removal::At(at) => last_time = last_time.max(Some(now.max(*at))),
            Removal::ByUser(advice) => first_advice = first_advice.or(Some(advice)),
        }
    }

    let subject = "Backups from before the encryption stay readable in the bucket";
    match (last_time, first_advice) {
        (None, None) => None,
        (Some(at), None) => Some(format!("{subject} until about {at}.")),
        (Some(at), Some(advice)) => Some(format!("{subject} until about {at}, and some even longer: {advice}.")),
        (None, Some(advice)) => Some(format!("{subject}, and no schedule replaces them: {advice}.")),
    }
}

/// The removals of all readable backups that the cluster knows.
fn removals(state: &State, now: Timestamp) -> Vec<Removal> {
    let mut removals = Vec::new();

    for (application, service, backups) in nightly::all_backups(state) {
        let readable = backups.kept.iter().filter(|backup| is_readable(backup));
        removals.extend(readable.map(|backup| match expected_end(state, application, service, backup) {
            Some(end) if end > now => Removal::At(end),
            // A backup can outlast its schedule, for example as the last one that has passed a test.
            Some(_) | None => {
                let name = state.application_argument(application.id);
                let number = backup.number;
                Removal::ByUser(format!("`pm service backup {name} {service} --delete {number}` deletes one of them"))
            }
        }));
        removals.extend(end_of_readable_chains(&backups.archive).map(Removal::At));
    }

    let final_backups = state.final_backups().iter().map(|final_backup| &final_backup.backup);
    removals.extend(
        final_backups.filter(|backup| is_readable(backup)).filter_map(|backup| backup.expires).map(Removal::At),
    );

    // The readable packages are deleted with the last readable backup of the cluster.
    let readable = state.cluster_backups().all().filter(|backup| !backup.object.ends_with(ENCRYPTED_SUFFIX));
    removals.extend(readable.map(|backup| match end_of_cluster_backup(state, backup.at) {
        Some(end) => Removal::At(end),
        None => Removal::ByUser("`pm cluster backup --every 1d` replaces the cluster's own backups".to_owned()),
    }));

    removals
}

fn is_readable(backup: &Backup) -> bool {
    matches!(&backup.place, BackupLocation::Bucket { key, .. } if !key.ends_with(ENCRYPTED_SUFFIX))
}

/// The time by which a backup has expired, or a schedule has replaced it.
fn expected_end(state: &State, application: &Application, service: &ServiceName, backup: &Backup) -> Option<Timestamp> {
    if backup.expires.is_some() {
        return backup.expires;
    }
    if backup.set.is_some_and(|set| set.is_for_cluster) {
        return end_of_cluster_backup(state, backup.at);
    }
    // Scheduled backups do not replace the backups that users have requested.
    if backup.requested_by.is_some() {
        return None;
    }

    let plan = nightly::schedule_of(state, application, service)?;
    Some(replaced_at(backup.at, BackupPlan::span(plan.hours), u64::from(plan.keep)))
}

fn end_of_cluster_backup(state: &State, at: Timestamp) -> Option<Timestamp> {
    Some(replaced_at(at, state.cluster_backups().every?, CLUSTER_BACKUPS_KEPT as u64))
}

/// The time by which `kept` newer backups exist. One more interval is the margin for the time that they take.
fn replaced_at(at: Timestamp, interval: Span, kept: u64) -> Timestamp {
    at.after(Span(interval.0.saturating_mul(kept.saturating_add(1))))
}

/// The time at which the last chain with a readable file expires: one window after the next chain has begun.
fn end_of_readable_chains(archive: &Archive) -> Option<Timestamp> {
    let position = archive.chains.iter().rposition(|chain| chain.files.iter().any(is_readable))?;

    let next_begins = match archive.chains.get(position.saturating_add(1)) {
        Some(next) => next.since(),
        None => archive.chains.last()?.since().after(RECOVERY_WINDOW),
    };
    Some(next_begins.after(RECOVERY_WINDOW))
}
