//! Backups of the cluster itself: its state, its authority and its packages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::data_copies::DataCopy;
use super::{Endpoint, Json, NoQuery, Octets};
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::time::{Span, Timestamp};

/// The schedule of a cluster that gets a bucket and has no schedule yet.
pub const DEFAULT_INTERVAL: Span = Span::seconds(24 * 3_600);

/// Download a new backup.
pub const DOWNLOAD: Endpoint<(), NoQuery, (), Octets> = Endpoint::get(
    "/v1/cluster/backup",
    "download a backup of the cluster",
    "Download a backup of the cluster as a tar archive; it contains the key to all secrets",
)
.role(UserRole::Admin)
.long_running();

/// List the backups in the bucket.
pub const LIST: Endpoint<(), NoQuery, (), Json<ClusterBackupsView>> = Endpoint::get(
    "/v1/cluster/backups",
    "list the backups of the cluster",
    "List the cluster's own backups in the bucket, and their schedule",
)
.role(UserRole::Admin)
.linearizable();

/// Order a backup into the bucket.
pub const CREATE: Endpoint<(), NoQuery, Json<ClusterBackupRequest>, ()> = Endpoint::post(
    "/v1/cluster/backups",
    "order a backup of the cluster",
    "Order a backup of the cluster into the bucket, and optionally schedule more",
)
.success_status(202);

/// End the schedule.
pub const END_SCHEDULE: Endpoint<(), NoQuery, (), ()> = Endpoint::delete(
    "/v1/cluster/backups/schedule",
    "end the scheduled backups of the cluster",
    "End the scheduled backups of the cluster; existing ones are kept",
);

/// Accept the risk of losing a machine, or end that.
pub const ACCEPT_RISK: Endpoint<(), NoQuery, Json<RiskRequest>, ()> = Endpoint::put(
    "/v1/cluster/backups/risk",
    "accept the risk of losing a machine",
    "Choose whether the cluster's status reports data that would be lost with one machine",
);

/// A decision about data that would be lost with one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RiskRequest {
    /// True if the cluster's status does not report it.
    pub is_accepted: bool,
}

/// A request for a backup into the bucket.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterBackupRequest {
    /// The passphrase that restoring this backup and later ones needs. Required the first time.
    pub passphrase: Option<Secret>,
    /// True to refuse a passphrase that differs from the present one, instead of replacing that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_passphrase: bool,
    /// The time between two backups from now on. If omitted, the schedule stays as it is.
    pub every: Option<Span>,
    /// True to back up all services first, as scheduled backups do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_services: bool,
    /// Whether new objects in the bucket are encrypted from now on. If omitted, a passphrase turns encryption on for a
    /// bucket that has no backup of the cluster yet, and other buckets stay as they are.
    pub encrypt: Option<bool>,
}

/// The cluster's backups in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterBackupsView {
    /// The time between two scheduled backups.
    pub every: Option<Span>,
    /// True once a passphrase was chosen.
    pub has_passphrase: bool,
    /// True while an ordered backup is being made.
    pub is_ordered: bool,
    /// Why the last attempt failed.
    pub failure: Option<String>,
    /// The backups, newest first.
    pub backups: Vec<ClusterBackupView>,
    /// The bucket for new backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<BucketAddress>,
    /// The copies of the cluster's state: on the pacemakers, and the newest in the bucket. Omitted for `pm dev`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<DataCopy>,
    /// True if an administrator has accepted that the loss of one machine may cost everything.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_risk_accepted: bool,
}

/// A backup in the bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterBackupView {
    /// The object, as `s3://BUCKET/KEY`.
    pub url: String,
    /// When it was made.
    pub at: Timestamp,
    /// The backup's size in bytes.
    pub size: u64,
}

/// A bucket, without its secret key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketAddress {
    /// `s3://bucket/prefix`.
    pub url: String,
    /// The endpoint, if it is not Amazon's.
    pub endpoint: Option<String>,
    /// The region.
    pub region: Option<String>,
    /// The access key ID.
    pub access_key: String,
}
