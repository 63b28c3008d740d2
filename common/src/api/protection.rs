//! Protected applications: their points to return to, and the requests that wait for an approver.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::comparison::Difference;
use super::sessions::LogInRequest;
use super::{Access, Endpoint, JobStarted, Json, NoQuery};
use crate::id::{ApplicationId, ServiceName, VersionNumber};
use crate::launch;
use crate::node::Role;
use crate::rights::UserRole;
use crate::time::Timestamp;
use crate::user::UserName;

/// Response header: the point to return to that was made for the request, or what it is waiting for, in words.
pub const RETURN_POINT: &str = "pm-return-point";

/// Show the protection of an application.
pub const VIEW: Endpoint<ApplicationId, NoQuery, (), Json<ProtectionView>> = Endpoint::get(
    "/v1/applications/{application}/protection",
    "show the protection",
    "Show whether an application is protected, and its points to return to",
)
.linearizable();

/// Protect an application.
pub const BEGIN: Endpoint<ApplicationId, NoQuery, Json<Approvers>, ()> = Endpoint::put(
    "/v1/applications/{application}/protection",
    "protect the application",
    "Protect an application, so that whatever a token does to it can be undone for a week",
)
.role(UserRole::Operator);

/// End the protection of an application.
pub const END: Endpoint<ApplicationId, NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/protection",
    "end the protection",
    "End the protection of an application",
)
.role(UserRole::Operator);

/// Return to a point.
pub const RETURN: Endpoint<ApplicationId, NoQuery, Json<ReturnRequest>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/protection/return",
    "return to a point",
    "Give a protected application the definition and the data of a point",
)
.role(UserRole::Developer)
.success_status(202)
.with_dry_run();

/// List the approvers.
pub const APPROVERS: Endpoint<(), NoQuery, (), Json<Approvers>> =
    Endpoint::get("/v1/approvers", "list the approvers", "List the users who may approve the waiting requests")
        .access(Access::Authenticated)
        .linearizable();

/// Replace the approvers.
pub const SET_APPROVERS: Endpoint<(), NoQuery, Json<Approvers>, ()> =
    Endpoint::put("/v1/approvers", "change the approvers", "Replace the approvers of all protected applications")
        .access(Access::Roles(&[Role::Pacemaker]));

/// List the requests that wait.
pub const REQUESTS: Endpoint<(), NoQuery, (), Json<Vec<ApprovalView>>> = Endpoint::get(
    "/v1/approvals",
    "list the requests that wait for an approver",
    "List the requests that wait for an approver, or have been approved and not repeated yet",
)
.access(Access::Authenticated)
.linearizable();

/// Approve a request. It takes the credentials of a login, because no token is enough.
pub const APPROVE: Endpoint<u64, NoQuery, Json<LogInRequest>, ()> =
    Endpoint::post("/v1/approvals/{approval}", "approve the request", "Approve a request by logging in as an approver")
        .access(Access::Public);

/// Reject or withdraw a request.
pub const REJECT: Endpoint<u64, NoQuery, (), ()> = Endpoint::delete(
    "/v1/approvals/{approval}",
    "reject the request",
    "Reject or withdraw a request that waits for an approver",
)
.access(Access::Authenticated);

/// The users who may approve requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Approvers {
    /// Their names. They may be omitted if another application is already protected.
    #[serde(default)]
    pub approvers: BTreeSet<UserName>,
}

/// A request to return to a point.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReturnRequest {
    /// The number of the point.
    pub point: u64,
    /// `true`: bring back only the definition, and leave the data as it is.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_data: bool,
}

/// The protection of an application.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProtectionView {
    /// When it began; omitted if the application is not protected.
    pub since: Option<Timestamp>,
    /// The users who may approve requests.
    pub approvers: BTreeSet<UserName>,
    /// The points of the last week, oldest first.
    pub points: Vec<ReturnPoint>,
    /// The requests about the application that wait.
    pub requests: Vec<ApprovalView>,
    /// The services that no point has, because they have no backups.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub uncovered: BTreeSet<ServiceName>,
    /// The paths with databases, keys, settings or uploads that no point has, because they are not kept yet.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unkept: BTreeSet<String>,
}

