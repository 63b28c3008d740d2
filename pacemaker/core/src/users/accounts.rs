//! Users and groups: who can log in, and with which roles.

use std::collections::BTreeSet;

use common::digest::Digest;
use common::rights::UserRole;
use common::time::{Span, Timestamp};
use common::user::PersonName;
use serde::{Deserialize, Serialize};

use super::administrators::Administrator;
use super::rights::Rights;
use super::tokens::ADMINISTRATOR;
use crate::limits::{GRANTS_MAX, GROUPS_MAX, PEOPLE_MAX};
use crate::log_command::{AuditNote, Feature, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode, reject};
use crate::records::users::{Grant, Invitation, People, Person, Provider, Scope};
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

impl People {
    /// True if nobody has ever logged in. Then it is not serialized, so that older programs can read the rest.
    pub(crate) fn are_none(&self) -> bool {
        *self == Self::default()
    }
}

/// Invites a user, or invites a user again who has lost the password. The old password stays valid until a new one is
/// chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InvitePerson {
    /// The user.
    pub person: PersonName,
    /// SHA-256 of the invitation's secret.
    pub hash: Digest,
    /// How long it is valid.
    pub ttl: Span,
    /// An initial role.
    pub grant: Option<Grant>,
}

impl LogCommand for InvitePerson {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::SECOND)
    }

    fn audit(&self, state: &State) -> Option<AuditNote> {
        let given = self.grant.map_or_else(String::new, |grant| {
            format!(" with {}", state.grants_in_words(&[grant]))
        });
        Some(AuditNote::access(format!(
            "invited the user `{}`{given}",
            self.person
        )))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let (now, by) = (change.now(), change.by.clone());
        let known = change.state.people.persons.get(&self.person).cloned();
        if known.is_none() {
            change.state.check_new_person(&self.person)?;
        }
        let mut person = known.unwrap_or_else(|| Person::new(now, by));
        person.invitation = Some(Invitation {
            hash: self.hash.clone(),
            expires: now.after(self.ttl),
        });
        if let Some(grant) = self.grant {
            change.state.give(&mut person.grants, grant)?;
            if !person.grants.contains(&Grant::ALL) {
                let administrator = Administrator::Person(&self.person);
                change.state.check_administrators_without(&administrator)?;
            }
        }
        let persons = &mut change.state.people.persons;
        persons.insert(self.person.clone(), person);
        Ok(Outcome::Done)
    }
}

/// Removes a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovePerson {
    /// The user.
    pub person: PersonName,
    /// True if tokens that the user created for programs stay valid.
    pub keeps_tokens: bool,
}

impl LogCommand for RemovePerson {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::SECOND)
    }

    fn audit(&self, state: &State) -> Option<AuditNote> {
        let person = state.people.persons.get(&self.person)?;
        let had = state.grants_in_words(&person.grants);
        Some(AuditNote::access(format!(
            "removed the user `{}`, who had {had}",
            self.person
        )))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &mut *change.state;
        let name = &self.person;
        let person = state.people.persons.get(name);
        let person = person.ok_or_else(|| no_person(name))?;
        state.check_administrators_without(&Administrator::Person(name))?;
        // No token may gain rights by this.
        let rights = Rights {
            grants: state.grants_of(person),
            within: None,
        };
        let owned = state.tokens.iter().filter(|(_, token)| {
            let is_own = token.owner.as_ref() == Some(name);
            self.keeps_tokens && is_own && state.allows(&rights, token.role, token.scope)
        });
        let kept: BTreeSet<String> = owned.map(|(hash, _)| hash.clone()).collect();
        state.people.persons.remove(name);
        let sessions = &mut state.people.sessions;
        sessions.retain(|_, session| session.person != *name);
        state.people.ssh_keys.retain(|_, key| key.person != *name);
        state
            .tokens
            .retain(|hash, token| token.owner.as_ref() != Some(name) || kept.contains(hash));
        for token in state.tokens.values_mut() {
            if token.owner.as_ref() == Some(name) {
                token.owner = None;
            }
        }
        change.end_application_sessions();
        Ok(Outcome::Done)
    }
}

/// The recipient of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grantee {
    /// A user.
    Person(PersonName),
    /// Everyone whom the provider lists in this group.
    Group(String),
}

/// Gives a role for a scope, which replaces the previous one, or removes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetRole {
    /// The user or the group.
    pub of: Grantee,
    /// The new role. None removes it.
    pub role: Option<UserRole>,
    /// The scope.
    pub scope: Scope,
}

impl LogCommand for SetRole {
    fn needs(&self) -> Option<Feature> {
        Some(Feature::SECOND)
    }

