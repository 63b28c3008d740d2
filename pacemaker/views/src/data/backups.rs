//! Decides which backups the leader makes, tests and deletes.
//!
//! `plans`, `nightly`, `releases` and `cluster` find the backups that are due, and `test_restores` the tests. `buckets`
//! and `replaced` find what can be deleted. `failing` reports the problems, `limit` the backups that grow too
//! large, and `encryption` the readable objects. `unchanged` spares a sleeping database.

pub mod buckets;
pub mod cluster;
pub mod encryption;
pub mod failing;
pub mod limit;
pub mod nightly;
pub mod packs;
pub mod plans;
pub mod proofs;
pub mod releases;
pub mod replaced;
pub mod test_restores;
pub mod unchanged;
pub mod unsaved;

use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::data::backups::sets::rest_of_set;
use pacemaker_core::data::jobs::DueOrder;
use pacemaker_core::lookups::deletions::retained_buckets;
use pacemaker_core::lookups::service_kinds;
use pacemaker_core::records::backups::orders::OrderStage;

/// True if a backup or a bucket of a deleted service has been kept long enough.
pub fn has_expired_final_backups(state: &State, now: Timestamp) -> bool {
    state.final_backups().iter().any(|final_backup| final_backup.backup.expires <= Some(now))
        || state.deleted_applications().iter().any(|deleted| deleted.expires <= now)
        || retained_buckets(state).iter().any(|bucket| !bucket.is_expired && bucket.expires <= now)
}

/// True while a directory waits for the backups of the databases, or a loaded backup for the rest of its set.
pub fn waits_for_set(state: &State, due: &DueOrder) -> bool {
    if due.order.loads_backup() {
        return due.order.stage == Some(OrderStage::Loaded);
    }
    let is_directory = |member: &DueOrder| service_kinds::is_directory(state, member.application, &member.service);
    is_directory(due) && !rest_of_set(state, due.application, &due.service, &due.order).iter().all(is_directory)
}
