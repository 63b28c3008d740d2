//! The bucket for backups, and unknown backups in it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::OrderAccepted;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ServiceName};
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::text::is_alphanumeric_or;
use crate::time::{Span, Timestamp};

/// Show the bucket for backups.
pub const BUCKET: Endpoint<(), NoQuery, (), Json<BucketView>> = Endpoint::get(
    "/v1/backups/bucket",
    "show where backups are kept",
    "Show the bucket in which backups are stored, if there is one",
)
.role(UserRole::Admin);

/// Choose where backups are stored.
pub const SET_BUCKET: Endpoint<(), NoQuery, Json<BucketRequest>, ()> = Endpoint::put(
    "/v1/backups/bucket",
    "choose where backups are stored",
    "Store new backups in a bucket or on the pacemakers; a bucket is tested first",
);

/// List the backups in the buckets that the cluster does not know.
pub const UNKNOWN: Endpoint<(), NoQuery, (), Json<UnknownBackups>> = Endpoint::get(
    "/v1/backups/unknown",
    "list the unknown backups",
    "List this cluster's backups in its buckets that are missing from its state, such as those made after the state \
     backup that it was recovered from",
)
.role(UserRole::Admin)
.linearizable();

/// Add an unknown backup to a service.
pub const ADOPT: Endpoint<(), NoQuery, Json<AdoptRequest>, Json<OrderAccepted>> = Endpoint::post(
    "/v1/backups/unknown",
    "add the unknown backup",
    "Add an unknown backup in a bucket to the backups of a service; \
     `services` of the application shows when that is done",
)
.success_status(202)
.role(UserRole::Admin);

/// A request to choose where backups are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BucketRequest {
    /// The bucket. If omitted, the pacemakers store backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bucket: Option<Bucket>,
}

/// A bucket of Amazon S3 or a compatible service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Bucket {
    /// `s3://bucket/prefix`.
    pub url: String,
    /// The endpoint, such as `https://s3.example.com`, if it is not Amazon's.
    pub endpoint: Option<String>,
    /// The region.
    pub region: Option<String>,
    /// The access key ID.
    pub access_key: String,
    /// The secret access key.
    pub secret: Secret,
}

impl Bucket {
    /// Checks every part that goes into the address or the headers of a request.
    ///
    /// # Errors
    /// Names the wrong part and the expected form.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_name = |text: &str| !text.is_empty() && is_alphanumeric_or(text, "-._:");
        let name = self.url.strip_prefix("s3://").and_then(|rest| rest.split('/').next());
        if !name.is_some_and(is_name) {
            return Err("The bucket does not have the form `s3://BUCKET/PREFIX`.");
        }
        if self.region.as_deref().is_some_and(|region| !is_name(region) || region.contains(':')) {
            return Err("The region is not a name such as `eu-central-1`.");
        }
        if !self.access_key.chars().all(|character| character.is_ascii_graphic()) {
            return Err("The access key has a space, or a character that is not ASCII.");
        }
        Ok(())
    }
}

/// Where backups are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketView {
    /// `s3://bucket/prefix`; omitted if the pacemakers store backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// True if the bucket keeps deleted objects as old versions, which a lifecycle rule must remove.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_versions: bool,
}

/// Backups in the buckets that the cluster does not know. It never deletes them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnknownBackups {
    /// The backups, newest first; at most 1,000.
    pub unknown: Vec<UnknownBackup>,
    /// Why buckets could not be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failures: Vec<String>,
}

/// An object in a bucket that belongs to no backup the cluster knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnknownBackup {
    /// The name without the bucket's prefix: `CLUSTER/WORKSPACE/APPLICATION/SERVICE/…`.
    pub object: String,
    /// When it was written.
    pub at: Timestamp,
    /// The compressed size in bytes.
    pub size: u64,
}

/// A request to add an unknown backup to a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdoptRequest {
    /// The application.
    pub application: ApplicationId,
    /// Its service.
    pub service: ServiceName,
    /// The name of the object.
    pub object: String,
}

impl UnknownBackup {
    /// True unless the object is clearly older than a backup of the cluster. There is a margin, because an object is
    /// written before it is recorded, and its time comes from another clock.
    pub fn may_follow(&self, cluster_backup: Timestamp) -> bool {
        self.at.after(Span::seconds(60)) > cluster_backup
    }

    /// True for a whole backup of this service. The names of an archive's parts begin with `0-`.
    pub fn is_backup_of(&self, workspace: &str, application: &str, service: &ServiceName) -> bool {
        let name = self.object.split_once(&format!("/{workspace}/{application}/{service}/"));
        name.is_some_and(|(_, file)| !file.starts_with("0-"))
    }
}