    fn audit(&self, state: &State) -> Option<AuditNote> {
        let people = &state.people;
        let (whom, grants) = match &self.of {
            Grantee::Person(name) => {
                let person = people.persons.get(name);
                (format!("`{name}`"), person.map(|person| &person.grants))
            }
            Grantee::Group(name) => (format!("the group `{name}`"), people.groups.get(name)),
        };
        let mut grants = grants.into_iter().flatten();
        let before = grants.find(|grant| grant.scope == self.scope);
        let place = state.scope_in_words(self.scope);
        Some(AuditNote::access(match (self.role, before) {
            (Some(role), Some(before)) => format!(
                "gave {whom} the role `{role}`{place} instead of `{}`",
                before.role
            ),
            (Some(role), None) => format!("gave {whom} the role `{role}`{place}"),
            (None, Some(before)) => {
                format!("removed the role `{}`{place} from {whom}", before.role)
            }
            (None, None) => format!("removed no role from {whom}"),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &mut *change.state;
        let scope = self.scope;
        let mut grants = match &self.of {
            Grantee::Person(name) => {
                let person = state.people.persons.get(name);
                person.ok_or_else(|| no_person(name))?.grants.clone()
            }
            Grantee::Group(name) => {
                check_text("a group's name", name)?;
                state.people.groups.get(name).cloned().unwrap_or_default()
            }
        };
        match self.role {
            Some(role) => state.give(&mut grants, Grant { role, scope })?,
            None if grants.iter().any(|grant| grant.scope == scope) => {
                grants.retain(|grant| grant.scope != scope);
            }
            None => {
                return Err(reject(RejectionCode::Invalid, "there is no role to remove"));
            }
        }
        match &self.of {
            Grantee::Person(name) => {
                if !grants.contains(&Grant::ALL) {
                    state.check_administrators_without(&Administrator::Person(name))?;
                }
                if let Some(person) = state.people.persons.get_mut(name) {
                    person.grants = grants;
                }
            }
            Grantee::Group(name) if grants.is_empty() => {
                state.people.groups.remove(name);
            }
            Grantee::Group(name) => {
                let groups = &mut state.people.groups;
                if groups.len() >= GROUPS_MAX && !groups.contains_key(name) {
                    return Err(reject(
                        RejectionCode::LimitExceeded,
                        format!("{GROUPS_MAX} groups have roles, which is the limit"),
                    ));
                }
                groups.insert(name.clone(), grants);
            }
        }
        if self.role.is_none() {
            change.end_application_sessions();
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
    fn needs(&self) -> Option<Feature> {
        Some(Feature::SECOND)
    }

    fn audit(&self, state: &State) -> Option<AuditNote> {
        let name = |provider: Option<&Provider>| {
            provider
                .map_or("passwords only", |provider| &provider.issuer)
                .to_owned()
        };
        let before = name(state.people.provider.as_ref());
        let after = name(self.provider.as_ref());
        Some(AuditNote::access(format!(
            "changed the login provider from {before} to {after}"
        )))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        change.state.people.provider.clone_from(&self.provider);
        Ok(Outcome::Done)
    }
}

impl Person {
    /// True while an invitation is valid.
    pub(super) fn is_invited(&self, now: Timestamp) -> bool {
        let invitation = self.invitation.as_ref();
        invitation.is_some_and(|invitation| now < invitation.expires)
    }

    /// A user without any role yet.
    pub(super) fn new(created: Timestamp, by: Option<String>) -> Self {
        Self {
            grants: Vec::new(),
            groups: BTreeSet::new(),
            invitation: None,
            password: None,
            second_factor: None,
            subject: None,
            created,
            by,
            last_login: None,
        }
    }
}

/// The refusal for a user that does not exist.
pub(super) fn no_person(name: &PersonName) -> Rejection {
    reject(
        RejectionCode::PersonNotFound,
        format!("there is no user `{name}`: `pm user list` lists them"),
    )
}

impl State {
    /// Everyone who can log in, with their roles.
    #[must_use]
    pub fn people(&self) -> &People {
        &self.people
    }

    /// The roles of a user, including those of groups.
    #[must_use]
    pub fn grants_of(&self, person: &Person) -> Vec<Grant> {
        let groups = person.groups.iter();
        let of_groups = groups
            .filter_map(|group| self.people.groups.get(group))
            .flatten();
        let mut grants = Vec::new();
        for grant in person.grants.iter().chain(of_groups) {
            if !grants.contains(grant) {
                grants.push(*grant);
            }
        }
        grants
    }

    /// Refuses a user beyond the limit, and a name that would be ambiguous in the audit log.
    pub(super) fn check_new_person(&self, name: &PersonName) -> Result<(), Rejection> {
        let mut tokens = self.tokens.values();
        let is_taken = tokens.any(|token| token.name.eq_ignore_ascii_case(name.as_str()));
        if is_taken || name.as_str() == ADMINISTRATOR {
            return Err(reject(
                RejectionCode::Invalid,
                format!(
                    "a token is already called `{name}`, so the audit log would be ambiguous: revoke it first, or choose another name"
                ),
            ));
        }
        if self.people.persons.len() >= PEOPLE_MAX {
            return Err(reject(
                RejectionCode::LimitExceeded,
                format!("the cluster has {PEOPLE_MAX} users, which is the limit: remove some"),
            ));
        }
        Ok(())
    }

    /// Adds a role. There is one for each scope, and none for deleted scopes.
    fn give(&self, grants: &mut Vec<Grant>, grant: Grant) -> Result<(), Rejection> {
        grants.retain(|one| one.scope != grant.scope && self.has_place(one.scope));
        if grants.len() >= GRANTS_MAX {
            return Err(reject(
                RejectionCode::LimitExceeded,
                format!(
                    "a user or a group can have at most {GRANTS_MAX} roles: give one for a whole workspace instead"
                ),
            ));
        }
        grants.push(grant);
        Ok(())
    }
}
