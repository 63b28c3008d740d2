//! Where backups are kept: by the pacemakers themselves, or in an S3 bucket.
//!
//! ```text
//! RecordBackup ─► the object is recorded ─► no backup has it any more ─► the leader deletes it ─► RecordRemovedObjects
//! ```
//! Only recorded objects are ever deleted. So a cluster that was recovered from an older copy of its state does not
//! touch backups that were made later. The same is true for two clusters, or two addresses of one bucket, that share
//! the same location.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::data::backups::nightly;
use crate::data::backups::plans::stored_backups;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::backups::{Backup, BackupLocation, Bucket, Buckets};
use crate::records::cluster::LockedKey;
use crate::records::outcome::{Outcome, Rejection};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

/// Sets where new backups are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepBackups {
    /// `None` means that backups are stored on the pacemakers.
    pub bucket: Option<Bucket>,
    /// Known buckets that are actually the same bucket at another address. They get the new address and key.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub same: BTreeSet<u32>,
    /// Turns encryption on with this key, before any duty can write a readable object into the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<LockedKey>,
}

/// Records that the leader has deleted objects that belonged to no backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRemovedObjects {
    /// The bucket's number.
    pub bucket: u32,
    /// The names of the objects.
    pub keys: BTreeSet<String>,
}

impl KeepBackups {
    /// Stores the bucket under each number that it already has, or else under a new number. Returns its lowest number.
    fn store_bucket(&self, buckets: &mut Buckets, bucket: &Bucket) -> u32 {
        let mut numbers: Vec<u32> = buckets
            .known
            .iter()
            .filter(|(number, known)| {
                let has_address = known.url == bucket.url && known.endpoint == bucket.endpoint;
                has_address || self.same.contains(number)
            })
            .map(|(number, _)| *number)
            .collect();
        if numbers.is_empty() {
            buckets.last = buckets.last.saturating_add(1);
            numbers.push(buckets.last);
        }

        for number in &numbers {
            buckets.known.insert(*number, bucket.clone());
        }
        numbers.first().copied().unwrap_or(buckets.last)
    }
}

impl LogCommand for KeepBackups {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(match &self.bucket {
            Some(bucket) if self.key.is_some() => {
                format!("set the location of backups to {}, encrypted with a new passphrase", bucket.url)
            }
            Some(bucket) => format!("set the location of backups to {}", bucket.url),
            None => "set the location of backups to the pacemakers".to_owned(),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        if let Some(bucket) = &self.bucket {
            let Bucket { url, endpoint, region, access_key, secret: _, keeps_versions: _ } = bucket;
            check_text("a bucket's URL", url)?;
            check_text("the ID of a key", access_key)?;
            for text in endpoint.iter().chain(region) {
                check_text("the endpoint or region of a bucket", text)?;
            }
        }

        if let Some(key) = &self.key {
            change.state.cluster_backups.key = Some(key.clone());
            change.state.buckets.is_encrypted = true;
        }

        let buckets = &mut change.state.buckets;
        if let Some(bucket) = &self.bucket {
            let number = self.store_bucket(buckets, bucket);
            buckets.current = Some(number);
        } else {
            buckets.current = None;
        }

        forget_empty_buckets(change.state);
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordRemovedObjects {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let objects = &mut change.state.buckets.objects;
        if let Some(recorded) = objects.get_mut(&self.bucket) {
            recorded.retain(|key| !self.keys.contains(key));
        }
        objects.retain(|_, recorded| !recorded.is_empty());
        forget_empty_buckets(change.state);
        Ok(Outcome::Done)
    }
}

/// The objects that backups need, each with the number of its bucket.
pub fn needed_objects(state: &State) -> BTreeSet<(u32, &str)> {
    let with_earlier_packs = stored_backups(state).flat_map(Backup::objects);
    let mut needed = own_objects(state);
    needed.extend(with_earlier_packs.filter_map(|(_, place)| object_at(place)));
    needed
}

/// Like [`needed_objects`], but without the earlier packs that backups refer to.
pub(crate) fn own_objects(state: &State) -> BTreeSet<(u32, &str)> {
    let of_cluster = state.cluster_backups.all().map(|backup| (backup.bucket, backup.object.as_str()));
    let indexes = nightly::all_backups(state).filter_map(|(.., backups)| backups.archive.index.as_ref());
    let places = stored_backups(state).map(|backup| &backup.place).chain(indexes);
    places.filter_map(object_at).chain(of_cluster).collect()
}

fn object_at(place: &BackupLocation) -> Option<(u32, &str)> {
    let BackupLocation::Bucket { number, key } = place else { return None };
    Some((*number, key.as_str()))
}

/// The names of all known objects in any bucket. An unknown backup stays unknown if an adopted backup needs its pack.
pub fn known_objects(state: &State) -> BTreeSet<String> {
    let recorded = state.buckets.objects.values().flatten().cloned();
    let own = own_objects(state).into_iter().map(|(_, key)| key.to_owned());
    recorded.chain(own).collect()
}

/// Records the object that a backup was written to. Returns false if there is none, or if it was already known.
pub(crate) fn record_object(state: &mut State, location: &BackupLocation) -> bool {
    let BackupLocation::Bucket { number, key } = location else {
        return false;
    };
    let is_known = state.buckets.known.contains_key(number);
    if !is_known || !state.follows(ReplayRule::BucketObjects) {
        return false;
    }

    state.buckets.objects.entry(*number).or_default().insert(key.clone())
}

/// Records the objects of all backups. Before protocol version 3, they were not recorded.
pub(crate) fn record_objects_of_backups(state: &mut State) {
    let locations: Vec<BackupLocation> = stored_backups(state).map(|backup| backup.place.clone()).collect();
    for location in locations {
        record_object(state, &location);
    }
}

fn forget_empty_buckets(state: &mut State) {
    let needed: BTreeSet<u32> = needed_objects(state).iter().map(|(number, _)| *number).collect();
    let Buckets { known, current, objects, last: _, is_encrypted: _ } = &mut state.buckets;
    known.retain(|number, _| needed.contains(number) || objects.contains_key(number) || *current == Some(*number));
}
