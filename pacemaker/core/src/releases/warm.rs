//! The previous version after a switch: it stays warm for a while, for an instant rollback, or it stops.

use common::api::VersionState;
use common::id::{ApplicationId, VersionNumber};
use common::job::{Job, JobKind};
use common::time::Timestamp;

use crate::jobs::lifecycle::is_busy_with;
use crate::limits::REGISTERED_VERSIONS_KEPT;
use crate::records::applications::{Application, Switch, VersionGoal, Warm};
use crate::records::outcome::{Rejection, stale};
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// What happens to the version that a switch has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retirement {
    /// It stays warm.
    Warm,
    /// It stops, because the new version asks for that. It is started again if the new version keeps crashing.
    Fallback,
    /// It stops, because the switch has rolled it back.
    Rejected,
    /// It stops after a restart or a safe update. The version that was warm before stays warm.
    Superseded,
}

fn retirement_of(state: &State, application: &Application, switch: Switch) -> Retirement {
    let job = state.running_job(application).map(|record| &record.job);
    let is_safe_update = job.is_some_and(Job::is_safe_update);
    if switch.from.is_some() && (application.is_restart(switch) || is_safe_update) {
        return Retirement::Superseded;
    }

    // A rollback to a named release is a promotion.
    let is_rollback = job.is_some_and(|job| job.kind == JobKind::Rollback) || switch.from > Some(switch.to);
    if is_rollback && state.follows(ReplayRule::WorkerRollbacks) {
        return Retirement::Rejected;
    }

    let stops_previous = application.versions.get(&switch.to).is_some_and(|next| next.spec.stops_previous_release);
    if stops_previous && switch.from.is_some() { Retirement::Fallback } else { Retirement::Warm }
}

/// Keeps the version that a switch has replaced warm, or stops it. Its instances finish their requests first.
pub(crate) fn retire_previous_version(change: &mut Transition<'_>, id: ApplicationId) {
    let until = change.now().after(change.state.settings().watch_window);
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let Some(switch) = application.switch else {
        return;
    };
    let retirement = retirement_of(change.state, application, switch);

    let is_other_warm = application.warm.is_some_and(|warm| Some(warm.version) != switch.from);
    if retirement != Retirement::Superseded {
        if is_other_warm {
            stop_warm(change, id);
        }
        if let Some(application) = change.application(id) {
            let warm = switch.from.map(|version| Warm { version, until });
            application.warm = if retirement == Retirement::Warm { warm } else { None };
            application.fallback_until = (retirement == Retirement::Fallback).then_some(until);
        }
    }

    if retirement != Retirement::Warm
        && let Some(from) = switch.from
    {
        stop_version(change, id, from);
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

/// Stops the warm version. No automatic rollback returns to the previous version afterwards.
pub(crate) fn stop_warm(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.application(id) else {
        return;
    };

    application.fallback_until = None;
    if let Some(warm) = application.warm.take() {
        stop_version(change, id, warm.version);
    }
}

fn stop_version(change: &mut Transition<'_>, id: ApplicationId, version: VersionNumber) {
    set_version_goal(change, id, version, VersionGoal::Registered);
    set_version_state(change, id, version, VersionState::Ready);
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
