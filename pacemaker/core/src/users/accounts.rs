//! Users and groups: who can log in, with which roles, and when their sessions at applications end.

use std::collections::BTreeSet;

use common::digest::Digest;
use common::id::{ApplicationId, ChannelId};
use common::protocol::Feature;
use common::rights::UserRole;
use common::routing_table::Route;
use common::time::Span;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::limits::{GRANTS_MAX, GROUPS_MAX, USERS_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::scopes::describe_scope;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::{Grant, Invitation, Provider, Scope, User};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;
use crate::users::administrators::{Administrator, check_administrators_without};
use crate::users::rights::{self, ADMINISTRATOR, Rights};

/// The revocations that a session survives. Their users are named in every route with a login.
const REVOKED_USERS_MAX: usize = 32;

/// Invites a user, or invites a user again who has lost the password. The old password stays valid until a new
/// password is chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteUser {
    /// The user.
    pub person: UserName,
    /// SHA-256 of the invitation's secret.
    pub hash: Digest,
    /// How long the invitation is valid.
    pub ttl: Span,
    /// An initial role.
    pub grant: Option<Grant>,
}

impl LogCommand for InviteUser {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let with_grant =
            self.grant.map_or_else(String::new, |grant| format!(" with {}", rights::describe_grants(state, &[grant])));
        let text = format!("invited the user `{}`{with_grant}", self.person);
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let by = change.author.clone();

        let existing = change.state.people.persons.get(&self.person).cloned();
        if existing.is_none() {
            check_new_user(change.state, &self.person)?;
        }

        let mut user = existing.unwrap_or_else(|| User::new(now, by));
        user.invitation = Some(Invitation { hash: self.hash.clone(), expires: now.after(self.ttl) });
        if let Some(grant) = self.grant {
            add_grant(change.state, &mut user.grants, grant)?;
            if !user.grants.contains(&Grant::ALL) {
                let administrator = Administrator::User(&self.person);
                check_administrators_without(change.state, &administrator)?;
            }
        }

        change.state.people.persons.insert(self.person.clone(), user);
        Ok(Outcome::Done)
    }
}

/// Removes a user, and the channels that the user has added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveUser {
    /// The user.
    pub person: UserName,
    /// True if tokens that the user created for programs stay valid.
    pub keeps_tokens: bool,
}

impl RemoveUser {
    /// The channels that were added by the user, or with a token that the removal revokes. Their addresses may be the
    /// user's own, and messages contain the output of applications.
    fn channels(&self, state: &State, kept_hashes: &BTreeSet<String>) -> Vec<ChannelId> {
        if !state.supports(Feature::ChannelsLeaveWithUsers) {
            return Vec::new();
        }

        let mut authors: BTreeSet<String> = state
            .tokens
            .iter()
            .filter(|(hash, token)| token.owner.as_ref() == Some(&self.person) && !kept_hashes.contains(*hash))
            .map(|(_, token)| token.name.clone())
            .collect();
        authors.insert(self.person.to_string());

        state
            .channels()
            .filter(|(_, channel)| channel.added_by.as_ref().is_some_and(|author| authors.contains(author)))
            .map(|(id, _)| id)
            .collect()
    }
}

impl LogCommand for RemoveUser {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let user = state.people.persons.get(&self.person)?;
        let roles = rights::describe_grants(state, &user.grants);
        let text = format!("removed the user `{}`, who had {roles}", self.person);
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &mut *change.state;
        let name = &self.person;
        let user = state.people.persons.get(name).ok_or_else(|| no_user(name))?;
        check_administrators_without(state, &Administrator::User(name))?;

        // A token that stays is no longer limited by its owner's rights. It must not gain rights that way, so it stays
        // only if the user has its role in each of its scopes.
        let rights = Rights { grants: rights::grants_of(state, user), within: None };
        let kept_hashes: BTreeSet<String> = state
            .tokens
            .iter()
            .filter(|(_, token)| {
                let is_owned = token.owner.as_ref() == Some(name);
                let has_role = |grant: &Grant| rights::allows(state, &rights, grant.role, grant.scope);
                self.keeps_tokens && is_owned && token.grants().iter().all(has_role)
            })
            .map(|(hash, _)| hash.clone())
            .collect();

        for channel in self.channels(state, &kept_hashes) {
            state.notifications.channels.remove(&channel);
        }
        state.people.persons.remove(name);
        state.people.sessions.retain(|_, session| session.person != *name);
        state.people.ssh_keys.retain(|_, key| key.person != *name);
        state.tokens.retain(|hash, token| token.owner.as_ref() != Some(name) || kept_hashes.contains(hash));
        for token in state.tokens.values_mut() {
            if token.owner.as_ref() == Some(name) {
                token.owner = None;
            }
        }

        end_application_sessions(change, &Grantee::Person(name.clone()));
        Ok(Outcome::Done)
    }
}

/// The recipient of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grantee {
    /// A user.
    Person(UserName),
    /// Everyone whom the provider lists in this group.
    Group(String),
}

/// Gives a role for a scope, which replaces the previous role for that scope, or removes the role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRole {
    /// The user or the group.
    #[serde(rename = "of")]
    pub grantee: Grantee,
    /// The new role. None removes it.
    pub role: Option<UserRole>,
    /// The scope.
    pub scope: Scope,
}

