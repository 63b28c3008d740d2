//! Tokens of people and programs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Endpoint, Json, NoQuery};
use crate::digest::Digest;
use crate::id::{ApplicationId, TokenId, WorkspaceStub};
use crate::rights::UserRole;
use crate::time::{Span, Timestamp};
use crate::user::UserName;

/// List the tokens that the caller may revoke: all for an administrator, their own for others.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<TokenView>>> =
    Endpoint::get("/v1/tokens", "list the tokens", "List the tokens that you may revoke").in_any_scope().linearizable();

/// Create a token. Administrators can create any; others only those that allow no more than they may do themselves. On
/// a pacemaker's machine, its certificate is sufficient, so that a lost token can be replaced.
pub const CREATE: Endpoint<(), NoQuery, Json<CreateToken>, Json<TokenView>> =
    Endpoint::post("/v1/tokens", "create the token", "Create a token")
        .access(Access::UserOrPacemaker(UserRole::Viewer))
        .with_idempotency_key()
        .success_status(201);

/// Revoke a token.
pub const REVOKE: Endpoint<TokenId, NoQuery, (), ()> =
    Endpoint::delete("/v1/tokens/{token}", "revoke the token", "Revoke a token").role(UserRole::Viewer).in_any_scope();

/// The prefix of the name of the temporary token with which root restores a cluster.
pub const RESTORE_PREFIX: &str = "pm-restore-";

/// A request to create a token.
///
/// The client generates and keeps the secret, so the cluster never sees it. Requests send it as `Authorization: Bearer
/// SECRET`.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// The token's unique name, with at most 128 characters.
    pub name: String,
    /// SHA-256 of the secret, in hexadecimal. The secret must have at least 32 random characters.
    pub hash: Digest,
    /// The role.
    pub role: UserRole,
    /// The workspace that it is limited to.
    pub workspace: Option<WorkspaceStub>,
    /// The workspaces in which it has the same role as in `workspace`, which is then required.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_workspaces: Vec<WorkspaceStub>,
    /// The application that it is limited to.
    pub application: Option<ApplicationId>,
    /// True for a token that covers the whole cluster. A request needs this, `workspace` or `application`, unless it
    /// comes with the certificate of a pacemaker.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole_cluster: bool,
    /// True for a token that can only list, add, check and remove the domains of `application`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub domains_only: bool,
    /// How long the token is valid, in milliseconds; until it is revoked if omitted.
    pub ttl: Option<Span>,
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenView {
    /// The token's ID; 0 is the administrator's token, which was created with the cluster.
    pub id: TokenId,
    /// The token's name.
    pub name: String,
    /// The role.
    pub role: UserRole,
    /// The workspace that it is limited to, if any.
    pub workspace: Option<WorkspaceStub>,
    /// The workspaces in which it has the same role as in `workspace`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_workspaces: Vec<WorkspaceStub>,
    /// The application that it is limited to, if any.
    pub application: Option<String>,
    /// True if it is limited to the domains of that application.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub domains_only: bool,
    /// When it was created.
    pub created: Option<Timestamp>,
    /// The user or token that created it.
    pub created_by: Option<String>,
    /// The user who created the token. It allows no more than that user may do, and is deleted with that user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<UserName>,
    /// When it expires.
    pub expires: Option<Timestamp>,
    /// When it was last used, to the hour.
    pub last_used: Option<Timestamp>,
}

impl TokenView {
    /// The names of all the workspaces that it is limited to.
    pub fn workspace_names(&self) -> Vec<&str> {
        self.workspace.iter().chain(&self.other_workspaces).map(WorkspaceStub::as_str).collect()
    }
}
