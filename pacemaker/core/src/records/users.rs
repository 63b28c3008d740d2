//! Users, tokens, roles, and the entries of the audit log.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use common::api::changes::JobResult;
use common::digest::Digest;
use common::id::{ApplicationId, Generation, TokenId, WorkspaceId, WorkspaceStub};
use common::rights::UserRole;
use common::secret::Secret;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::records::settings::Sealed;

/// The author of changes that the cluster makes by itself.
pub const PLATFORM: &str = "paasmaker";

/// A part of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// The whole cluster.
    Cluster,
    /// A workspace with its applications.
    Workspace(WorkspaceId),
    /// One application.
    Application(ApplicationId),
}

/// A role and its scope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The role.
    pub role: UserRole,
    /// The scope.
    pub scope: Scope,
}

impl Grant {
    /// Everything.
    pub const ALL: Self = Self { role: UserRole::Admin, scope: Scope::Cluster };
}

/// Everyone who can log in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Users {
    /// By name.
    pub persons: BTreeMap<UserName, User>,
    /// By the SHA-256 of the secret.
    pub sessions: BTreeMap<String, Session>,
    /// SHA-256 of used statements of the provider, and until when each would still be valid.
    #[serde(rename = "said")]
    pub used_claims: BTreeMap<Digest, Timestamp>,
    /// The roles of groups, by the provider's names for them.
    pub groups: BTreeMap<String, Vec<Grant>>,
    /// The provider for logins in the browser.
    pub provider: Option<Provider>,
    /// True if a login with a password has rights only once its user has a second factor.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_second_factor: bool,
    /// The SSH keys of users, by the SHA-256 of the token that their sessions get.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ssh_keys: BTreeMap<String, SshKey>,
    /// The number of times that a user or a role was removed. Each removal ends sessions at applications.
    #[serde(default, skip_serializing_if = "common::rules::is_default")]
    pub revocations: u64,
    /// The user behind each of the latest revocations, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked_users: Vec<String>,
}

impl Users {
    /// True if nobody has ever logged in. The record is then not serialized, so that older programs can read the rest
    /// of the state.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The user's own roles, without the roles of the user's groups.
    pub grants: Vec<Grant>,
    /// The groups from the provider at the last login.
    pub groups: BTreeSet<String>,
    /// An invitation to choose a password, once.
    pub invitation: Option<Invitation>,
    /// The argon2 hash of the password, as a PHC string.
    pub password: Option<Secret>,
    /// The second factor for logins with the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_factor: Option<SecondFactor>,
    /// The provider's identifier of the user: the issuer and its subject.
    pub subject: Option<String>,
    /// When the user was added.
    pub created: Timestamp,
    /// Who added the user.
    pub by: Option<String>,
    /// The last login.
    pub last_login: Option<Timestamp>,
}

impl User {
    /// True while an invitation is valid.
    pub(crate) fn is_invited(&self, now: Timestamp) -> bool {
        self.invitation.as_ref().is_some_and(|invitation| now < invitation.expires)
    }

    /// A user without any role yet.
    pub(crate) fn new(created: Timestamp, by: Option<String>) -> Self {
        Self { created, by, ..Self::default() }
    }
}

/// The key of a user's authenticator app, and its last code that was accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondFactor {
    /// The key, in Base32.
    pub key: Sealed,
    /// The time step of that code. Only codes of later steps are accepted, so each works once.
    pub step: u64,
    /// The digests of the unused recovery codes. In a login, the digest of the code that was used instead of the app.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovery: Vec<Secret>,
}

impl SecondFactor {}

/// An administrator's invitation to log in for the first time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// SHA-256 of its secret.
    pub hash: Digest,
    /// When it expires.
    pub expires: Timestamp,
}

/// An OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    /// The provider's URL.
    pub issuer: String,
    /// The client ID of the cluster there.
    pub client: String,
    /// The claim that contains the groups.
    pub groups_claim: String,
    /// True if only its administrators can change e-mail addresses there, so that they need not be verified.
    pub trusts_addresses: bool,
}

/// The session of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The log index at which it began.
    pub id: TokenId,
    /// The user.
    pub person: UserName,
    /// When it began.
    pub created: Timestamp,
    /// When it expires, by the wall clock.
    pub expires: Timestamp,
    /// The last recorded use.
    pub last_used: Option<Timestamp>,
    /// The address from which the user logged in.
    pub address: Option<IpAddr>,
    /// True if the user logged in at the provider. Sessions from before format 8 do not record this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_provider: bool,
}

/// A public key with which a user runs `pm` over SSH.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SshKey {
    /// The log index at which it was added.
    pub id: TokenId,
    /// The user.
    pub person: UserName,
    /// A name for people.
    pub name: String,
    /// The SHA-256 of the public key, as `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// When it was added, by the wall clock. The token depends on it, so a key that is added again gets another token.
    pub created: Timestamp,
    /// The last recorded use.
    pub last_used: Option<Timestamp>,
}

/// A token for the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// The log index at which it was created.
    pub id: TokenId,
    /// The token's unique name.
    pub name: String,
    /// The role.
    pub role: UserRole,
    /// The scope.
    pub scope: Scope,
    /// The workspaces in which it has the role too. A program that ignores this field sees a narrower token.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_workspaces: BTreeSet<WorkspaceId>,
    /// True if it can only manage the domains of the application in its scope.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub domains_only: bool,
    /// When it was created.
    pub created: Timestamp,
    /// Who created the token.
    pub by: Option<String>,
    /// The user who created the token. The token never allows more than that user may do, and is revoked when the user
    /// is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<UserName>,
    /// When it expires, by the wall clock.
    pub expires: Option<Timestamp>,
    /// The last recorded use.
    pub last_used: Option<Timestamp>,
}

impl AccessToken {
    /// The token's role in each of its scopes.
    pub fn grants(&self) -> Vec<Grant> {
        let other_scopes = self.other_workspaces.iter().copied().map(Scope::Workspace);
        std::iter::once(self.scope).chain(other_scopes).map(|scope| Grant { role: self.role, scope }).collect()
    }
}

/// The author of a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    /// The name of the user or the token.
    pub name: String,
    /// The address from which the request came.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
}

/// An entry in the audit log.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The log index of the change.
    pub index: Generation,
    /// When it was made.
    pub at: Timestamp,
    /// Who made the change.
    #[serde(rename = "by")]
    pub author: Author,
    /// The part of the cluster that it concerns.
    pub place: Scope,
    /// The workspace of that part.
    pub within: Option<WorkspaceId>,
    /// True if only administrators may see the change, because it is about access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_private: bool,
    /// The name of its workspace, which may have been deleted since.
    pub workspace: Option<WorkspaceStub>,
    /// The name of its application.
    pub application: Option<String>,
    /// The description of the change.
    pub text: String,
    /// True if it only read data or ran a command, and changed nothing that the cluster stores.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_access: bool,
    /// The one-off command with its arguments, in which secrets are masked.
    pub command_line: Option<String>,
    /// The jobs that it began. Their results outlive their records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobResult>,
}
