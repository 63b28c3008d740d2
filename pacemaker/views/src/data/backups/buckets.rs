//! Finds the recorded objects in buckets that the leader may delete.

use std::collections::{BTreeMap, BTreeSet};

use pacemaker_core::State;
use pacemaker_core::data::backups::buckets::needed_objects;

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
