//! The account of the user who is logged in: sessions and the second factor.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Endpoint, Json, NoQuery};
use crate::id::TokenId;
use crate::secret::Secret;
use crate::time::Timestamp;

/// Show your account.
pub const VIEW: Endpoint<(), NoQuery, (), Json<AccountView>> =
    Endpoint::get("/v1/account", "read the account", "Show your sessions, and whether you have a second factor")
        .access(Access::Authenticated)
        .linearizable();

/// End one of your sessions.
pub const END_SESSION: Endpoint<TokenId, NoQuery, (), ()> =
    Endpoint::delete("/v1/account/sessions/{session}", "end the session", "End one of your sessions")
        .access(Access::Authenticated);

/// End all your sessions except that of the request.
pub const END_OTHER_SESSIONS: Endpoint<(), NoQuery, (), ()> = Endpoint::delete(
    "/v1/account/sessions",
    "end the other sessions",
    "End all your sessions except that of the request",
)
.access(Access::Authenticated);

/// Set up or remove your second factor.
pub const SET_SECOND_FACTOR: Endpoint<(), NoQuery, Json<SecondFactorRequest>, ()> = Endpoint::put(
    "/v1/account/second-factor",
    "change the second factor",
    "Set up a second factor, which ends your other sessions, or remove it",
)
.access(Access::Authenticated)
.with_idempotency_key();

/// The code of the problem for a right password that needs a code too.
pub const CODE_REQUIRED: &str = "code_required";
/// The code of the problem for a code that is wrong or was already used.
pub const CODE_REFUSED: &str = "code_refused";
/// The code of the problem for a session whose user first has to set up the second factor that the cluster requires.
pub const SECOND_FACTOR_REQUIRED: &str = "second_factor_required";
/// The code of the problem for a wrong password of a user who is logged in.
pub const PASSWORD_REFUSED: &str = "password_refused";

/// The account of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountView {
    /// False if the user logs in only with the provider.
    pub has_password: bool,
    /// True if logins with the password need a code too.
    pub has_second_factor: bool,
    /// True if the cluster requires a second factor, and this session can do nothing else until it is set up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_second_factor: bool,
    /// The number of recovery codes that have not been used.
    #[serde(default)]
    pub recovery_codes: usize,
    /// The sessions that have not expired, newest first.
    pub sessions: Vec<AccountSession>,
}

/// A login, in a browser or with `pm`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AccountSession {
    /// The ID.
    pub id: TokenId,
    /// True for the session of the request.
    pub is_current: bool,
    /// The address from which the user logged in.
    pub address: Option<IpAddr>,
    /// When the user logged in.
    pub created: Timestamp,
    /// The last use, which is recorded once an hour.
    pub last_used: Option<Timestamp>,
    /// When it expires.
    pub expires: Timestamp,
}

/// A request to set up or remove the second factor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SecondFactorRequest {
    /// The user's password.
    pub password: Secret,
    /// The new second factor; omit it to remove the present one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authenticator: Option<Authenticator>,
}

/// An authenticator app that creates time-based codes (RFC 6238: HMAC-SHA-1, six digits, every 30 seconds).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Authenticator {
    /// The key, which the client generates: 16 to 64 random bytes, in upper-case Base32 without padding.
    pub key: Secret,
    /// The current code, which proves that the app has the key.
    pub code: Secret,
    /// Up to 20 random codes with at least 20 digits, each of which replaces the app once. They need protocol
    /// version 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery_codes: Vec<Secret>,
}
