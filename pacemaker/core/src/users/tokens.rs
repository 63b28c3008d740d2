//! Tokens of users and programs. The state only has the hash of each secret.

use std::collections::BTreeSet;

use common::digest::Digest;
use common::id::{TokenId, WorkspaceId};
use common::protocol::Feature;
use common::rights::UserRole;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::limits::{TOKENS_MAX, TOKENS_PER_USER_MAX, WORKSPACES_PER_TOKEN_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes::describe_scope;
use crate::records::cluster::TokenRole;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::{AccessToken, Grant, Scope};
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;
use crate::users::administrators::{self, Administrator, check_administrators_without};
use crate::users::holder;
use crate::users::rights::{self, ADMINISTRATOR};

/// The ID that stands for the cluster's first tokens.
const FIRST_TOKEN_ID: TokenId = TokenId(0);

/// Creates a token. An administrator can create a token for anything, and a user can create one for a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateToken {
    /// The name of the token.
    pub name: String,
    /// SHA-256 of the secret.
    pub hash: Digest,
    /// The role.
    pub role: UserRole,
    /// The scope.
    pub scope: Scope,
    /// The workspaces in which it has the role too. With these, the scope must be a workspace.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub other_workspaces: BTreeSet<WorkspaceId>,
    /// True if it can only manage the domains of the application in its scope.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub domains_only: bool,
    /// When it expires, by the wall clock.
    pub expires: Option<Timestamp>,
    /// The user who creates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<UserName>,
}

impl CreateToken {
    fn check_scope(&self) -> Result<(), Rejection> {
        let is_for_application = matches!(self.scope, Scope::Application(_));
        if self.domains_only && (!is_for_application || self.role != UserRole::Developer) {
            return Err(
                RejectionCode::Invalid.with("a token for domains needs an application, and the role `developer`")
            );
        }
        if !self.other_workspaces.is_empty() && !matches!(self.scope, Scope::Workspace(_)) {
            return Err(RejectionCode::Invalid.with(
                "a token for an application or for the whole cluster cannot have other workspaces: \
                 choose a workspace as its scope",
            ));
        }
        if self.other_workspaces.len() >= WORKSPACES_PER_TOKEN_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("a token can name at most {WORKSPACES_PER_TOKEN_MAX} workspaces")));
        }
        Ok(())
    }
}

impl LogCommand for CreateToken {
    fn needs(&self) -> Option<Feature> {
        self.domains_only.then_some(Feature::DomainTokens)
    }

    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let mut scopes = vec![describe_scope(state, self.scope)];
        scopes.extend(self.other_workspaces.iter().map(|id| describe_scope(state, Scope::Workspace(*id))));

        let limit = if self.domains_only { ", only for its domains" } else { "" };
        let text =
            format!("created the token `{}` with the role `{}`{}{limit}", self.name, self.role, scopes.join(" and"));
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_text("a token's name", &self.name)?;
        if self.name == ADMINISTRATOR || self.name.starts_with("node ") {
            return Err(
                RejectionCode::Invalid.with(format!("the name `{}` is reserved: choose another one", self.name))
            );
        }

        let hash = self.hash.as_str();
        if holder::holder(change.state, hash).is_some() || change.state.token_role(hash).is_some() {
            return Err(RejectionCode::Invalid.with("a token already has this secret: use another secret"));
        }

        if change.state.tokens.values().any(|token| token.name == self.name) {
            return Err(RejectionCode::Invalid
                .with(format!("a token is already called `{}`: revoke it first, or choose another name", self.name)));
        }
        let parsed: Result<UserName, _> = self.name.parse();
        if parsed.is_ok_and(|name| change.state.people.persons.contains_key(&name)) {
            return Err(RejectionCode::Invalid.with(format!(
                "a user is already called `{}`, so the audit log would be ambiguous: choose another name",
                self.name
            )));
        }

        self.check_scope()?;
        if let Some(owner) = &self.owner {
            check_user_token(change.state, owner, &self.name)?;
        }
        if change.state.tokens.len() >= TOKENS_MAX {
            return Err(RejectionCode::LimitExceeded
                .with(format!("the cluster has {TOKENS_MAX} tokens, which is the limit: revoke some")));
        }

        let token = AccessToken {
            id: TokenId(change.index().0),
            name: self.name.clone(),
            role: self.role,
            scope: self.scope,
            other_workspaces: self.other_workspaces.clone(),
            domains_only: self.domains_only,
            created: change.now(),
            by: change.author.clone(),
            owner: self.owner.clone(),
            expires: self.expires,
            last_used: None,
        };
        change.state.tokens.insert(hash.to_owned(), token);
        Ok(Outcome::Done)
    }
}

/// Checks the name and number of a user's own tokens.
fn check_user_token(state: &State, owner: &UserName, name: &str) -> Result<(), Rejection> {
    if !state.people.persons.contains_key(owner) {
        return Err(RejectionCode::PersonNotFound.with(format!("the user `{owner}` has just been removed")));
    }
    if name.contains('@') {
        return Err(RejectionCode::Invalid.with("a token's name cannot contain `@`, because it would look like a user"));
    }

    let count = state.tokens.values().filter(|token| token.owner.as_ref() == Some(owner)).count();
    if count >= TOKENS_PER_USER_MAX {
        return Err(RejectionCode::LimitExceeded
            .with(format!("`{owner}` has {TOKENS_PER_USER_MAX} tokens, which is the limit: revoke some")));
    }
    Ok(())
}

/// Revokes a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeToken {
    /// The token.
    pub token: TokenId,
}

impl LogCommand for RevokeToken {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let token = state.tokens.values().find(|token| token.id == self.token);
        let name = token.map_or(ADMINISTRATOR, |token| token.name.as_str());
        let grants = token.map_or_else(|| vec![Grant::ALL], AccessToken::grants);
        let roles = rights::describe_grants(state, &grants);
        let text = format!("revoked the token `{name}`, which had {roles}");
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &mut *change.state;
        let exists = match self.token {
            FIRST_TOKEN_ID => administrators::has_first_token(state),
            id => state.tokens.values().any(|token| token.id == id),
        };
        if !exists {
            return Err(RejectionCode::TokenNotFound
                .with(format!("there is no token {}: `pm user token list` lists them", self.token)));
        }

        let administrator = match self.token {
            FIRST_TOKEN_ID => Administrator::First,
            id => Administrator::Token(id),
        };
        check_administrators_without(state, &administrator)?;

        state.tokens.retain(|_, token| token.id != self.token);
        if self.token == FIRST_TOKEN_ID
            && let Some(cluster) = &mut state.cluster
        {
            cluster.tokens.retain(|_, role| *role != TokenRole::Administrator);
        }
        Ok(Outcome::Done)
    }
}

/// Records the use of a token. This happens from time to time, to show which tokens are unused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordTokenUse {
    /// The token.
    pub token: TokenId,
}

impl LogCommand for RecordTokenUse {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        if let Some(token) = change.state.tokens.values_mut().find(|token| token.id == self.token) {
            token.last_used = Some(now);
            return Ok(Outcome::Done);
        }

        if let Some(session) = change.state.people.sessions.values_mut().find(|session| session.id == self.token) {
            session.last_used = Some(now);
        }
        if let Some(key) = change.state.people.ssh_keys.values_mut().find(|key| key.id == self.token) {
            key.last_used = Some(now);
        }
        Ok(Outcome::Done)
    }
}