/// Says that a point lacks the files at these paths, and how to keep them. `application` is the name as users type it.
pub fn describe_unkept(paths: &BTreeSet<String>, application: &str) -> String {
    let names: Vec<String> = paths.iter().map(|path| format!("`{path}`")).collect();
    let words: Vec<String> = paths.iter().map(|path| launch::quoted(path)).collect();
    format!(
        "the files in {}, which are not kept yet (`pm keep {application} {}` keeps them)",
        names.join(", "),
        words.join(" ")
    )
}

/// A state of an application that can be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReturnPoint {
    /// The number that users see.
    pub number: u64,
    /// When it was made.
    pub at: Timestamp,
    /// The release that was current.
    pub release: Option<VersionNumber>,
    /// The backup of each service, or `null` if its archive has the time `at`.
    pub services: BTreeMap<ServiceName, Option<u64>>,
    /// The services that it no longer has, because they or their backups were deleted.
    #[serde(default)]
    pub deleted: BTreeSet<ServiceName>,
    /// The first operations that came after the return point, each with its author.
    pub before: Vec<String>,
    /// True if it has the whole definition. Points from before protocol version 6 have only their release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_definition: bool,
    /// True if a change of settings came after it, which is undone without the data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_setting: bool,
    /// The time of the data in its oldest backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_at: Option<Timestamp>,
    /// The services that it never had, because they have no backups, or because of a failure or a limit.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub lacks: BTreeSet<ServiceName>,
}

impl ReturnPoint {
    /// The smallest command that undoes the changes since this point. `application` is the name as users type it.
    pub fn undo_command(&self, application: &str) -> String {
        let flag = if self.is_setting { " --no-data" } else { "" };
        format!("pm protect {application} --restore {}{flag}", self.number)
    }

    /// The effects of restoring its data, as sentences.
    pub fn describe_rewind(&self) -> Vec<String> {
        let rewound = (!self.services.is_empty()).then(|| {
            let names = quoted(self.services.keys());
            let time = self.data_at.unwrap_or(self.at);
            format!("the data of {names} goes back to {time}, and what was written since is set aside for a week")
        });
        let deleted = self.deleted.iter().map(|service| {
            format!(
                "this point's data of `{service}` was deleted, so it is not restored. If the service itself was \
                 deleted, it comes back empty, and `pm service show` lists its remaining backups"
            )
        });
        let lacking = (!self.lacks.is_empty())
            .then(|| format!("the data of {} stays as it is, because the point lacks it", quoted(&self.lacks)));

        rewound.into_iter().chain(deleted).chain(lacking).collect()
    }
}

/// The names of services, for a sentence.
pub fn quoted<'a>(names: impl IntoIterator<Item = &'a ServiceName>) -> String {
    let names: Vec<String> = names.into_iter().map(|name| format!("`{name}`")).collect();
    names.join(", ")
}

impl fmt::Display for ReturnPoint {
    /// Lists what the point consists of.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let release = match self.release {
            Some(number) if self.has_definition => Some(format!("release {number} with all settings")),
            Some(number) => Some(format!("release {number}")),
            None => self.has_definition.then(|| "all settings".to_owned()),
        };
        let services = self.services.iter().map(|(name, backup)| match backup {
            Some(number) => format!("backup {number} of `{name}`"),
            None => format!("the archive of `{name}`"),
        });
        let parts: Vec<String> = release.into_iter().chain(services).collect();

        if parts.is_empty() {
            return f.write_str("no release and no data");
        }

        f.write_str(&parts.join(", "))?;
        if !self.lacks.is_empty() {
            write!(f, "; not {}", quoted(&self.lacks))?;
        }
        Ok(())
    }
}

/// A request that needs an approver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApprovalView {
    /// The approval's number.
    pub number: u64,
    /// The page on which it is approved.
    pub url: String,
    /// The name of the token or user that sent it.
    pub by: String,
    /// What the request would do, phrased to follow "to".
    pub action: String,
    /// Why it waits.
    pub reason: String,
    /// The values of the request that are not secret, each as `NAME: VALUE`.
    pub details: Vec<String>,
    /// The request's effects, if it has a comparison.
    pub comparison: Vec<Difference>,
    /// When it was first sent.
    pub created: Timestamp,
    /// When the request or its approval expires.
    pub expires: Timestamp,
    /// The user who approved it.
    pub approved_by: Option<UserName>,
}
