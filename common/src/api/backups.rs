//! Backups that are kept for a week instead of by a schedule, and test restores.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::OrderAccepted;
use super::{Endpoint, Json, NoQuery, Octets};
use crate::id::{ApplicationId, ServiceName};
use crate::rights::UserRole;
use crate::time::{Span, Timestamp};

pub use super::backup_details::{BackupReason, BackupReport, BackupSet, BackupWarning, FileConsistency};

type Service = (ApplicationId, ServiceName);

/// Make a backup that is kept for a week.
pub const TEMPORARY: Endpoint<Service, NoQuery, Json<TemporaryRequest>, Json<OrderAccepted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/temporary-backups",
    "back the service up",
    "Make a backup that is kept for a week and displaces no other; \
     `services` of the application shows when it is complete",
)
.success_status(202)
.role(UserRole::Developer);

/// Store a file as a backup for a week.
pub const UPLOAD: Endpoint<Service, NoQuery, Octets, Json<BackupUploaded>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/uploads",
    "upload the backup",
    "Store a downloaded backup or an export as a backup of a service for a week, so that it can be restored",
)
.long_running()
.without_idempotency_key()
.role(UserRole::Developer);

/// The query of [`EXPORT_TABLES`].
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TablesQuery {
    /// The names of the tables, one in each line.
    #[serde(default)]
    pub tables: String,
}

/// Export some tables from a backup of a PostgreSQL or MySQL database.
pub const EXPORT_TABLES: Endpoint<(ApplicationId, ServiceName, u64), TablesQuery, (), Octets> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/backups/{number}/tables",
    "export the tables",
    "Export some tables from a backup of a PostgreSQL or MySQL database, as the frames of a one-off command",
)
.long_running()
.role(UserRole::Developer);

/// Back up all services of an application.
pub const BACK_UP_SET: Endpoint<ApplicationId, NoQuery, Json<SetRequest>, Json<SetAccepted>> = Endpoint::post(
    "/v1/applications/{application}/backup-sets",
    "back up the services",
    "Back up all services of an application as one set: first the databases, then the files",
)
.success_status(202)
.role(UserRole::Developer);

/// Restore such a set.
pub const RESTORE_SET: Endpoint<ApplicationId, NoQuery, Json<RestoreSetRequest>, Json<SetAccepted>> = Endpoint::post(
    "/v1/applications/{application}/backup-sets/restore",
    "restore the services",
    "Restore a set of backups; no data is replaced until all of them are loaded",
)
.success_status(202)
.role(UserRole::Developer);

/// A request for a set of backups.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRequest {
    /// `true` before a backup of the cluster: busy and lost services are left out, and no other backup is displaced.
    #[serde(default)]
    pub is_for_cluster: bool,
}

/// A request to restore a set of backups.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreSetRequest {
    /// The number of the set; the last complete one if omitted.
    pub set: Option<u64>,
}

/// The operations that make or restore a set.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetAccepted {
    /// By service.
    pub orders: BTreeMap<ServiceName, OrderAccepted>,
}

/// A request for a backup that is kept for a week.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TemporaryRequest {
    /// Why it is made.
    pub occasion: BackupReason,
}

/// The backup that an upload has become.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupUploaded {
    /// The backup's number within the service.
    pub number: u64,
}

/// The part of a backup that a test restores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestDepth {
    /// The whole backup is read, but no rows are loaded.
    Schema,
    /// Everything.
    Full,
}

/// The result of restoring a backup into an empty place, which was then removed.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TestRestore {
    /// The number of the backup, or 0 for the archive.
    pub backup: u64,
    /// The part that was restored.
    pub depth: TestDepth,
    /// When the test ended.
    pub at: Timestamp,
    /// The test restore's duration, in milliseconds.
    pub took: Span,
    /// The contents of the restored copy, such as `12 tables, 3401 rows`.
    pub contents: Option<String>,
    /// Why the test restore failed; omitted if it succeeded.
    pub failure: Option<String>,
}

impl TestRestore {
    /// True if the archive was recovered, instead of a backup.
    pub const fn is_of_archive(&self) -> bool {
        self.backup == 0
    }

    /// The result as a sentence without a period: `test restore succeeded 6 hours ago, in 41 s (backup 3: 2 files)`.
    pub fn describe(&self, now: Timestamp) -> String {
        let test_name = match self.depth {
            TestDepth::Schema => "test restore of the schema",
            TestDepth::Full => "test restore",
        };
        let ago = now.since(self.at).rounded();
        let source = if self.is_of_archive() { "the archive".to_owned() } else { format!("backup {}", self.backup) };
        if let Some(reason) = &self.failure {
            return format!("{test_name} failed {ago} ago ({source}): {reason}");
        }

        let contents = self.contents.as_ref().map(|text| format!(": {text}"));
        format!(
            "{test_name} succeeded {ago} ago, in {}s ({source}{})",
            self.took.0.div_ceil(1_000),
            contents.unwrap_or_default()
        )
    }
}
