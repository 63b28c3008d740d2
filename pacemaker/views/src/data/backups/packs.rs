//! Chooses the packs that a new backup of files may refer to.

use common::api::buckets::ENCRYPTED_SUFFIX;
use pacemaker_core::State;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::copies;
use pacemaker_core::records::backups::packs::StoredPack;
use pacemaker_core::records::backups::{Backup, BackupLocation};

/// The folder of a service's new objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketFolder {
    /// The number of the bucket.
    pub number: u32,
    /// The beginning of the objects' names, with a slash at its end.
    pub prefix: String,
}

/// The check that a pack must pass before a new backup relies on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PackCheck {
    /// It must exist.
    Presence,
    /// All its bytes must be right, because a check of the backups has found a fault.
    Content,
}

/// The packs of the newest backup that is stored like the next backup: in `folder`, or on the pacemakers if that is
/// none. So the loss of one place, or the end of its unencrypted objects, never affects the backups in another place.
pub fn reusable_packs(state: &State, due: &DueOrder, folder: Option<&BucketFolder>) -> (Vec<StoredPack>, PackCheck) {
    let Some(backups) = copies::backups_of(state, due.application, &due.service) else {
        return (Vec::new(), PackCheck::Presence);
    };

    let is_at_destination = |place: &BackupLocation| match (place, folder) {
        (BackupLocation::Bucket { number, key }, Some(folder)) => {
            let has_same_encryption = key.ends_with(ENCRYPTED_SUFFIX) == state.buckets().is_encrypted;
            *number == folder.number && key.starts_with(&folder.prefix) && has_same_encryption
        }
        _ => folder.is_none() && *place == BackupLocation::Pacemakers,
    };
    let newest = backups.kept.iter().rfind(|backup| backup.packs.is_some() && is_at_destination(&backup.place));
    let mut packs = newest.map(Backup::all_packs).unwrap_or_default();
    // The destination may have changed while that backup was made.
    packs.retain(|pack| is_at_destination(&pack.place));

    let has_fault = backups.failed_test().is_some() || state.cluster_backups().fault_count > 0;
    let check = if has_fault { PackCheck::Content } else { PackCheck::Presence };
    (packs, check)
}
