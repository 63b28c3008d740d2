//! The services of applications: their data, backups and passwords.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backup_details::{BackupReason, BackupSet, BackupWarning, FileConsistency};
use super::{Endpoint, JobStarted, Json, NoQuery, Octets};
use crate::id::{ApplicationId, ApplicationName, JobId, NodeId, PluginName, ServiceName, WorkspaceStub};
use crate::rights::UserRole;
use crate::size::ByteSize;
use crate::time::{Span, Timestamp};

/// Show how much data each service has.
pub const SIZES: Endpoint<ApplicationId, NoQuery, (), Json<Vec<ServiceSize>>> = Endpoint::get(
    "/v1/applications/{application}/services",
    "measure the services",
    "Show how much data each service of an application has, if its server reports that",
);

/// Back up a service. `services` of the application shows when the backup is complete.
pub const BACK_UP: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<OrderAccepted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/backups",
    "back the service up",
    "Back up a service; `services` of the application shows when the backup is complete",
)
.success_status(202)
.role(UserRole::Developer);

/// Restore a backup in place of the present data.
pub const RESTORE: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<RestoreRequest>, Json<OrderAccepted>> =
    Endpoint::post(
        "/v1/applications/{application}/services/{service}/restore",
        "restore the service",
        "Restore a backup in place of a service's present data; `services` of the application shows when that is done",
    )
    .success_status(202)
    .role(UserRole::Developer);

/// Download a backup as one file.
pub const DOWNLOAD: Endpoint<(ApplicationId, ServiceName, u64), NoQuery, (), Octets> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/backups/{number}",
    "download the backup",
    "Download a backup of a service: SQL, the keys of a Redis, or a tar archive, compressed with gzip",
)
.long_running()
.role(UserRole::Developer);

/// Delete a backup, or data that a restore or an import replaced.
pub const DELETE_BACKUP: Endpoint<(ApplicationId, ServiceName, u64), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/services/{service}/backups/{number}",
    "delete the backup",
    "Delete a backup of a service, or data that a restore or an import replaced",
)
.role(UserRole::Developer);

/// Export what only the server's administrator can read.
pub const EXPORT: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Octets> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/content",
    "export the service",
    "Export all keys of a Redis, or the procedures and functions of a MySQL; its own client exports the rest",
)
.long_running()
.role(UserRole::Developer);

/// The query of [`IMPORT`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportQuery {
    /// If `true`, the cluster does not make a backup first.
    #[serde(default)]
    pub no_backup: bool,
}

/// Import the keys of an export from [`EXPORT`] into a Redis, after a backup that is kept for a week.
pub const IMPORT: Endpoint<(ApplicationId, ServiceName), ImportQuery, Octets, ()> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/content",
    "import into the service",
    "Back up a Redis, and import the keys of an export into it, replacing those with the same names",
)
.long_running()
.without_idempotency_key()
.role(UserRole::Developer)
.success_status(200);

/// Move a service to another node.
pub const MOVE: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<MoveRequest>, Json<OrderAccepted>> =
    Endpoint::post(
        "/v1/applications/{application}/services/{service}/move",
        "move the service",
        "Move a service's files or server to another node; it is unavailable meanwhile",
    )
    .success_status(202)
    .role(UserRole::Operator);

/// Set how often backups are made, and how many are kept.
pub const PLAN: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<PlanRequest>, ()> = Endpoint::put(
    "/v1/applications/{application}/services/{service}/plan",
    "schedule backups of the service",
    "Set how often a service is backed up, and how many backups are kept",
)
.role(UserRole::Developer);

/// Change the password that the application uses for a service, with a new release.
pub const ROTATE: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/password",
    "change the password of the service",
    "Change the application's password for a service, with a new release; \
     the old one is revoked when no process uses it",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Revoke the password of a database's read-only account, and end its sessions.
pub const REVOKE_READ_ONLY: Endpoint<(ApplicationId, ServiceName), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/services/{service}/read-only-password",
    "revoke the read-only password",
    "Replace the password of a database's read-only account, and end its sessions; \
     attached applications get the new password with a release",
)
.role(UserRole::Developer);

/// Add a service to an application whose manifest does not name it. The application need not exist yet.
pub const ADD: Endpoint<(), NoQuery, Json<ServiceRequest>, Json<ServiceAdded>> = Endpoint::post(
    "/v1/services",
    "add a service",
    "Add a service to an application whose manifest does not name it; the application need not exist yet",
)
.role(UserRole::Developer)
.in_any_scope()
.with_dry_run();

/// Add a service to a running application. It may belong to another application.
pub const ATTACH: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<AttachRequest>, Json<JobStarted>> =
    Endpoint::put(
        "/v1/applications/{application}/services/{service}",
        "add the service",
        "Add a service to an application whose manifest does not name it, with a new release",
    )
    .success_status(202)
    .role(UserRole::Developer)
    .with_dry_run();

