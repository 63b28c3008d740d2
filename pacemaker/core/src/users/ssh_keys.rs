//! Adding and removing the SSH keys of users.
//!
//! Each key has a token, which pacemakers derive and give to the key's sessions. The state only has the token's hash,
//! as for any other token. So a session needs no entry in the log, and loses its rights together with its key.

use common::digest::Digest;
use common::id::TokenId;
use common::time::Timestamp;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::limits::SSH_KEYS_PER_USER_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::users::SshKey;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;
use crate::users::accounts::no_user;

/// Adds a key to a user. Adding it again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddSshKey {
    /// The user.
    pub person: UserName,
    /// A name for people.
    pub name: String,
    /// The key's fingerprint.
    pub fingerprint: String,
    /// The proposer's wall clock.
    pub created: Timestamp,
    /// SHA-256 of the token that its sessions get.
    pub hash: Digest,
}

impl LogCommand for AddSshKey {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let fingerprint = &self.fingerprint;
        let user = &self.person;
        let text = format!("added the SSH key {fingerprint} to `{user}`");
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        check_text("a key's comment", &self.name)?;
        if !change.state.people.persons.contains_key(&self.person) {
            return Err(no_user(&self.person));
        }

        match ssh_key(change.state, &self.fingerprint) {
            Some(key) if key.person == self.person => return Ok(Outcome::Done),
            Some(_) => {
                let reason = "another user has this key: create one of your own with `ssh-keygen`";
                return Err(RejectionCode::Invalid.with(reason));
            }
            None => {}
        }

        let id = TokenId(change.index().0);
        let keys = &mut change.state.people.ssh_keys;
        if keys.values().filter(|key| key.person == self.person).count() >= SSH_KEYS_PER_USER_MAX {
            let reason =
                format!("`{}` has {SSH_KEYS_PER_USER_MAX} SSH keys, which is the limit: remove some", self.person);
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        let key = SshKey {
            id,
            person: self.person.clone(),
            name: self.name.clone(),
            fingerprint: self.fingerprint.clone(),
            created: self.created,
            last_used: None,
        };
        keys.insert(self.hash.to_string(), key);
        Ok(Outcome::Done)
    }
}

/// Removes a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveSshKey {
    /// The key.
    pub key: TokenId,
}

impl LogCommand for RemoveSshKey {
    fn audit(&self, state: &State) -> Option<AuditMessage> {
        let key = state.people.ssh_keys.values().find(|key| key.id == self.key)?;
        let fingerprint = &key.fingerprint;
        let user = &key.person;
        let text = format!("removed the SSH key {fingerprint} of `{user}`");
        Some(AuditMessage::access(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.people.ssh_keys.retain(|_, key| key.id != self.key);
        Ok(Outcome::Done)
    }
}

/// The key with this fingerprint.
pub fn ssh_key<'a>(state: &'a State, fingerprint: &str) -> Option<&'a SshKey> {
    state.people.ssh_keys.values().find(|key| key.fingerprint == fingerprint)
}
