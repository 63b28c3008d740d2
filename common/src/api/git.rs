//! Repositories that deploy what is pushed to them, over git's HTTP protocol.
//!
//! Git sends a user name and a password. The name is ignored, and the password is a token.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, NoQuery, Octets};
use crate::id::WorkspaceStub;
use crate::rights::UserRole;

/// The path below which all repositories are.
pub const PREFIX: &str = "/git/";
/// The only service that is supported. Users fetch from where the source is hosted.
pub const RECEIVE_PACK: &str = "git-receive-pack";

/// Report the current commit.
pub const REFERENCES: Endpoint<(WorkspaceStub, String), ServiceQuery, (), Octets> = Endpoint::get(
    "/git/{workspace}/{repository}/info/refs",
    "compare the commits",
    "Report the current commit; git asks for it before it pushes to the URL without `/info/refs`",
)
.role(UserRole::Developer)
.in_any_scope()
.long_running();

/// Deploy the commit that git pushes.
pub const RECEIVE: Endpoint<(WorkspaceStub, String), NoQuery, Octets, Octets> = Endpoint::post(
    "/git/{workspace}/{repository}/git-receive-pack",
    "take the push",
    "Deploy the commit that git pushes, and reject the push if that fails",
)
.role(UserRole::Developer)
.in_any_scope()
.long_running()
.without_idempotency_key();

/// The query of git's first request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ServiceQuery {
    /// `git-receive-pack`.
    pub service: Option<String>,
}
