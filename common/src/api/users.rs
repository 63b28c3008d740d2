//! Users, groups and their roles, and the login provider.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::digest::Digest;
use crate::id::{ApplicationId, WorkspaceStub};
use crate::rights::UserRole;
use crate::time::{Span, Timestamp};
use crate::user::UserName;

/// List the users.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<UserView>>> =
    Endpoint::get("/v1/people", "list the people", "List the users").role(UserRole::Admin).linearizable();

/// Invite a user, or let one who lost the password choose a new one.
pub const INVITE: Endpoint<(), NoQuery, Json<InviteUser>, Json<UserView>> =
    Endpoint::post("/v1/people", "invite the user", "Invite a user, or let one choose a new password")
        .success_status(201);

/// Remove a user, and end the user's sessions and running commands.
pub const REMOVE: Endpoint<UserName, RemovalQuery, (), ()> =
    Endpoint::delete("/v1/people/{person}", "remove the user", "Remove a user and end all sessions");

/// Assign a role to a user or a group, or remove one.
pub const SET_ROLE: Endpoint<(), NoQuery, Json<SetRole>, ()> =
    Endpoint::put("/v1/roles", "change the role", "Assign a role to a user or a group, or remove one");

/// List the groups that have roles.
pub const GROUPS: Endpoint<(), NoQuery, (), Json<Vec<GroupView>>> =
    Endpoint::get("/v1/groups", "list the groups", "List the provider's groups that have roles")
        .role(UserRole::Admin)
        .linearizable();

/// Choose the OpenID Connect provider for logins.
pub const SET_PROVIDER: Endpoint<(), NoQuery, Json<ProviderView>, ()> =
    Endpoint::put("/v1/provider", "change the provider", "Choose the OpenID Connect provider for logins");

/// Show the provider to anyone who wants to log in.
pub const PROVIDER: Endpoint<(), NoQuery, (), Json<ProviderView>> =
    Endpoint::get("/v1/provider", "look up the login provider", "Show the OpenID Connect provider for logins")
        .access(super::Access::Public);

/// Show whether logins with a password need a second factor.
pub const LOGIN_POLICY: Endpoint<(), NoQuery, (), Json<LoginPolicy>> = Endpoint::get(
    "/v1/login-policy",
    "read the login policy",
    "Show whether logins with a password need a second factor",
)
.role(UserRole::Admin)
.linearizable();

/// Choose whether logins with a password need a second factor.
pub const SET_LOGIN_POLICY: Endpoint<(), NoQuery, Json<LoginPolicy>, ()> = Endpoint::put(
    "/v1/login-policy",
    "change the login policy",
    "Choose whether logins with a password need a second factor",
);

/// The cluster's requirements for logging in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoginPolicy {
    /// True if a user who logs in with a password, and has no second factor, can do nothing but set one up. Other
    /// requests are refused with the code `second_factor_required`.
    pub requires_second_factor: bool,
}

/// A request to invite a user.
///
/// The client generates the invitation's secret, so the cluster never sees it. Whoever presents it may choose the
/// password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "InvitePerson")]
pub struct InviteUser {
    /// The login name.
    pub name: UserName,
    /// SHA-256 of the invitation's secret, in hexadecimal. The secret must have at least 32 random characters.
    pub hash: Digest,
    /// How long the invitation is valid, in milliseconds; at most [`INVITATION_TTL_MAX`].
    pub ttl: Span,
    /// The first role. A user without any role sees nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<GrantedRole>,
}

/// The longest validity of an invitation: 30 days.
pub const INVITATION_TTL_MAX: Span = Span::seconds(30 * 24 * 3600);

/// A role, and what it applies to. The scope can be omitted as in a request to assign a role.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "RoleGiven")]
pub struct GrantedRole {
    /// The role.
    pub role: UserRole,
    /// The workspace that it is limited to.
    pub workspace: Option<WorkspaceStub>,
    /// The application that it is limited to.
    pub application: Option<ApplicationId>,
    /// True for a role that covers the whole cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole_cluster: bool,
}

/// A request to assign or remove a role.
///
/// Without a scope, it changes the only role of the user or group, which keeps its scope. A first role needs a scope,
/// except for `admin`, which then covers the whole cluster.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetRole {
    /// The user; give either this or `group`.
    pub person: Option<UserName>,
    /// The provider's group whose members get the role.
    pub group: Option<String>,
    /// The role; omit it to remove the present one in this scope.
    pub role: Option<UserRole>,
    /// The workspace that it is limited to.
    pub workspace: Option<WorkspaceStub>,
    /// The application that it is limited to.
    pub application: Option<ApplicationId>,
    /// True for a role that covers the whole cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole_cluster: bool,
}

/// How to treat the tokens of the user to remove.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RemovalQuery {
    /// `true`: keep the tokens that the user created for programs. They then belong to the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_tokens: Option<bool>,
}

/// A role of a user or a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoleView {
    /// The role.
    pub role: UserRole,
    /// The workspace that it is limited to, if any.
    pub workspace: Option<WorkspaceStub>,
    /// The application that it is limited to, if any.
    pub application: Option<String>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PersonView")]
pub struct UserView {
    /// The login name.
    pub name: UserName,
    /// The user's roles, including those of the groups.
    pub roles: Vec<RoleView>,
    /// The groups that the provider reported at the last login.
    pub groups: Vec<String>,
    /// How the user logs in.
    pub logs_in: LoginKind,
    /// True if logins with the password need a code too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_second_factor: bool,
    /// When the invitation expires, if it has not been used.
    pub invited_until: Option<Timestamp>,
    /// When the user was invited or first logged in.
    pub created: Timestamp,
    /// The user or token that sent the invitation.
    pub created_by: Option<String>,
    /// The time of the last login.
    pub last_login: Option<Timestamp>,
    /// The number of open sessions.
    pub sessions: u64,
    /// The names of the tokens that the user created.
    pub tokens: Vec<String>,
}

/// How a user logs in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LogsIn")]
pub enum LoginKind {
    /// Not at all yet: the invitation has not been used.
    Invited,
    /// With a password.
    Password,
    /// In the browser, through the provider.
    Provider,
}

/// A group that has roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GroupView {
    /// The group's name at the provider.
    pub name: String,
    /// The roles of its members.
    pub roles: Vec<RoleView>,
}

/// An OpenID Connect provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProviderView {
    /// The URL of the provider, below which `.well-known/openid-configuration` is; omitted if users log in only with
    /// passwords.
    pub issuer: Option<String>,
    /// The client ID of the cluster at the provider: a public client, without a secret.
    #[serde(default)]
    pub client: String,
    /// The claim that lists the groups.
    #[serde(default = "default_claim")]
    pub groups_claim: String,
    /// True if only the provider's administrators can change addresses. Then unverified addresses are accepted too.
    #[serde(default)]
    pub trusts_addresses: bool,
}

/// The claim that lists the groups at most providers.
pub fn default_claim() -> String {
    "groups".to_owned()
}