/// Detach a service that was added by command, and keep its data.
pub const DETACH: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/detach",
    "detach the service",
    "Detach a service that was added by command, with a new release; its data is kept",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Delete the data of a service that the application no longer uses.
pub const REMOVE: Endpoint<(ApplicationId, ServiceName), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/services/{service}",
    "delete the service",
    "Delete a service's data after a final backup, which is kept for a week; refused while the application uses it",
)
.long_running()
.role(UserRole::Developer);

/// Delete the data of an unused service without a final backup.
pub const REMOVE_WITHOUT_BACKUP: Endpoint<(ApplicationId, ServiceName), NoQuery, (), ()> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/delete-without-backup",
    "delete the service, keeping only its last backup",
    "Delete a service's data without making a final backup; its last backup is kept for a week",
)
.role(UserRole::Developer);

/// How much data a service has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceSize {
    /// The name of the service.
    pub name: ServiceName,
    /// The size in bytes; omitted if the server does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// True for a PostgreSQL or MySQL that shows no sign of a connection.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unused: bool,
    /// True if its server sleeps. It is not woken to be measured.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_asleep: bool,
}

impl ServiceSize {
    /// The size for people, or `asleep`.
    pub fn describe(&self) -> Option<String> {
        if self.is_asleep { Some("asleep".to_owned()) } else { Some(ByteSize(self.bytes?).to_string()) }
    }
}

/// The response to an accepted operation on a service's data.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OrderAccepted {
    /// The operation's number within the service. [`EndedOrder`] repeats it.
    pub order: u64,
    /// The managed server's service, if the result is shown there instead of on this service.
    pub at: Option<Origin>,
    /// The job that carries it out; omitted if it has ended already.
    pub job: Option<JobId>,
}

/// An operation on the data of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OrderView {
    /// Create a backup.
    BackUp,
    /// Restore a backup in place of the present data.
    Restore,
    /// Move the data to another node.
    Move,
}

/// The result of an operation on a service's data.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedOrder {
    /// The operation's number within the service.
    pub order: u64,
    /// When it ended.
    pub at: Timestamp,
    /// Why the order failed; omitted if it succeeded.
    pub failure: Option<String>,
    /// The kind of operation; omitted if an older version of `pm` recorded the result.
    pub task: Option<OrderView>,
    /// The data that a restore has loaded.
    pub restored: Option<RestoredData>,
}

/// The source of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestoredData {
    /// The number of the backup; none for the archive.
    pub backup: Option<u64>,
    /// The time of the data.
    pub at: Timestamp,
}

/// A service whose last backup failed, or is older than its schedule allows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailingBackup {
    /// The name of the service.
    pub service: ServiceName,
    /// When the last backup failed or, if a backup is overdue, when the last backup was made.
    pub at: Timestamp,
    /// Why the backup failed; omitted if a backup is overdue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl FailingBackup {
    /// The warning for users, with the command that makes a backup. `application` is the name with its options, as
    /// typed in that command.
    pub fn describe(&self, application: &str, now: Timestamp) -> String {
        let Self { service, at, failure } = self;
        let ago = now.since(*at).rounded();
        let outcome = match failure {
            // `pm service show` has the complete message.
            Some(reason) => {
                let reason = reason.lines().next().unwrap_or_default();
                format!("failed {ago} ago: {}", reason.trim_end_matches('.'))
            }
            None => format!("was made {ago} ago, and the next one is overdue"),
        };

        format!(
            "The last backup of `{service}` {outcome}. To make one now, run \
             `pm service backup {application} {service}`."
        )
    }
}

/// A backup of a service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    /// The backup's number within the service.
    pub number: u64,
    /// When it was completed.
    pub at: Timestamp,
    /// The compressed size in bytes. Replaced data is not compressed.
    pub size: u64,
    /// The user or token that requested it; omitted for scheduled backups.
    pub by: Option<String>,
    /// When it will be deleted. Only set for replaced data, copies, and backups with an `occasion`.
    pub expires: Option<Timestamp>,
    /// Why the backup was made, if it is only kept for a week.
    pub occasion: Option<BackupReason>,
    /// True if it was made before the release commands of new code. Its `occasion` is then `import`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_before_release: bool,
    /// The backup's name, if it is a restored copy next to the live data. Restoring it makes it live.
    pub copy: Option<CopyView>,
    /// The consistency of its files, for a directory.
    pub consistency: Option<FileConsistency>,
    /// The ways in which it differs from the data, such as a file that could not be read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<BackupWarning>,
    /// The set that it belongs to.
    pub set: Option<BackupSet>,
    /// The time of its data, if that differs from `at`.
    pub data_at: Option<Timestamp>,
    /// The backup's location, such as `on node 2` or `in the bucket`.
    pub location: Option<String>,
}

