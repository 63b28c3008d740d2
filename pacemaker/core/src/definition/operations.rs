//! The operations on a definition. None of them uses `..`, so each must say what it does with a new field.

use std::collections::BTreeMap;

use common::application::ServiceSpec;
use common::id::HostPattern;
use common::manifest::service::ATTACHED;

use super::{variable_name, variables_of};
use crate::records::applications::Version;
use crate::records::definitions::{Definition, Previews, Variables};
use crate::records::rules::AccessRules;

impl Definition {
    /// The definition with another of its releases, with the settings and quantities of that release.
    #[must_use]
    pub fn rolled_back(self, release: &Version) -> Self {
        Self {
            code: Some(release.code()),
            overrides: release.overrides.clone(),
            variables: variables_of(&release.settings),
            quantities: release.quantities.clone(),
            services: self.services,
            keep: self.keep,
            domains: self.domains,
            access: self.access,
            maintenance: self.maintenance,
            error_pages: self.error_pages,
            crons: self.crons,
            drains: self.drains,
            channels: self.channels,
            repository: self.repository,
            previews: self.previews,
            stopped: self.stopped,
        }
    }

    /// The definition that is ready for the code of another workspace, which an ordinary deployment then brings.
    #[must_use]
    pub fn promoted(self, original: Self) -> Self {
        let is_new = self.code.is_none();
        Self {
            code: self.code,
            overrides: if is_new { merge(original.overrides, self.overrides) } else { self.overrides },
            variables: self.variables,
            quantities: self.quantities,
            services: if is_new { add_services(self.services, original.services) } else { self.services },
            keep: union(self.keep, original.keep),
            domains: self.domains,
            access: self.access,
            maintenance: self.maintenance,
            error_pages: self.error_pages,
            crons: self.crons,
            drains: self.drains,
            channels: self.channels,
            repository: self.repository,
            previews: self.previews,
            stopped: self.stopped,
        }
    }

    /// The definition after `original` was published over it. Its own settings win.
    #[must_use]
    pub fn published(self, original: Self) -> Self {
        let has_rules = self.code.is_some() || self.access.is_private();
        Self {
            code: original.code,
            overrides: merge(original.overrides, self.overrides),
            variables: merge_variables(original.variables, self.variables),
            quantities: merge(original.quantities, self.quantities),
            services: add_services(self.services, original.services),
            keep: union(self.keep, original.keep),
            // The original's domains follow when the data is complete.
            domains: self.domains,
            access: if has_rules { self.access } else { original.access },
            maintenance: self.maintenance,
            error_pages: merge(original.error_pages, self.error_pages),
            crons: merge(original.crons, self.crons),
            drains: union(self.drains, original.drains),
            channels: union(self.channels, original.channels),
            // A push must not reach the published application unreviewed.
            repository: self.repository,
            previews: self.previews,
            stopped: None,
        }
    }

    /// The definition that previews get from their original.
    #[must_use]
    pub fn previewed(self) -> Self {
        let is_private = self.repository.is_some_and(|repository| repository.has_private_previews);
        Self {
            code: None,
            overrides: self.overrides,
            variables: merge_variables(self.variables, self.previews.variables),
            quantities: BTreeMap::new(),
            services: add_services(Vec::new(), self.services),
            keep: self.keep,
            domains: BTreeMap::new(),
            access: AccessRules { login: self.access.login || is_private, ..self.access },
            maintenance: None,
            error_pages: self.error_pages,
            crons: BTreeMap::new(),
            drains: Vec::new(),
            channels: Vec::new(),
            repository: None,
            previews: Previews::default(),
            stopped: None,
        }
    }

