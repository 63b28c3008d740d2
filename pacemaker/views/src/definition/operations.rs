//! The operations on a definition that the proposer carries out: promoting, publishing, following and undeleting.
//!
//! None of them uses `..`, so each must say what it does with a new field.

use common::id::HostPattern;
use pacemaker_core::definition::operations::{add_services, follow_access, follow_each, merge, merge_variables, union};
use pacemaker_core::records::definitions::Definition;

/// The definition that is ready for the code of another workspace, which an ordinary deployment then brings.
#[must_use]
pub(crate) fn promoted(definition: Definition, original: Definition) -> Definition {
    let is_new = definition.code.is_none();
    Definition {
        code: definition.code,
        overrides: if is_new { merge(original.overrides, definition.overrides) } else { definition.overrides },
        variables: definition.variables,
        quantities: definition.quantities,
        services: if is_new { add_services(definition.services, original.services) } else { definition.services },
        keep: union(definition.keep, original.keep),
        domains: definition.domains,
        access: definition.access,
        maintenance: definition.maintenance,
        error_pages: definition.error_pages,
        crons: definition.crons,
        drains: definition.drains,
        channels: definition.channels,
        repository: definition.repository,
        previews: definition.previews,
        stopped: definition.stopped,
    }
}

/// The definition after `original` was published over it. Its own settings win.
#[must_use]
pub fn published(definition: Definition, original: Definition) -> Definition {
    let has_rules = definition.code.is_some() || definition.access.is_private();
    Definition {
        code: original.code,
        overrides: merge(original.overrides, definition.overrides),
        variables: merge_variables(original.variables, definition.variables),
        quantities: merge(original.quantities, definition.quantities),
        services: add_services(definition.services, original.services),
        keep: union(definition.keep, original.keep),
        // The original's domains follow when the data is complete.
        domains: definition.domains,
        access: if has_rules { definition.access } else { original.access },
        maintenance: definition.maintenance,
        error_pages: merge(original.error_pages, definition.error_pages),
        crons: merge(original.crons, definition.crons),
        drains: union(definition.drains, original.drains),
        channels: union(definition.channels, original.channels),
        // A push must not reach the published application unreviewed.
        repository: definition.repository,
        previews: definition.previews,
        stopped: None,
    }
}

/// A preview after the definition from its original has changed from `old` to `new`. The preview's own changes win.
#[must_use]
pub(crate) fn following(definition: Definition, old: &Definition, new: Definition) -> Definition {
    Definition {
        code: definition.code,
        overrides: follow_each(definition.overrides, &old.overrides, new.overrides),
        variables: follow_each(definition.variables, &old.variables, new.variables),
        quantities: definition.quantities,
        services: add_services(definition.services, new.services),
        keep: union(definition.keep, new.keep),
        domains: definition.domains,
        access: follow_access(definition.access, &old.access, new.access),
        maintenance: definition.maintenance,
        error_pages: follow_each(definition.error_pages, &old.error_pages, new.error_pages),
        crons: definition.crons,
        drains: definition.drains,
        channels: definition.channels,
        repository: definition.repository,
        previews: definition.previews,
        stopped: definition.stopped,
    }
}

/// The definition used to restore a deleted application.
#[must_use]
pub(crate) fn undeleted(definition: Definition, is_free: impl Fn(&HostPattern) -> bool) -> Definition {
    Definition {
        code: definition.code,
        overrides: definition.overrides,
        variables: definition.variables,
        quantities: definition.quantities,
        services: add_services(Vec::new(), definition.services),
        keep: definition.keep,
        domains: definition.domains.into_iter().filter(|(name, _)| is_free(name)).collect(),
        access: definition.access,
        maintenance: definition.maintenance,
        error_pages: definition.error_pages,
        crons: definition.crons,
        drains: definition.drains,
        channels: definition.channels,
        repository: definition.repository,
        previews: definition.previews,
        stopped: definition.stopped,
    }
}
