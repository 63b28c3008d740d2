//! Backups: the leader orders the backups that are due and deletes what is left of old backups (`upkeep`), and tests
//! new backups (`test_restore`). The bytes are on the pacemakers or in a bucket (`storage`), and backups of files share
//! them (`packs`). `reading` returns either kind as one stream. `cluster` has the backups of the cluster itself.

pub(crate) mod cluster;
pub(crate) mod packs;
pub(super) mod reading;
pub(super) mod releases;
pub(super) mod storage;
pub(super) mod test_restore;
mod unchanged;
pub(super) mod upkeep;
