//! Workspaces.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::comparison::CONFIRMS_HEADER;
use super::{Endpoint, Json, NoQuery, RequestHeader};
use crate::id::WorkspaceStub;
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::settings::VariableName;
use crate::workspace::{Workspace, WorkspaceLimits, WorkspacePolicy};

/// List the workspaces.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<Workspace>>> =
    Endpoint::get("/v1/workspaces", "list the workspaces", "List the workspaces").linearizable().in_any_scope();

/// Create a workspace.
pub const CREATE: Endpoint<(), NoQuery, Json<CreateWorkspace>, Json<Workspace>> =
    Endpoint::post("/v1/workspaces", "create the workspace", "Create a workspace")
        .success_status(201)
        .role(UserRole::Operator);

/// Delete a workspace that has no applications.
pub const DELETE: Endpoint<WorkspaceStub, NoQuery, (), ()> = Endpoint::delete(
    "/v1/workspaces/{workspace}",
    "delete the workspace",
    "Delete a workspace that has no applications",
)
.headers(&[RequestHeader { name: CONFIRMS_HEADER, is_required: false }])
.role(UserRole::Operator);

/// Show the limits of a workspace, and what its applications use.
pub const QUOTA: Endpoint<WorkspaceStub, NoQuery, (), Json<QuotaView>> = Endpoint::get(
    "/v1/workspaces/{workspace}/limits",
    "show the limits of the workspace",
    "Show the limits of a workspace, and what its applications use",
)
.linearizable();

/// Limit what the applications of a workspace may use together. Needs a role for the whole cluster.
pub const LIMIT: Endpoint<WorkspaceStub, NoQuery, Json<WorkspaceLimits>, ()> = Endpoint::put(
    "/v1/workspaces/{workspace}/limits",
    "limit the workspace",
    "Limit what the applications of a workspace may use together",
);

/// Change the tags, variables or policy of a workspace.
pub const CHANGE: Endpoint<WorkspaceStub, NoQuery, Json<WorkspaceChange>, ()> = Endpoint::put(
    "/v1/workspaces/{workspace}/settings",
    "change the workspace",
    "Change the tags, variables or policy of a workspace",
)
.role(UserRole::Operator);

/// A change of a workspace; what is omitted stays. It applies to each application from its next release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WorkspaceChange {
    /// Tags to set; null removes one.
    pub tags: BTreeMap<String, Option<Value>>,
    /// Variables to set; null removes one.
    pub variables: BTreeMap<VariableName, Option<String>>,
    /// The whole new policy. This needs the role `admin` for the cluster.
    pub policy: Option<WorkspacePolicy>,
    /// Secrets to set; null removes one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<VariableName, Option<Secret>>,
}

/// The limits of a workspace, and what its applications use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuotaView {
    /// The limits; what is omitted is not limited.
    pub limits: WorkspaceLimits,
    /// What the applications use together.
    pub used: WorkspaceLimits,
}

/// A request to create a workspace.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateWorkspace {
    /// The display name, at most 128 characters.
    pub name: String,
    /// The name in hostnames.
    pub stub: WorkspaceStub,
    /// Free-form tags, which applications receive in `PM_METADATA`.
    #[serde(default)]
    pub tags: BTreeMap<String, Value>,
}
