//! The registries from which the applications of a workspace pull images.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Endpoint, Json, NoQuery, Octets, Text};
use crate::id::WorkspaceStub;
use crate::rights::UserRole;
use crate::secret::Secret;

/// List the registries of a workspace.
pub const LIST: Endpoint<WorkspaceStub, NoQuery, (), Json<Vec<RegistryView>>> =
    Endpoint::get("/v1/workspaces/{workspace}/registries", "list the registries", "List the registries of a workspace")
        .role(UserRole::Developer)
        .linearizable();

/// Add a registry to a workspace, or replace its login.
pub const ADD: Endpoint<WorkspaceStub, NoQuery, Json<NewRegistry>, Json<RegistryView>> = Endpoint::post(
    "/v1/workspaces/{workspace}/registries",
    "add the registry",
    "Add a registry to a workspace, or replace its login",
)
.success_status(201)
.role(UserRole::Operator);

/// Remove a registry. Versions that were pulled from it keep working.
pub const REMOVE: Endpoint<(WorkspaceStub, String), NoQuery, (), ()> = Endpoint::delete(
    "/v1/workspaces/{workspace}/registries/{registry}",
    "remove the registry",
    "Remove a registry from a workspace",
)
.role(UserRole::Operator);

/// Receive the webhook of a registry. It only makes applications with `auto_update` look for a newer image.
pub const HOOK: Endpoint<(), NoQuery, Octets, Text> =
    Endpoint::post("/v1/registry-hook", "receive the webhook", "Receive the webhook of a registry")
        .access(Access::Public);

/// The request to add a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRegistry {
    /// The host in the names of images, such as `ghcr.io`.
    pub registry: String,
    /// The host to ask instead.
    #[serde(default)]
    pub mirror: Option<String>,
    /// The user name, if the registry needs a login.
    #[serde(default)]
    pub username: Option<String>,
    /// The password or token of that user, which is never shown again.
    #[serde(default)]
    pub password: Option<Secret>,
}

/// A registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryView {
    /// The host in the names of images.
    pub registry: String,
    /// The host that is asked instead.
    pub mirror: Option<String>,
    /// The user name.
    pub username: Option<String>,
}
