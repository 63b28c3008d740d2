//! Finds the recorded objects in buckets that the leader may delete.

use std::collections::{BTreeMap, BTreeSet};

use common::time::{Span, Timestamp};
use pacemaker_core::State;
use pacemaker_core::data::backups::buckets::needed_objects;

/// The shortest time without a new backup after which the original of a restored cluster counts as gone. It is twice
/// the interval of nightly backups.
const SILENCE_MIN: Span = Span::seconds(48 * 3_600);

/// True if the cluster was restored, and its original may still be running and need the same objects.
///
/// `foreign_write` is the time of the newest backup in the bucket that this cluster does not know.
pub fn may_share_objects(state: &State, foreign_write: Option<Timestamp>, now: Timestamp) -> bool {
    let backups = state.cluster_backups();
    let Some(restore) = backups.restore else { return false };

    let two_intervals = Span(backups.every.map_or(0, |every| every.0.saturating_mul(2)));
    let silent_since = foreign_write.map_or(restore.at, |written| written.max(restore.at));
    now < silent_since.after(two_intervals.max(SILENCE_MIN))
}

/// Objects that belong to no backup, by bucket. They are never used again, so a program with an older state may
/// delete them too.
pub fn abandoned_objects(state: &State) -> BTreeMap<u32, BTreeSet<String>> {
    let needed = needed_objects(state);

    let mut abandoned = BTreeMap::new();
    for (number, recorded) in &state.buckets().objects {
        let keys: BTreeSet<String> =
            recorded.iter().filter(|key| !needed.contains(&(*number, key.as_str()))).cloned().collect();
        if !keys.is_empty() {
            abandoned.insert(*number, keys);
        }
    }

    abandoned
}
