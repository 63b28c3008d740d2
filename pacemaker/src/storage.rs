//! Data that never enters the Raft log: packages and logs.

pub(crate) mod blobs;
pub(crate) mod instance_logs;
pub(crate) mod s3_endpoint;
