//! The operations on a definition that commands need, and the rules for merging its parts.
//!
//! No operation uses `..`, so each must say what it does with a new field.

use std::collections::BTreeMap;

use common::application::ServiceSpec;
use common::manifest::service::ATTACHED;

use crate::definition::variable_name;
use crate::records::definitions::{Definition, Previews, Variables};
use crate::records::rules::AccessRules;

/// The parts of a definition that suit a copy. They still have the secrets, which the leader removes for previews.
#[must_use]
pub fn previewed(definition: Definition) -> Definition {
    let is_private = definition.repository.is_some_and(|repository| repository.has_private_previews);
    Definition {
        code: None,
        overrides: definition.overrides,
        variables: merge_variables(definition.variables, definition.previews.variables),
        quantities: BTreeMap::new(),
        services: add_services(Vec::new(), definition.services),
        keep: definition.keep,
        domains: BTreeMap::new(),
        access: AccessRules { login: definition.access.login || is_private, ..definition.access },
        maintenance: None,
        error_pages: definition.error_pages,
        crons: BTreeMap::new(),
        drains: Vec::new(),
        channels: Vec::new(),
        repository: None,
        previews: Previews::default(),
        stopped: None,
    }
}

/// The definition, plus the changes that users made to rules while a job ran. Those changes turned `old` into
/// `present`.
#[must_use]
pub(crate) fn with_changes(definition: Definition, old: &Definition, present: Definition) -> Definition {
    Definition {
        code: definition.code,
        overrides: definition.overrides,
        variables: definition.variables,
        quantities: definition.quantities,
        services: definition.services,
        keep: definition.keep,
        domains: follow_each(present.domains, &old.domains, definition.domains),
        access: follow_access(present.access, &old.access, definition.access),
        maintenance: follow(present.maintenance, &old.maintenance, definition.maintenance),
        error_pages: follow_each(present.error_pages, &old.error_pages, definition.error_pages),
        crons: follow_each(present.crons, &old.crons, definition.crons),
        drains: follow(present.drains, &old.drains, definition.drains),
        channels: follow(present.channels, &old.channels, definition.channels),
        repository: follow(present.repository, &old.repository, definition.repository),
        previews: follow(present.previews, &old.previews, definition.previews),
        stopped: definition.stopped,
    }
}

/// Merges two maps. If both have a key, the value of `stronger` wins.
pub fn merge<K: Ord, V>(mut weaker: BTreeMap<K, V>, stronger: BTreeMap<K, V>) -> BTreeMap<K, V> {
    weaker.extend(stronger);
    weaker
}

/// A stronger variable also replaces the weaker variables of its name for single types, which would override it.
pub fn merge_variables(mut weaker: Variables, stronger: Variables) -> Variables {
    weaker.retain(|key, _| stronger.keys().all(|other| variable_name(other) != variable_name(key)));
    merge(weaker, stronger)
}

/// Appends the items of `others` that `own` does not contain.
pub fn union<T: PartialEq>(mut own: Vec<T>, mut others: Vec<T>) -> Vec<T> {
    others.retain(|item| !own.contains(item));
    own.extend(others);
    own
}

/// Leaves out the services of other applications, because using one needs a role for its owner.
pub fn add_services(own: Vec<ServiceSpec>, mut others: Vec<ServiceSpec>) -> Vec<ServiceSpec> {
    others.retain(|service| {
        service.plugin.as_str() != ATTACHED && own.iter().all(|existing| existing.name != service.name)
    });
    union(own, others)
}

/// Takes the `new` value, unless `own` has been changed from the `old` value.
fn follow<T: PartialEq>(own: T, old: &T, new: T) -> T {
    if own == *old { new } else { own }
}

/// Takes each access rule from `new`, unless `own` has changed that rule from its `old` value.
pub fn follow_access(own: AccessRules, old: &AccessRules, new: AccessRules) -> AccessRules {
    AccessRules {
        networks: follow(own.networks, &old.networks, new.networks),
        passwords: follow_each(own.passwords, &old.passwords, new.passwords),
        login: follow(own.login, &old.login, new.login),
        blocked: follow(own.blocked, &old.blocked, new.blocked),
        open_paths: follow(own.open_paths, &old.open_paths, new.open_paths),
        preflights: follow(own.preflights, &old.preflights, new.preflights),
    }
}

/// Like `follow`, for each key separately.
pub fn follow_each<K: Ord, V: PartialEq>(
    mut own: BTreeMap<K, V>,
    old: &BTreeMap<K, V>,
    mut new: BTreeMap<K, V>,
) -> BTreeMap<K, V> {
    new.retain(|key, _| own.get(key) == old.get(key));
    own.retain(|key, value| old.get(key) != Some(value));
    merge(new, own)
}
