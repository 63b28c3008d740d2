//! Point-in-time recovery of managed PostgreSQL servers: a time becomes a backup, which is restored like any other.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backups::TestRestore;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, JobId, ServiceName};
use crate::rights::UserRole;
use crate::time::Timestamp;

/// Show the times that a service can be recovered to.
pub const ARCHIVE: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<ArchiveView>> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/archive",
    "show the archive of the service",
    "Show the times that a managed PostgreSQL can be recovered to, and its last recovery",
);

/// Make a backup of the data that a service had at an earlier time.
pub const RECOVER: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<RecoverRequest>, ()> = Endpoint::put(
    "/v1/applications/{application}/services/{service}/recovery",
    "recover the service",
    "Make a backup of the data that a managed PostgreSQL had at an earlier time; its archive shows the result",
)
.role(UserRole::Developer);

/// A request to recover the data of an earlier time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecoverRequest {
    /// The backup will contain the transactions that were committed up to this time.
    pub to: Timestamp,
}

/// The archive of a service's write-ahead log.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArchiveView {
    /// The times that can be recovered, oldest first.
    pub windows: Vec<RecoveryWindow>,
    /// Why there is no window; omitted if there is one.
    pub unavailable: Option<String>,
    /// The compressed size in bytes.
    pub bytes: u64,
    /// Why archiving fails; omitted if it works.
    pub failure: Option<String>,
    /// The last recovery.
    pub recovery: Option<RecoveryView>,
    /// The latest time that can be recovered: the cluster's time, if the server can archive its log first.
    pub latest: Option<Timestamp>,
    /// The job of the recovery that is in progress.
    pub job: Option<JobId>,
    /// The last test, which recovered the end of the archive into an empty database.
    pub tested: Option<TestRestore>,
}

impl ArchiveView {
    /// True if the present moment can be recovered later.
    pub fn reaches_now(&self) -> bool {
        self.failure.is_none()
            && self.tested.as_ref().is_none_or(|test| test.failure.is_none())
            && self.windows.last().is_some_and(|window| window.is_open)
    }
}

/// A period in which any time can be recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryWindow {
    /// The earliest time.
    pub from: Timestamp,
    /// The latest time that is archived.
    pub until: Timestamp,
    /// True if later times can be recovered too, because the server is running and can archive them first.
    pub is_open: bool,
}

impl RecoveryWindow {
    /// True if this time can be recovered, provided that it is in the past.
    pub fn contains(&self, time: Timestamp) -> bool {
        self.from <= time && (self.is_open || time <= self.until)
    }
}

/// A recovery. It is in progress while it has neither `backup` nor `failure`.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryView {
    /// The time that is recovered.
    pub to: Timestamp,
    /// The user or token that requested it.
    pub by: Option<String>,
    /// The number of the backup that it made.
    pub backup: Option<u64>,
    /// Why it failed.
    pub failure: Option<String>,
}
