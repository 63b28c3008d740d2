//! The keys with which users run `pm` over SSH.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Access, Endpoint, Json, NoQuery};
use crate::id::TokenId;
use crate::time::Timestamp;
use crate::user::UserName;

/// List your keys; administrators see all.
pub const LIST: Endpoint<(), NoQuery, (), Json<Vec<SshKeyView>>> =
    Endpoint::get("/v1/ssh-keys", "list the SSH keys", "List your SSH keys; administrators see those of all users")
        .access(Access::Authenticated)
        .linearizable();

/// Add a key.
pub const ADD: Endpoint<(), NoQuery, Json<NewSshKey>, Json<SshKeyView>> = Endpoint::post(
    "/v1/ssh-keys",
    "add the SSH key",
    "Add an SSH key to your account; administrators can add one to any user",
)
.access(Access::Authenticated)
.success_status(201);

/// Remove a key.
pub const REMOVE: Endpoint<TokenId, NoQuery, (), ()> =
    Endpoint::delete("/v1/ssh-keys/{key}", "remove the SSH key", "Remove an SSH key, and end its connections")
        .access(Access::Authenticated);

/// The verb of `pm` that runs the command of an SSH session.
pub const SESSION_VERB: &str = "ssh-session";
/// The variable that holds the command of an SSH session. The command is not passed as an argument, because every user
/// of a machine can read arguments.
pub const SESSION_COMMAND: &str = "PM_SSH_COMMAND";

/// A key to add.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSshKey {
    /// The public key, as in `id_ed25519.pub`, or in the format of RFC 4716 that PuTTY saves.
    pub public_key: String,
    /// The user that it belongs to; the caller if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<UserName>,
}

/// A user's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SshKeyView {
    /// The ID.
    pub id: TokenId,
    /// The user that it belongs to.
    pub user: UserName,
    /// The key's comment, or its type if it has none.
    pub name: String,
    /// The fingerprint, as `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// When it was added.
    pub created: Timestamp,
    /// The last use, which is recorded once an hour.
    pub last_used: Option<Timestamp>,
}
