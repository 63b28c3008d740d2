//! The bucket for backups, and unknown backups in it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::OrderAccepted;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, PluginName, ServiceName};
use crate::manifest::service::{ExportedData, exported_data};
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::text::is_alphanumeric_or;
use crate::time::{Span, Timestamp};

/// The end of the name of each object in the `age` format.
pub const ENCRYPTED_SUFFIX: &str = ".age";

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
    /// A passphrase that encrypts a new bucket from its first object on, and becomes the passphrase of the cluster's
    /// backups. It has no effect for a bucket that the cluster already knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passphrase: Option<Secret>,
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
    /// True if new objects in the bucket are encrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_encrypted: bool,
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

/// The content of a service's object. It is part of the name, because a restored cluster has no record of the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectContent {
    /// The live data at the time when the object was written.
    Backup,
    /// Like `Backup`, for files that are stored as a pack.
    Pack,
    /// The data that a restore or an import has replaced.
    Replaced,
    /// Anything else, such as an uploaded file or a part of an archive.
    Other,
}

impl ObjectContent {
    /// The content that the name of an object states.
    pub fn of(object: &str) -> Option<Self> {
        let name = object.trim_end_matches(ENCRYPTED_SUFFIX);
        [Self::Backup, Self::Pack, Self::Replaced, Self::Other]
            .into_iter()
            .find(|content| name.ends_with(content.suffix()))
    }

    const fn is_live_data(self) -> bool {
        matches!(self, Self::Backup | Self::Pack)
    }

    /// The end of the object's name, before [`ENCRYPTED_SUFFIX`].
    pub const fn suffix(self) -> &'static str {
        match self {
            Self::Backup => ".backup.gz",
            Self::Pack => ".backup.zst",
            Self::Replaced => ".replaced.gz",
            Self::Other => ".other.gz",
        }
    }
}

impl UnknownBackup {
    /// The content that the name states. None for objects from before protocol version 7.
    pub fn content(&self) -> Option<ObjectContent> {
        ObjectContent::of(&self.object)
    }

    /// True if a restore may choose this object for a service of this kind without asking.
    ///
    /// Older programs gave the replaced keys of a Redis the same names as its backups. These are often the keys of a
    /// new, empty server, so such an object is never chosen.
    pub fn is_adoptable(&self, kind: Option<&PluginName>) -> bool {
        match self.content() {
            Some(content) => content.is_live_data(),
            None => kind.is_some_and(|kind| exported_data(kind.as_str()) != ExportedData::All),
        }
    }

    /// True if the object may have newer data than a backup of the cluster lists. `newest_copy` is the time of the
    /// newest copy of the service that it lists.
    pub fn may_be_newest(&self, cluster_backup: Timestamp, newest_copy: Option<Timestamp>) -> bool {
        // There is a margin, because an object is written before it is recorded, and its time comes from another clock.
        let may_follow_cluster_backup = self.at.after(Span::seconds(60)) > cluster_backup;
        // The cluster may have been backed up after an earlier restore that did not adopt this object.
        let was_missed =
            self.content().is_some_and(ObjectContent::is_live_data) && newest_copy.is_some_and(|at| self.at > at);

        may_follow_cluster_backup || was_missed
    }

    /// True for an object of this service, except for the parts of its archive, whose names begin with `0-`.
    pub fn belongs_to(&self, workspace: &str, application: &str, service: &ServiceName) -> bool {
        let name = self.object.split_once(&format!("/{workspace}/{application}/{service}/"));
        name.is_some_and(|(_, file)| !file.starts_with("0-"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::service::{POSTGRES, REDIS};

    fn is_adoptable(file: &str, kind: &str) -> bool {
        let backup = UnknownBackup { object: format!("c1/default/shop/data/{file}"), at: Timestamp(0), size: 43 };
        backup.is_adoptable(Some(&PluginName::parse(kind).unwrap()))
    }

    /// K2
    #[test]
    fn replaced_data_is_never_taken_for_a_backup() {
        for kind in [REDIS, POSTGRES] {
            assert!(is_adoptable("7-a1.backup.gz", kind));
            assert!(!is_adoptable("7-a1.replaced.gz", kind));
            assert!(!is_adoptable("7-a1.other.gz", kind));
            assert!(is_adoptable("7-a1.backup.zst.age", kind));
            assert!(is_adoptable("7-a1.backup.gz.age", kind));
            assert!(!is_adoptable("7-a1.replaced.gz.age", kind));
        }
    }

    /// K1
    #[test]
    fn backup_that_an_interrupted_restore_has_not_adopted_is_found_by_the_next_restore() {
        let hour = |hour: u64| Timestamp(hour * 3_600_000);
        let object = |file: &str| UnknownBackup { object: format!("c1/default/shop/db/{file}"), at: hour(2), size: 1 };

        assert!(object("7-a1.backup.gz").may_be_newest(hour(5), Some(hour(1))));
        assert!(!object("7-a1.backup.gz").may_be_newest(hour(5), Some(hour(3))));
        assert!(!object("7-a1.gz").may_be_newest(hour(5), Some(hour(1))));
        assert!(object("7-a1.gz").may_be_newest(hour(1), None));
    }

    /// K2
    #[test]
    fn unmarked_object_of_an_older_release_is_only_trusted_if_it_cannot_be_replaced_data() {
        assert!(!is_adoptable("7-a1.gz", REDIS));
        assert!(is_adoptable("7-a1.gz", POSTGRES));
    }
}
