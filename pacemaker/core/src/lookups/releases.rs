//! Checks whether a release can be added or dropped, and finds the instance types that it leaves untouched.

use std::collections::BTreeSet;

use common::application::image::Readiness;
use common::digest::Digest;
use common::id::{ApplicationId, InstanceTypeName};

use crate::limits::CRONS_MAX;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::state::State;

/// Refuses a version that would exceed the number of crons per cell.
pub(crate) fn check_crons(state: &State, existing: Option<&Application>, wanted: usize) -> Result<(), Rejection> {
    let all_crons = usize::try_from(state.cron_index.crons).unwrap_or(usize::MAX);
    let current = existing.map_or(0, |application| application.crons.len());
    let total = all_crons.saturating_sub(current).saturating_add(wanted.max(current));
    if wanted > 0 && total > CRONS_MAX {
        return Err(RejectionCode::LimitExceeded
            .with(format!("the cluster would have more than {CRONS_MAX} crons, which is the limit")));
    }
    Ok(())
}

/// True if nothing refers to a version, so its record may be dropped.
pub(crate) fn is_removable(application: &Application, version: &Version) -> bool {
    let number = Some(version.number);
    version.instances.is_empty()
        && version.goal == VersionGoal::Absent
        && application.current != number
        && application.previous != number
        && application
            .versions
            .values()
            .flat_map(|release| release.adopted.values())
            .all(|origin| *origin != version.number)
        && application.warm.map(|warm| warm.version) != number
        && !application.is_kept_for_point(version.number)
        && application.crons.values().flat_map(|cron| cron.commands.values()).all(|used| *used != version.number)
}

/// The refusal for a package that does not exist, or that the user may not use.
pub fn no_package(digest: &Digest) -> Rejection {
    RejectionCode::PackageNotFound.with(format!("package {digest} is not in the store: upload it first"))
}

/// The current version as the end of a sentence in the audit log.
pub(crate) fn describe_current(state: &State, application: ApplicationId) -> String {
    let current = state.applications.get(&application).and_then(|application| application.current);
    current.map_or_else(String::new, |current| format!("; release {current} was current"))
}

/// The types whose instances a version can take over from the current one.
pub fn untouched_types(state: &State, current: &Version, next: &Version) -> BTreeSet<InstanceTypeName> {
    let is_restart = next.is_restart();
    if !state.follows(ReplayRule::UntouchedTypes) || is_restart || !next.has_surroundings_of(current) {
        return BTreeSet::new();
    }

    let types = &next.spec.instance_types;
    let mut untouched: BTreeSet<_> =
        types.iter().filter(|spec| next.runs_like(current, spec)).map(|spec| spec.name.clone()).collect();

    // A release that changes nothing was made to replace the processes.
    if untouched.len() == types.len() && next.overrides == current.overrides {
        untouched.clear();
    }

    // A migration runs once in each release.
    for spec in types {
        if spec.runtime.image().is_some_and(|image| image.container.ready == Readiness::Completed) {
            untouched.remove(&spec.name);
        }
    }

    let restarted = state.instances_of(current).filter(|instance| instance.seen.restarts > 0);
    for instance in state.instances_of(next).chain(restarted) {
        untouched.remove(&instance.instance_type);
    }

    untouched
}
