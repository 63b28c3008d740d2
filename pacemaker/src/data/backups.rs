//! Backups: the leader orders those that are due and deletes what is left of old ones (`upkeep`), and tests new ones
//! (`test_restore`). The bytes are on the pacemakers or in a bucket (`storage`). `cluster` has the cluster's own.

pub(crate) mod cluster;
pub(super) mod storage;
pub(super) mod test_restore;
pub(super) mod upkeep;
