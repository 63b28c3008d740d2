//! Operations on the definition of an application: all that users have specified for it.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::settings::SettingChange;
use super::{Endpoint, JobStarted, Json, NoQuery};
use crate::id::{ApplicationId, ApplicationName, InstanceTypeName, VersionNumber, WorkspaceStub};
use crate::manifest::overrides::Overrides;
use crate::rights::UserRole;
use crate::settings::VariableName;
use crate::time::{Span, Timestamp};

/// Override keys of the manifest, or change the image.
pub const SET: Endpoint<ApplicationId, NoQuery, Json<SetRequest>, Json<Defined>> = Endpoint::post(
    "/v1/applications/{application}/overrides",
    "change the application",
    "Override keys of the manifest, or change the image",
)
.role(UserRole::Developer)
.with_dry_run();

/// The values of the keys that can be overridden, by instance type.
pub const VALUES: Endpoint<ApplicationId, NoQuery, (), Json<Overrides>> = Endpoint::get(
    "/v1/applications/{application}/configuration",
    "read the configuration",
    "Show the command, port, health path, limits and scaling that the current release has, by instance type",
)
.role(UserRole::Developer);

/// Run the code of an earlier release with the current settings.
pub const ROLL_BACK_CODE: Endpoint<ApplicationId, NoQuery, Json<CodeRollback>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/code-rollback",
    "roll the code back",
    "Run the code of an earlier release with the current settings",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Stop the instances and crons of an application, and keep its files and quantities.
pub const STOP: Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/stop",
    "stop the application",
    "Stop the instances and crons of an application, and keep its files and quantities",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// Start a stopped application.
pub const START: Endpoint<ApplicationId, NoQuery, (), Json<JobStarted>> =
    Endpoint::post("/v1/applications/{application}/start", "start the application", "Start a stopped application")
        .success_status(202)
        .role(UserRole::Developer)
        .with_dry_run();

/// Take an application to another workspace, with its settings, data and domains.
pub const PUBLISH: Endpoint<ApplicationId, NoQuery, Json<PublishRequest>, Json<JobStarted>> = Endpoint::post(
    "/v1/applications/{application}/publications",
    "publish the application",
    "Take an application to another workspace, with its settings, data and domains",
)
.success_status(202)
.role(UserRole::Developer)
.with_dry_run();

/// List the applications that can be brought back, newest first.
pub const DELETED: Endpoint<WorkspaceStub, NoQuery, (), Json<Vec<DeletedView>>> = Endpoint::get(
    "/v1/workspaces/{workspace}/deleted-applications",
    "list the deleted applications",
    "List the deleted applications of a workspace that can be brought back, newest first",
)
.linearizable();

/// Bring back an application that was deleted within the last week, with its data.
pub const UNDELETE: Endpoint<WorkspaceStub, NoQuery, Json<UndeleteRequest>, Json<JobStarted>> = Endpoint::post(
    "/v1/workspaces/{workspace}/undelete",
    "undo the deletion",
    "Bring back an application that was deleted within the last week, with its data",
)
.success_status(202)
.role(UserRole::Operator)
.with_dry_run();

/// Change the variables and the data that previews get.
pub const SET_PREVIEWS: Endpoint<ApplicationId, NoQuery, Json<PreviewsRequest>, Json<Defined>> = Endpoint::post(
    "/v1/applications/{application}/previews",
    "change the previews",
    "Change the variables and the data that previews get",
)
.role(UserRole::Developer)
.with_dry_run();

/// A request to override keys of the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetRequest {
    /// The instance type. By default, the one that runs `image`, the only one, or `web`.
    pub instance_type: Option<InstanceTypeName>,
    /// Values by key, such as `limits.memory`; null returns to the manifest's.
    pub values: BTreeMap<String, Option<String>>,
    /// A new image for the types that run the same repository, or else for the only type with an image.
    pub image: Option<String>,
    /// Directories of the image to keep from now on, with the files that they have.
    pub volumes: Vec<String>,
    /// True to start the release next to the current one.
    pub no_promote: bool,
    /// If true, the data is backed up first, and restored if the release fails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
}

/// A request to roll back only the code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct CodeRollback {
    /// The release. By default, the last one that ran other code.
    pub release: Option<VersionNumber>,
}

/// A request to publish an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublishRequest {
    /// The workspace to publish it in.
    pub workspace: WorkspaceStub,
    /// True to replace the data in that workspace. Without it, the request is refused with `with_data_required`:
    /// `POST /v1/applications/{application}/copies` publishes without data.
    #[serde(default)]
    pub with_data: bool,
}

/// A deleted application that can be brought back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedView {
    /// The name that it had.
    pub name: ApplicationName,
    /// The ID that it had; omitted if it was deleted before format 8.
    pub id: Option<ApplicationId>,
    /// The time from which it can no longer be brought back.
    pub expires: Timestamp,
}

/// A request to undo a deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UndeleteRequest {
    /// The deleted application.
    pub application: ApplicationName,
    /// The ID that it had, if several deleted applications had this name. The default is the last of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<ApplicationId>,
}

/// A request to change what previews get.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PreviewsRequest {
    /// Variables that replace the original's. They apply to all instance types.
    pub variables: Vec<SettingChange>,
    /// The shell command that scrubs a copy of the data; empty to copy none. Setting one needs the role `operator`.
    pub scrub: Option<String>,
    /// The shell command that fills an empty database; empty to run none. It replaces a scrubbing command.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<String>,
    /// Further variables that previews get with production's value, which needs the role `operator`. A change in
    /// `variables` takes one back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub share: Vec<VariableName>,
    /// All paths whose files previews get after the scrubbing. Adding one needs the role `operator`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<Vec<String>>,
    /// The most previews at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// The time without a push or a visit after which a preview is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiry: Option<Span>,
    /// The time without a request after which a preview sleeps.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sleep: Option<Span>,
}

/// The result of changing definitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Defined {
    /// The jobs of the new releases.
    pub jobs: Vec<JobStarted>,
}

/// The ways in which an application can be stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Stopped {
    /// Nothing runs.
    All,
    /// Workers and crons do not run.
    Background,
    /// Nothing runs while its data is copied, and routers hold its requests.
    Publishing,
    /// A preview runs nothing, and takes no other code, until its copy of the data is scrubbed.
    Unscrubbed,
}

impl Stopped {
    /// The state in words.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::All => "stopped",
            Self::Background => "workers and crons stopped",
            Self::Publishing => "stopped while it is published",
            Self::Unscrubbed => "stopped until its data is scrubbed",
        }
    }
}
