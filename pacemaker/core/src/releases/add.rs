//! Adds a version to the state, and drops old versions that are no longer needed.

use std::collections::BTreeSet;

use common::application::ServiceSpec;
use common::id::{ApplicationId, VersionNumber};

use crate::limits::VERSIONS_PER_APPLICATION_MAX;
use crate::lookups::releases::is_removable;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::replay::ReplayRule;
use crate::routes::claims::release_claims;
use crate::transition::Transition;

/// Adds a new version to the state, with its application and the names that they claim.
pub(crate) fn add_version(
    change: &mut Transition<'_>,
    application: Application,
    version: Version,
    claimed: BTreeSet<String>,
) -> VersionTarget {
    let target = VersionTarget::new(application.id, version.number);
    let id = application.id;
    let counters = &mut change.state.counters;
    counters.application = counters.application.max(id.0);
    counters.version = version.id.0;
    let hostnames = application.preview_records.hostnames.values().copied();
    counters.preview_hostname = hostnames.fold(counters.preview_hostname, u64::max);

    change.touch_application(id);
    change.state.applications.insert(id, application);
    if let Some(application) = change.application(id) {
        application.versions.insert(version.number, version);
        application.expires = None;
    }

    for name in claimed {
        change.state.claims.insert(name, id);
    }

    prune_versions(change, id);
    target
}

/// Drops the oldest unreferenced versions beyond the limit.
fn prune_versions(change: &mut Transition<'_>, id: ApplicationId) {
    let protocol = change.state.protocol;
    let Some(application) = change.application(id) else {
        return;
    };

    let newest = VersionNumber(application.last_version);
    while application.versions.len() > VERSIONS_PER_APPLICATION_MAX {
        // Restarts go first: unlike other changes of settings, they contain nothing that a user made.
        let removable = application
            .versions
            .values()
            .filter(|version| version.number != newest && is_removable(application, version))
            .filter(|version| !ReplayRule::RetainedServices.applies_in(protocol) || !is_last_user(application, version))
            .min_by_key(|version| {
                let is_restart = version.repeats.is_some() && version.change.is_none();
                (!is_restart, version.number)
            })
            .map(|version| version.number);
        let Some(number) = removable else {
            break;
        };
        application.versions.remove(&number);
    }

    release_claims(change, id);
}

/// True if no later version has the credentials of one of this version's services, which backups and exports need.
pub(crate) fn is_last_user(application: &Application, version: &Version) -> bool {
    let is_last = |service: &ServiceSpec| {
        let last = application.versions.values().rfind(|release| {
            release.credentials.as_ref().is_some_and(|credentials| credentials.contains_key(service.name.as_str()))
        });
        service.has_data() && last.is_some_and(|last| last.number == version.number)
    };

    application.services.iter().any(is_last)
}