impl LogCommand for SetRole {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let users = &state.people;
        let (grantee, grants) = match &self.grantee {
            Grantee::Person(name) => (format!("`{name}`"), users.persons.get(name).map(|user| &user.grants)),
            Grantee::Group(name) => (format!("the group `{name}`"), users.groups.get(name)),
        };
        let before = grants.into_iter().flatten().find(|grant| grant.scope == self.scope);
        let scope = describe_scope(state, self.scope);

        Some(AuditMessage::access(match (self.role, before) {
            (Some(role), Some(before)) => {
                format!("gave {grantee} the role `{role}`{scope} instead of `{}`", before.role)
            }
            (Some(role), None) => format!("gave {grantee} the role `{role}`{scope}"),
            (None, Some(before)) => {
                format!("removed the role `{}`{scope} from {grantee}", before.role)
            }
            (None, None) => format!("removed no role from {grantee}"),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &mut *change.state;
        let scope = self.scope;

        let mut grants = match &self.grantee {
            Grantee::Person(name) => state.people.persons.get(name).ok_or_else(|| no_user(name))?.grants.clone(),
            Grantee::Group(name) => {
                check_text("a group's name", name)?;
                state.people.groups.get(name).cloned().unwrap_or_default()
            }
        };

        match self.role {
            Some(role) => add_grant(state, &mut grants, Grant { role, scope })?,
            None if grants.iter().any(|grant| grant.scope == scope) => {
                grants.retain(|grant| grant.scope != scope);
            }
            None => {
                return Err(RejectionCode::Invalid.with("there is no role to remove"));
            }
        }

        match &self.grantee {
            Grantee::Person(name) => {
                if !grants.contains(&Grant::ALL) {
                    check_administrators_without(state, &Administrator::User(name))?;
                }
                if let Some(user) = state.people.persons.get_mut(name) {
                    user.grants = grants;
                }
            }
            Grantee::Group(name) if grants.is_empty() => {
                state.people.groups.remove(name);
            }
            Grantee::Group(name) => {
                let groups = &mut state.people.groups;
                if groups.len() >= GROUPS_MAX && !groups.contains_key(name) {
                    return Err(RejectionCode::LimitExceeded
                        .with(format!("{GROUPS_MAX} groups have roles, which is the limit")));
                }
                groups.insert(name.clone(), grants);
            }
        }

        if self.role.is_none() {
            end_application_sessions(change, &self.grantee);
        }
        Ok(Outcome::Done)
    }
}

/// Sets the provider for logins in the browser.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetProvider {
    /// None allows only passwords.
    pub provider: Option<Provider>,
}

impl LogCommand for SetProvider {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let name =
            |provider: Option<&Provider>| provider.map_or("passwords only", |provider| &provider.issuer).to_owned();
        let before = name(state.people.provider.as_ref());
        let after = name(self.provider.as_ref());
        let text = format!("changed the login provider from {before} to {after}");
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.people.provider.clone_from(&self.provider);
        Ok(Outcome::Done)
    }
}

/// The refusal for a user that does not exist.
pub(super) fn no_user(name: &UserName) -> Rejection {
    RejectionCode::PersonNotFound.with(format!("there is no user `{name}`: `pm user list` lists them"))
}

/// Refuses a user beyond the limit, and a name that would be ambiguous in the audit log.
pub(super) fn check_new_user(state: &State, name: &UserName) -> Result<(), Rejection> {
    let is_taken = state.tokens.values().any(|token| token.name.eq_ignore_ascii_case(name.as_str()));
    if is_taken || name.as_str() == ADMINISTRATOR {
        return Err(RejectionCode::Invalid.with(format!(
            "a token is already called `{name}`, so the audit log would be ambiguous: \
             revoke it first, or choose another name"
        )));
    }

    if state.people.persons.len() >= USERS_MAX {
        return Err(RejectionCode::LimitExceeded
            .with(format!("the cluster has {USERS_MAX} users, which is the limit: remove some")));
    }
    Ok(())
}

/// Adds a role. It replaces the role for the same scope, and the roles for deleted scopes are dropped.
fn add_grant(state: &State, grants: &mut Vec<Grant>, grant: Grant) -> Result<(), Rejection> {
    grants.retain(|existing| existing.scope != grant.scope && state.has_scope(existing.scope));
    if grants.len() >= GRANTS_MAX {
        return Err(RejectionCode::LimitExceeded.with(format!(
            "a user or a group can have at most {GRANTS_MAX} roles: give one for a whole workspace instead"
        )));
    }
    grants.push(grant);
    Ok(())
}

/// Ends a user's sessions at applications. For a group, ends all sessions, because routers do not know its members.
fn end_application_sessions(change: &mut Transition<'_>, grantee: &Grantee) {
    if !change.state.follows(ReplayRule::Rules) {
        return;
    }

    change.state.people.revocations = change.state.people.revocations.saturating_add(1);
    let is_supported = change.state.follows(ReplayRule::RevokedVisitors);
    let revoked = &mut change.state.people.revoked_users;
    match grantee {
        Grantee::Person(name) if is_supported => revoked.push(name.to_string()),
        Grantee::Person(_) | Grantee::Group(_) => revoked.clear(),
    }
    revoked.drain(..revoked.len().saturating_sub(REVOKED_USERS_MAX));

    // Marks the applications with rules as changed, so that their routes are updated.
    let with_rules: Vec<ApplicationId> = change
        .state
        .table
        .iter()
        .filter(|(_, routes)| routes.values().any(Route::has_rules))
        .map(|(id, _)| *id)
        .collect();
    for id in with_rules {
        change.touch_application(id);
    }
}
