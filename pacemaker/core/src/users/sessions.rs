//! Logging in, and the sessions that follow. The proposer checks passwords and statements of the provider. This module
//! checks that they are still valid when the command is applied.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common::digest::Digest;
use common::id::TokenId;
use common::protocol::Feature;
use common::secret::Secret;
use common::time::{Span, Timestamp};
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::limits::SESSIONS_PER_USER_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::{SecondFactor, Session, User};
use crate::state::State;
use crate::transition::Transition;
use crate::users::{accounts, holder, rights, second_factor};

/// How long used statements of the provider are remembered. This is longer than pacemakers accept a statement.
const USED_CLAIMS_KEPT: Span = Span::seconds(20 * 60);
/// The number of groups that a refusal lists.
const GROUPS_NAMED: usize = 5;

/// Logs in a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogIn {
    /// The user. For a login with the provider, the name for a new user.
    pub person: UserName,
    /// SHA-256 of the session's secret.
    pub hash: Digest,
    /// When the session expires, by the wall clock.
    pub expires: Timestamp,
    /// The address from which the user logs in.
    pub address: Option<IpAddr>,
    /// What the proposer has checked.
    pub proof: Proof,
    /// The key and the time step of the code that the proposer has checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<SecondFactor>,
    /// The argon2 hash of a new password. It ends all other sessions of the user.
    pub password: Option<Secret>,
}

/// What a user presented to log in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// The password with this hash.
    Password(Secret),
    /// The invitation with this SHA-256.
    Invitation(Digest),
    /// A signed statement of the provider.
    Provider(Claims),
}

/// What a provider states about a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The issuer and its subject.
    pub subject: String,
    /// True if the username is an e-mail address that the provider has verified.
    pub is_verified: bool,
    /// The groups.
    pub groups: BTreeSet<String>,
    /// SHA-256 of the whole statement.
    #[serde(rename = "said")]
    pub token_digest: Digest,
}

impl LogCommand for LogIn {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let mut text = format!("set a password for `{}`", self.person);
        let user = state.people.persons.get(&self.person);
        if matches!(self.proof, Proof::Invitation(_)) && user.is_some_and(|user| user.second_factor.is_some()) {
            text.push_str(" with an invitation, which turned off two-factor authentication");
        }
        self.password.is_some().then(|| AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let index = change.index();
        let state = &mut *change.state;
        let hash = self.hash.as_str();
        if holder::holder(state, hash).is_some() || state.token_role(hash).is_some() {
            return Err(login_rejection("a token already has this secret: create another one"));
        }

        let name = self.use_proof(state, now)?;
        evict_sessions(state, &name, now);
        let session = Session {
            id: TokenId(index.0),
            person: name,
            created: now,
            expires: self.expires,
            last_used: Some(now),
            address: self.address,
            is_from_provider: matches!(self.proof, Proof::Provider(_)) && state.supports(Feature::RequiredSecondFactor),
        };
        state.people.sessions.insert(hash.to_owned(), session);
        Ok(Outcome::Done)
    }
}

impl LogIn {
    /// Checks the proof, and uses up the code of the second factor or the statement of the provider.
    pub(crate) fn use_proof(&self, state: &mut State, now: Timestamp) -> Result<UserName, Rejection> {
        let (name, mut user) = self.authenticate(state, now)?;
        match &self.proof {
            Proof::Provider(claims) => {
                user.groups.clone_from(&claims.groups);
                user.subject = Some(claims.subject.clone());
                user.invitation = None;
                // A known user whose groups lost their roles gets an empty session instead of a refusal, so that the
                // rights of the user's tokens end too.
                let is_known = state.people.persons.contains_key(&name);
                if !is_known && rights::grants_of(state, &user).is_empty() {
                    return Err(without_roles(&name, &claims.groups));
                }
                let used_claims = &mut state.people.used_claims;
                used_claims.retain(|_, until| now < *until);
                used_claims.insert(claims.token_digest.clone(), now.after(USED_CLAIMS_KEPT));
            }
            Proof::Invitation(_) => {
                // The provider was not involved, so the groups are unknown.
                user.groups.clear();
                // This is the way back for a user who has lost the device.
                user.second_factor = None;
                if user.last_login.is_some() {
                    // An intruder may have added an SSH key.
                    state.people.ssh_keys.retain(|_, key| key.person != name);
                }
            }
            Proof::Password(_) => second_factor::use_code(&mut user, self.code.as_ref())?,
        }

        if let Some(password) = &self.password {
            user.password = Some(password.clone());
            user.invitation = None;
            state.people.sessions.retain(|_, session| session.person != name);
        }

        user.last_login = Some(now);
        state.people.persons.insert(name.clone(), user);
        Ok(name)
    }

