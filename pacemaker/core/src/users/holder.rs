//! Finds the user or program that a secret belongs to.

use common::id::TokenId;
use common::time::Timestamp;
use common::user::UserName;

use crate::records::cluster::TokenRole;
use crate::records::users::Grant;
use crate::state::State;
use crate::users::rights::{self, ADMINISTRATOR, Rights};
use crate::users::second_factor;

/// The holder of a valid secret, and what it allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The token's ID. `None` means the cluster's first token.
    pub token: Option<TokenId>,
    /// The name in the audit log.
    pub name: String,
    /// The user who has logged in, or who created the token.
    pub user: Option<UserName>,
    /// True for a user, false for a program.
    pub is_login: bool,
    /// True for a session that has no rights until its user has set up the second factor that the cluster requires.
    pub lacks_second_factor: bool,
    /// True for a token that has its rights only for the domains of its application.
    pub domains_only: bool,
    /// What the holder may do.
    pub rights: Rights,
    /// When the secret expires, by the wall clock.
    pub expires: Option<Timestamp>,
    /// The last recorded use.
    pub last_used: Option<Timestamp>,
}

/// The holder of the secret with this SHA-256. None if it is unknown or belongs to a node.
pub fn holder(state: &State, hash: &str) -> Option<Holder> {
    if let Some(token) = state.tokens.get(hash) {
        let within = match &token.owner {
            Some(owner) => Some(rights::grants_of(state, state.people.persons.get(owner)?)),
            None => None,
        };
        return Some(Holder {
            token: Some(token.id),
            name: token.name.clone(),
            user: token.owner.clone(),
            is_login: false,
            lacks_second_factor: false,
            domains_only: token.domains_only,
            rights: Rights { grants: token.grants(), within },
            expires: token.expires,
            last_used: token.last_used,
        });
    }

    if let Some(session) = state.people.sessions.get(hash) {
        let mut holder = Holder {
            expires: Some(session.expires),
            last_used: session.last_used,
            ..logged_in_user(state, &session.person, session.id)?
        };
        if !session.is_from_provider && second_factor::is_missing(state, &session.person) {
            holder.lacks_second_factor = true;
            holder.rights.grants.clear();
        }
        return Some(holder);
    }

    if let Some(key) = state.people.ssh_keys.get(hash) {
        return Some(Holder { last_used: key.last_used, ..logged_in_user(state, &key.person, key.id)? });
    }

    (state.token_role(hash)? == TokenRole::Administrator).then(|| Holder {
        token: None,
        name: ADMINISTRATOR.to_owned(),
        user: None,
        is_login: false,
        lacks_second_factor: false,
        domains_only: false,
        rights: Rights::of(Grant::ALL),
        expires: None,
        last_used: None,
    })
}

/// A user who has logged in, with all of the user's rights.
fn logged_in_user(state: &State, name: &UserName, login: TokenId) -> Option<Holder> {
    Some(Holder {
        token: Some(login),
        name: name.to_string(),
        user: Some(name.clone()),
        is_login: true,
        lacks_second_factor: false,
        domains_only: false,
        rights: Rights { grants: rights::grants_of(state, state.people.persons.get(name)?), within: None },
        expires: None,
        last_used: None,
    })
}
