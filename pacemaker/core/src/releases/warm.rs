//! The previous version after a switch: it stops, or it stays warm for an instant rollback.
//!
//! Its timers must not run next to those of its successor. So it stays warm only if it runs no code between requests,
//! or if its owner asks for that.

use common::api::VersionState;
use common::application::{InstanceTypeSpec, Program};
use common::id::{ApplicationId, VersionNumber};
use common::job::{Job, JobKind};
use common::manifest;
use common::protocol::Feature;
use common::time::{Span, Timestamp};

use crate::instances::progress::is_type_settled;
use crate::jobs::lifecycle::is_busy_with;
use crate::limits::REGISTERED_VERSIONS_KEPT;
use crate::records::applications::{Application, Switch, Version, VersionGoal, Warm};
use crate::records::outcome::{Rejection, stale};
use crate::releases::versions::{set_version_goal, set_version_state};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// How long a release that was started for a comparison runs once it is up: enough to fill its caches, and to compare
/// it twice.
pub const COMPARISON_PERIOD: Span = Span::seconds(30);

/// What happens to the version that a switch has replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retirement {
    /// It stays warm.
    Warm,
    /// It stops, and is started again if the new version crashes, fails or hangs.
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

    let previous = switch.from.and_then(|number| application.versions.get(&number));
    match (previous, application.versions.get(&switch.to)) {
        (Some(previous), Some(next)) if must_stop(state, previous, next) => Retirement::Fallback,
        _ => Retirement::Warm,
    }
}

/// True if a replaced version does not stay warm. The new version has its owner's latest choice.
fn must_stop(state: &State, previous: &Version, next: &Version) -> bool {
    if next.spec.stops_previous_release {
        return true;
    }

    state.supports(Feature::StoppedPreviousReleases)
        && previous.types().any(|spec| could_run_timers(previous, spec))
        && !manifest::keeps_warm(&next.manifest, &next.overrides)
}

/// True if a type of a warm version could run the application's code between requests.
fn could_run_timers(version: &Version, spec: &InstanceTypeSpec) -> bool {
    let stops_at_switch = spec.standalone || spec.exclusive;
    let has_instances = version.quantity(&spec.name) > 0 && !version.untouched.contains(&spec.name);
    // A PHP site is served from its files too, and runs code only during a request.
    let serves_files = spec.static_files.is_some() || matches!(spec.runtime.program, Program::Static { .. });

    has_instances && !stops_at_switch && !serves_files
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

/// The previous version and the end of its time, while it is warm or may be started again.
pub fn watched_previous(state: &State, application: &Application) -> Option<Warm> {
    if application.warm.is_some() || !state.supports(Feature::StoppedPreviousReleases) {
        return application.warm;
    }
    Some(Warm { version: application.previous?, until: application.fallback_until? })
}

/// When the leader stops the warm version, or ends the watch window of a stopped version.
pub fn warm_deadline(state: &State, application: &Application) -> Option<Timestamp> {
    let until = watched_previous(state, application)?.until;
    Some(comparison_end(state, application).map_or(until, |end| end.min(until)))
}

/// The release that runs only for a comparison. Only a release that the switch has stopped has `fallback_until`.
fn started_baseline(application: &Application) -> Option<&Version> {
    application.fallback_until?;
    application.versions.get(&application.warm?.version)
}

/// True while the instances of a started baseline have neither come up nor failed.
pub fn is_baseline_starting(state: &State, application: &Application) -> bool {
    started_baseline(application)
        .is_some_and(|baseline| baseline.types().any(|spec| !is_type_settled(state, application, baseline, spec)))
}

/// When a started baseline has run long enough. None while it is starting.
fn comparison_end(state: &State, application: &Application) -> Option<Timestamp> {
    let baseline = started_baseline(application)?;
    if is_baseline_starting(state, application) {
        return None;
    }

    let starts = application.baseline_starts.values().copied();
    let up_since = state.instances_of(baseline).map(|instance| instance.since).chain(starts).max()?;
    Some(up_since.after(COMPARISON_PERIOD))
}

/// Ends the watch window, or only the comparison for which the previous version was started.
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
    if watched_previous(change.state, application) != Some(expected) || is_busy_with(change.state, application, version)
    {
        return Err(stale(format!("release {version} is not warm until then")));
    }

    let remaining_window = if application.warm.is_some() { application.fallback_until } else { None };
    stop_warm(change, id);
    if let Some(application) = change.application(id) {
        application.fallback_until = remaining_window;
    }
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
