//! The previous version, which stays warm for a while after a switch, for an instant rollback.

use common::api::VersionState;
use common::id::{ApplicationId, VersionNumber};
use common::time::Timestamp;

use crate::jobs::lifecycle::is_busy_with;
use crate::limits::REGISTERED_VERSIONS_KEPT;
use crate::records::applications::{VersionGoal, Warm};
use crate::records::outcome::{Rejection, stale};
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::transition::Transition;

/// Keeps the previous version warm, and stops the version that was warm before it. After a restart or a safe
/// update, the old processes are stopped instead, and the warm version stays.
pub(crate) fn retire_previous_version(change: &mut Transition<'_>, id: ApplicationId) {
    let until = change.now().after(change.state.settings().watch_window);
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let Some(switch) = application.switch else {
        return;
    };
    let warm = application.warm;
    let is_safe_update = change.state.running_job(application).is_some_and(|record| record.job.is_safe_update());

    if let Some(from) = switch.from
        && (application.is_restart(switch) || is_safe_update)
    {
        set_version_goal(change, id, from, VersionGoal::Registered);
        set_version_state(change, id, from, VersionState::Ready);
        deregister_old_versions(change, id);
        return;
    }

    if warm.is_some_and(|warm| Some(warm.version) != switch.from) {
        stop_warm(change, id);
    }
    if let Some(application) = change.application(id) {
        application.warm = switch.from.map(|version| Warm { version, until });
    }
    deregister_old_versions(change, id);
}

/// Ends the watch window.
pub(crate) fn end_warm(
    change: &mut Transition<'_>,
    id: ApplicationId,
    version: VersionNumber,
    until: Timestamp,
) -> Result<(), Rejection> {
    let expected = Warm { version, until };
    let Some(application) = change.state.applications.get(&id) else {
        return Err(stale(format!("there is no application {id}")));
    };
    if application.warm != Some(expected) || is_busy_with(change.state, application, version) {
        return Err(stale(format!("release {version} is not warm until then")));
    }

    stop_warm(change, id);
    deregister_old_versions(change, id);
    Ok(())
}

/// Stops the warm version.
pub(crate) fn stop_warm(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(warm) = change.application(id).and_then(|application| application.warm.take()) else {
        return;
    };
    set_version_goal(change, id, warm.version, VersionGoal::Registered);
    set_version_state(change, id, warm.version, VersionState::Ready);
}

pub(crate) fn forget_warm(change: &mut Transition<'_>, id: ApplicationId, version: VersionNumber) {
    if let Some(application) = change.application(id)
        && application.warm.map(|warm| warm.version) == Some(version)
    {
        application.warm = None;
    }
}

/// Deregisters old stopped versions that will hardly be started again, which frees their disk space.
fn deregister_old_versions(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.application(id) else {
        return;
    };

    // A version that a job is starting is also ready, but its goal is to run.
    let current = application.current;
    let previous = application.previous;
    let old_versions: Vec<VersionNumber> = application
        .versions
        .values()
        .rev()
        .filter(|version| version.state == VersionState::Ready && version.goal == VersionGoal::Registered)
        .map(|version| version.number)
        .filter(|number| Some(*number) != current && Some(*number) != previous)
        .skip(REGISTERED_VERSIONS_KEPT)
        .collect();

    for number in old_versions {
        if let Some(version) = application.versions.get_mut(&number) {
            version.goal = VersionGoal::Absent;
            version.state = VersionState::Prepared;
        }
    }
}