/// The files that a managed server had before a takeover. Its other backups are dumps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EarlierFiles {
    /// The files, as a backup of the server's own directory.
    pub backup: BackupView,
    /// The command that swaps them with the live data; omitted while their machine is away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
}

/// A backup that was restored next to the live data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyView {
    /// The name that the user gave it.
    pub name: ServiceName,
    /// The number under which the service's client finds it.
    pub order: u64,
}

impl BackupView {
    /// The time of its data.
    pub fn data_time(&self) -> Timestamp {
        self.data_at.unwrap_or(self.at)
    }

    /// True for data that a restore or an import replaced.
    pub fn is_replaced_data(&self) -> bool {
        self.expires.is_some() && self.occasion.is_none() && self.copy.is_none()
    }

    /// The backup's origin: `scheduled`, `by laura`, `before an import`.
    pub fn origin(&self) -> String {
        if let Some(copy) = &self.copy {
            return format!("the copy `{}`", copy.name);
        }
        if let Some(set) = self.set {
            let purpose = if set.is_for_cluster { ", for the cluster's backup" } else { "" };
            return format!("set {}{purpose}", set.number);
        }

        match (self.occasion, self.expires, &self.by) {
            (Some(BackupReason::Import), ..) if !self.is_before_release => "before an import".to_owned(),
            (Some(BackupReason::Import | BackupReason::Release), ..) => "before release commands".to_owned(),
            (Some(BackupReason::Deletion), ..) => "before a deletion".to_owned(),
            (Some(BackupReason::Clone), ..) => "for a clone".to_owned(),
            (Some(BackupReason::Upload), ..) => "uploaded".to_owned(),
            (Some(BackupReason::Recovery), ..) => "recovered to that time".to_owned(),
            (None, Some(_), _) => "replaced data".to_owned(),
            (None, None, Some(by)) => format!("by {by}"),
            (None, None, None) => "scheduled".to_owned(),
        }
    }
}

/// The most entries in the list of a folder: more than anyone reads on a page.
pub const FOLDER_ENTRIES_MAX: usize = 2_000;

/// An entry of a folder in a directory, as the client of that service lists it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FolderEntry {
    /// False for a folder.
    pub is_file: bool,
    /// The entry's name.
    pub name: String,
    /// The entry's size in bytes.
    pub size: u64,
    /// When it was last changed.
    pub modified: Timestamp,
}

/// A backup schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupPlan {
    /// Hours between two backups.
    pub hours: u32,
    /// How many of the newest backups are kept.
    pub keep: u32,
}

impl BackupPlan {
    /// Converts hours to a time span.
    pub fn span(hours: u32) -> Span {
        Span::seconds(u64::from(hours).saturating_mul(3_600))
    }
}

/// A request to set the backup schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlanRequest {
    /// The schedule. If omitted, backups are made only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<BackupPlan>,
}

/// A request to move a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// The node to move it to.
    pub node: NodeId,
}

/// A request to add a service to an application that need not exist yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ServiceRequest {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The name of the application.
    pub application: ApplicationName,
    /// The name of the service in this application.
    pub service: ServiceName,
    /// The plugin, as in a manifest.
    pub plugin: PluginName,
    /// The major version of PostgreSQL for a new managed server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// Extensions of PostgreSQL. If the service has been added before, it gets them, and stays as it is otherwise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extensions: Vec<String>,
}

/// The result of adding a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceAdded {
    /// The job of the release that adds it; none if the application has not been deployed yet.
    pub job: Option<JobStarted>,
}

/// A request to add a service to an application.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachRequest {
    /// The plugin, as in a manifest; omitted for a service of another application.
    pub plugin: Option<PluginName>,
    /// The service of another application to share.
    #[serde(rename = "of")]
    pub belongs_to: Option<Origin>,
    /// `true`: use the read-only account of that service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
}

/// A service of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Origin {
    /// The application's ID.
    pub application: ApplicationId,
    /// The name of the service.
    pub service: ServiceName,
}

/// A request to restore a backup, or to start without data.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// The number of the backup. If omitted, the last one; or for data that is `missing`, the best of its `copies`.
    pub backup: Option<u64>,
    /// The service that the backup belongs to; omitted if it is the one to restore.
    #[serde(rename = "of")]
    pub belongs_to: Option<Origin>,
    /// Restore it as a copy with this name next to the live data, which stays as it is.
    pub copy: Option<ServiceName>,
    /// Instead of a backup, restore the data of this time from the archive. The response then has only `job`.
    pub to: Option<Timestamp>,
    /// `true`: instead of a backup, restore the present data of `of`. The response then has only `job`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clone: bool,
    /// `true`: start without data instead. Allowed only if the data is `missing`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
}
