//! The second factor of users with a password. The proposer checks codes, because only it can open the key. This
//! module makes sure that each code works once in the whole cluster.

use common::id::TokenId;
use common::protocol::Feature;
use common::secret::Secret;
use common::user::UserName;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::users::{SecondFactor, User};
use crate::state::State;
use crate::transition::Transition;

/// Sets up or removes the second factor of a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSecondFactor {
    /// The user.
    pub person: UserName,
    /// The hash of the password that the proposer has checked.
    pub password: Secret,
    /// The new second factor, with the code that confirmed it. None removes the second factor.
    pub factor: Option<SecondFactor>,
    /// The session that requested this. A new second factor ends the user's other sessions.
    pub session: TokenId,
}

impl LogCommand for SetSecondFactor {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let setting = if self.factor.is_some() { "on" } else { "off" };
        Some(AuditMessage::access(format!("turned {setting} two-factor authentication for `{}`", self.person)))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let users = &mut change.state.people;
        if !users.sessions.values().any(|session| session.id == self.session && session.person == self.person) {
            return Err(stale("the session has just ended"));
        }
        let user = users
            .persons
            .get_mut(&self.person)
            .filter(|user| user.password.as_ref() == Some(&self.password))
            .ok_or_else(|| stale("the password has just been changed"))?;

        user.second_factor.clone_from(&self.factor);
        if self.factor.is_some() {
            // An invitation and the user's other sessions would give access without a code.
            user.invitation = None;
            users.sessions.retain(|_, session| session.person != self.person || session.id == self.session);
        }
        Ok(Outcome::Done)
    }
}

/// Sets whether logins with a password need a second factor.
///
/// This locks nobody out: a user without a second factor can still log in, but only to set it up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequireSecondFactor {
    /// False leaves the choice to each user.
    pub is_required: bool,
}

impl LogCommand for RequireSecondFactor {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::RequiredSecondFactor)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let setting = if self.is_required { "required" } else { "optional" };
        Some(AuditMessage::access(format!("made two-factor authentication {setting}")))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.people.requires_second_factor = self.is_required;
        Ok(Outcome::Done)
    }
}

/// True if the cluster requires a second factor, and this user has a password without one.
pub(crate) fn is_missing(state: &State, name: &UserName) -> bool {
    let Some(user) = state.people.persons.get(name) else { return false };
    state.people.requires_second_factor && user.password.is_some() && user.second_factor.is_none()
}

/// Uses up the code of a login with the password, if the user has a second factor.
pub(super) fn use_code(user: &mut User, code: Option<&SecondFactor>) -> Result<(), Rejection> {
    let Some(factor) = &mut user.second_factor else {
        return Ok(());
    };

    let recovery_code = code.and_then(|code| code.recovery.first());
    if let Some(position) = factor.recovery.iter().position(|unused| Some(unused) == recovery_code) {
        factor.recovery.remove(position);
        return Ok(());
    }

    let code = code.filter(|code| code.key == factor.key && code.step > factor.step).ok_or_else(|| {
        RejectionCode::LoginRefused.with("the code is missing or was already used: log in again with the next one")
    })?;
    factor.step = code.step;
    Ok(())
}