    /// Returns the user if the proof is still valid.
    pub(crate) fn authenticate(&self, state: &State, now: Timestamp) -> Result<(UserName, User), Rejection> {
        let by_name = state.people.persons.get(&self.person);
        let authenticated = match &self.proof {
            Proof::Password(checked) => by_name.filter(|user| user.password.as_ref() == Some(checked)),
            Proof::Invitation(hash) => by_name.filter(|user| {
                user.is_invited(now) && user.invitation.as_ref().is_some_and(|invitation| invitation.hash == *hash)
            }),
            Proof::Provider(claims) => return self.user_from_claims(state, claims, now),
        };

        let user = authenticated.ok_or_else(|| login_rejection("this login is not valid any more: log in again"))?;
        Ok((self.person.clone(), user.clone()))
    }

    fn user_from_claims(&self, state: &State, claims: &Claims, now: Timestamp) -> Result<(UserName, User), Rejection> {
        let users = &state.people;
        if users.used_claims.contains_key(&claims.token_digest) {
            return Err(login_rejection("this response of the provider has already been used: log in again"));
        }

        let has_subject = |user: &User| user.subject.as_ref() == Some(&claims.subject);
        if let Some((name, user)) = users.persons.iter().find(|(_, user)| has_subject(user)) {
            return Ok((name.clone(), user.clone()));
        }

        match users.persons.get(&self.person) {
            // Otherwise, someone could take a colleague's name, and get the roles that are meant for the colleague.
            None if !claims.is_verified && self.person.as_str().contains('@') => Err(login_rejection(format!(
                "the provider has not verified the address `{}`. If only its administrators can change addresses, use \
                 `pm user provider … --trust-addresses`",
                self.person
            ))),
            None => {
                accounts::check_new_user(state, &self.person)?;
                Ok((self.person.clone(), User::new(now, None)))
            }
            // An invitation to an e-mail address is for its verified owner.
            Some(user) if claims.is_verified && user.is_invited(now) => Ok((self.person.clone(), user.clone())),
            Some(_) => Err(login_rejection(format!(
                "`{0}` already exists, and logs in another way: ask an administrator to invite `{0}` again \
                 (`pm user invite {0}`), or to remove that user",
                self.person
            ))),
        }
    }
}

/// Ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOut {
    /// The session.
    pub session: TokenId,
}

impl LogCommand for LogOut {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.people.sessions.retain(|_, session| session.id != self.session);
        Ok(Outcome::Done)
    }
}

fn login_rejection(reason: impl Into<String>) -> Rejection {
    RejectionCode::LoginRefused.with(reason)
}

fn without_roles(name: &UserName, groups: &BTreeSet<String>) -> Rejection {
    let listed: Vec<String> = groups.iter().take(GROUPS_NAMED).map(|group| format!("`{group}`")).collect();
    let detail = if listed.is_empty() {
        "the provider lists no groups".to_owned()
    } else {
        format!("none of the groups that the provider lists has a role ({})", listed.join(", "))
    };
    login_rejection(format!("`{name}` has no role here, and {detail}: ask an administrator for one (`pm user role`)"))
}

/// Removes expired sessions. If the user still has too many, also removes the least recently used session.
fn evict_sessions(state: &mut State, name: &UserName, now: Timestamp) {
    let sessions = &mut state.people.sessions;
    sessions.retain(|_, session| now < session.expires);

    let user_sessions: Vec<_> = sessions.iter().filter(|(_, session)| session.person == *name).collect();
    if user_sessions.len() < SESSIONS_PER_USER_MAX {
        return;
    }

    let oldest = user_sessions.iter().min_by_key(|(_, session)| session.last_used);
    if let Some(hash) = oldest.map(|(hash, _)| (*hash).clone()) {
        sessions.remove(&hash);
    }
}