    /// A preview after the definition from its original has changed from `old` to `new`. The preview's own changes win.
    #[must_use]
    pub fn following(self, old: &Self, new: Self) -> Self {
        Self {
            code: self.code,
            overrides: follow_each(self.overrides, &old.overrides, new.overrides),
            variables: follow_each(self.variables, &old.variables, new.variables),
            quantities: self.quantities,
            services: add_services(self.services, new.services),
            keep: union(self.keep, new.keep),
            domains: self.domains,
            access: follow_access(self.access, &old.access, new.access),
            maintenance: self.maintenance,
            error_pages: follow_each(self.error_pages, &old.error_pages, new.error_pages),
            crons: self.crons,
            drains: self.drains,
            channels: self.channels,
            repository: self.repository,
            previews: self.previews,
            stopped: self.stopped,
        }
    }

    /// This definition, plus the changes that users made to rules while a job ran. Those changes turned `old` into
    /// `present`.
    #[must_use]
    pub(crate) fn with_changes(self, old: &Self, present: Self) -> Self {
        Self {
            code: self.code,
            overrides: self.overrides,
            variables: self.variables,
            quantities: self.quantities,
            services: self.services,
            keep: self.keep,
            domains: follow_each(present.domains, &old.domains, self.domains),
            access: follow_access(present.access, &old.access, self.access),
            maintenance: follow(present.maintenance, &old.maintenance, self.maintenance),
            error_pages: follow_each(present.error_pages, &old.error_pages, self.error_pages),
            crons: follow_each(present.crons, &old.crons, self.crons),
            drains: follow(present.drains, &old.drains, self.drains),
            channels: follow(present.channels, &old.channels, self.channels),
            repository: follow(present.repository, &old.repository, self.repository),
            previews: follow(present.previews, &old.previews, self.previews),
            stopped: self.stopped,
        }
    }

    /// The definition used to restore a deleted application.
    #[must_use]
    pub fn undeleted(self, is_free: impl Fn(&HostPattern) -> bool) -> Self {
        Self {
            code: self.code,
            overrides: self.overrides,
            variables: self.variables,
            quantities: self.quantities,
            services: add_services(Vec::new(), self.services),
            keep: self.keep,
            domains: self.domains.into_iter().filter(|(name, _)| is_free(name)).collect(),
            access: self.access,
            maintenance: self.maintenance,
            error_pages: self.error_pages,
            crons: self.crons,
            drains: self.drains,
            channels: self.channels,
            repository: self.repository,
            previews: self.previews,
            stopped: self.stopped,
        }
    }
}

pub(super) fn merge<K: Ord, V>(mut weaker: BTreeMap<K, V>, stronger: BTreeMap<K, V>) -> BTreeMap<K, V> {
    weaker.extend(stronger);
    weaker
}

/// A stronger variable also replaces the weaker variables of its name for single types, which would override it.
fn merge_variables(mut weaker: Variables, stronger: Variables) -> Variables {
    weaker.retain(|key, _| stronger.keys().all(|other| variable_name(other) != variable_name(key)));
    merge(weaker, stronger)
}

pub(super) fn union<T: PartialEq>(mut own: Vec<T>, mut others: Vec<T>) -> Vec<T> {
    others.retain(|item| !own.contains(item));
    own.extend(others);
    own
}

/// Leaves out the services of other applications, because using one needs a role for its owner.
fn add_services(own: Vec<ServiceSpec>, mut others: Vec<ServiceSpec>) -> Vec<ServiceSpec> {
    others.retain(|service| {
        service.plugin.as_str() != ATTACHED && own.iter().all(|existing| existing.name != service.name)
    });
    union(own, others)
}

/// Takes the `new` value, unless `own` has been changed from the `old` value.
fn follow<T: PartialEq>(own: T, old: &T, new: T) -> T {
    if own == *old { new } else { own }
}

fn follow_access(own: AccessRules, old: &AccessRules, new: AccessRules) -> AccessRules {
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
fn follow_each<K: Ord, V: PartialEq>(
    mut own: BTreeMap<K, V>,
    old: &BTreeMap<K, V>,
    mut new: BTreeMap<K, V>,
) -> BTreeMap<K, V> {
    new.retain(|key, _| own.get(key) == old.get(key));
    own.retain(|key, value| old.get(key) != Some(value));
    merge(new, own)
}
