//! Data that never enters the Raft log: packages, logs and backups.

pub(crate) mod backups;
pub(crate) mod blobs;
pub(crate) mod cluster_backup;
pub(crate) mod instance_logs;
pub(crate) mod s3_endpoint;
