//! Logging in and out.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::users::RoleView;
use super::{Access, Endpoint, Json, NoQuery, Reply};
use crate::api::Content;
use crate::digest::Digest;
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::time::Timestamp;
use crate::user::UserName;

/// Log in.
pub const LOG_IN: Endpoint<(), NoQuery, Json<LogInRequest>, Json<SessionView>> =
    Endpoint::post("/v1/sessions", "log in", "Log in as a user").access(Access::Public).success_status(201).or(&[
        Reply {
            status: 401,
            meaning: "The name, password, code, invitation or ID token is not valid, or a code is missing.",
            headers: &[],
            content: Content::Problem,
        },
        Reply {
            status: 429,
            meaning: "There were too many failed attempts. `Retry-After` says how many seconds to wait.",
            headers: &["retry-after"],
            content: Content::Problem,
        },
    ]);

/// Show whom an invitation is for.
pub const INVITED_USER: Endpoint<(), NoQuery, Json<InvitationQuestion>, Json<UserName>> = Endpoint::post(
    "/v1/invitations/user",
    "read the invitation",
    "Show the name of the user whom an invitation is for",
)
.access(Access::Public);

/// Log out: end the session of the token in the request.
pub const LOG_OUT: Endpoint<(), NoQuery, (), ()> =
    Endpoint::delete("/v1/sessions/current", "log out", "Log out: end the session of the token in the request")
        .access(Access::Authenticated);

/// Open the console, logged in, in a browser on the same machine.
pub const OPEN_CONSOLE: Endpoint<(), NoQuery, (), Json<ConsoleOpened>> = Endpoint::post(
    "/v1/sessions/tickets",
    "open the console",
    "Create a URL that logs a browser on the same machine in to the console, once and within a minute",
)
.role(UserRole::Viewer)
.in_any_scope()
.without_idempotency_key()
.success_status(201);

/// Show who is logged in.
pub const WHOAMI: Endpoint<(), NoQuery, (), Json<WhoamiView>> = Endpoint::get(
    "/v1/sessions/current",
    "ask who is logged in",
    "Show who the token in the request belongs to, and what it allows",
)
.access(Access::Authenticated);

/// A question about an invitation. It is a body, because addresses are logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InvitationQuestion {
    /// The secret in the invitation's link.
    pub invitation: Secret,
}

/// A request to log in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogInRequest {
    /// SHA-256 of the session's secret, in hexadecimal. The client generates the secret, with at least 32 random
    /// characters, and then sends it as `Authorization: Bearer SECRET`.
    pub hash: Digest,
    /// The credentials.
    pub proof: LogInProof,
}

/// The credentials for a login.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum LogInProof {
    /// A name and password.
    Password {
        /// The login name.
        name: UserName,
        /// The password.
        password: Secret,
        /// The code from the authenticator app. If the user has a second factor and this is missing, the problem has
        /// the code `code_required`.
        code: Option<Secret>,
        /// The new password, if it is to be changed. This ends all other sessions.
        new_password: Option<Secret>,
    },
    /// An invitation, which works once. It removes the second factor.
    Invitation {
        /// The secret of the invitation.
        invitation: Secret,
        /// The password that the user chooses.
        new_password: Secret,
    },
    /// The tokens from the OpenID Connect provider.
    Provider {
        /// The ID token. Its `nonce`, if it has one, must be `hash`.
        id_token: Secret,
        /// The access token, for claims that the ID token lacks.
        access_token: Option<Secret>,
    },
}

/// The length of the shortest password.
pub const PASSWORD_MIN_CHARACTERS: usize = 12;
/// The length of the longest password.
pub const PASSWORD_MAX_CHARACTERS: usize = 256;

/// The response to a login.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SessionView {
    /// The login name.
    pub person: UserName,
    /// When the session expires.
    pub expires: Timestamp,
}

/// The URL that opens the console.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConsoleOpened {
    /// The path on this pacemaker that logs the browser in.
    pub path: Secret,
}

/// The owner of the token in the request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "WhoView")]
pub struct WhoamiView {
    /// The name of the user or of the token.
    pub name: String,
    /// True for the session of a user, false for a program's token.
    pub is_person: bool,
    /// The caller's roles.
    pub roles: Vec<RoleView>,
    /// When it expires.
    pub expires: Option<Timestamp>,
}
