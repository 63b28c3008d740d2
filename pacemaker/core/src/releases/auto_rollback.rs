//! Automatic rollback of a new version that keeps crashing in the watch window after its switch.
//!
//! A start check only covers the first seconds of a process. This module covers later crashes: if every instance of a
//! type has been restarted repeatedly, the previous version becomes current again. A version that was restored in this
//! way is never rolled back itself, so that two bad versions do not alternate.
//!
//! If the previous version was also restarted, the cause is something else, such as a database that starts later than
//! its applications after a power cut. `crashes` has these rules.
//!
//! A rollback needs consent if it would bring back a secret, reopen access, or meet a migration that a rehearsal has
//! warned of. It is held, and only announced.

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, VersionNumber};
use common::job::JobKind;
use common::protocol::Feature;
use common::time::Timestamp;

use crate::instances::progress::{Level, has_reached};
use crate::lookups::verdicts;
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::outcome::{Outcome, Rejection, stale};
use crate::records::users::PLATFORM;
use crate::releases::{crashes, secrets, versions};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::transition::Transition;

/// The version to roll back to, and the reason.
pub fn due_rollback(state: &State, application: &Application, now: Timestamp) -> Option<(VersionNumber, String)> {
    if !state.follows(ReplayRule::AutomaticRollbacks) || application.busy_with().is_some() {
        return None;
    }

    let current = application.current_version()?;
    let (previous, window_end) = working_previous(state, application, now)?;
    if previous.number >= current.number || is_ruled_out(state, current, previous) {
        return None;
    }

    let reason =
        crashes::crash_reason(state, current).or_else(|| crashes::worker_crash_reason(state, current, previous))?;
    let switched = window_end.before(state.settings().watch_window);
    if state.follows(ReplayRule::CrashingWorkers) && crashes::has_service_failed(state, application, switched) {
        return None;
    }

    Some((previous.number, reason))
}

/// The previous version and the end of the watch window, while that lasts. None if the version does not work either.
fn working_previous<'a>(
    state: &State,
    application: &'a Application,
    now: Timestamp,
) -> Option<(&'a Version, Timestamp)> {
    if let Some(until) = application.fallback_until {
        let version = fallback_version(application)?;
        let has_crashed_again =
            application.warm.is_some() && !crashes::has_stayed_up(state, application, version.number);
        let works = crashes::has_served_well(version) && !has_crashed_again;
        return (works && now < until).then_some((version, until));
    }

    let warm = application.warm?;
    let version = application.versions.get(&warm.version)?;
    let works = has_reached(state, application, warm.version, Level::Healthy)
        && crashes::has_stayed_up(state, application, warm.version);
    works.then_some((version, warm.until))
}

/// The previous version that the last switch has stopped, if it can be started again.
pub(crate) fn fallback_version(application: &Application) -> Option<&Version> {
    application.fallback_until?;
    let version = application.versions.get(&application.previous?)?;

    // A rollback would create a deleted service again, without its data.
    let has_services = version.spec.services.is_empty() || version.credentials.is_some();
    has_services.then_some(version)
}

/// True if an earlier release would reopen a type or a TCP port that the current release has closed.
fn would_reopen(state: &State, current: &Version, earlier: &Version) -> bool {
    let is_closed = |spec: &InstanceTypeSpec| {
        current.instance_type(&spec.name).is_some_and(|current_spec| {
            !current_spec.is_public() || spec.rules.tcp.iter().any(|port| !current_spec.rules.tcp.contains(port))
        })
    };
    state.follows(ReplayRule::RestrictedRollbacks) && earlier.types().any(|spec| spec.is_public() && is_closed(spec))
}

/// True if a failure of the current release leads neither to a rollback nor to another announcement.
pub(crate) fn is_ruled_out(state: &State, current: &Version, earlier: &Version) -> bool {
    if state.supports(Feature::KeptSecrets) {
        current.held_rollback_reason.is_some()
    } else {
        would_reopen(state, current, earlier)
    }
}

/// True if only a user may go back to this release.
pub(crate) fn needs_consent(state: &State, target: VersionTarget) -> bool {
    let Some(application) = state.applications.get(&target.application) else { return false };
    let Some(current) = application.current_version() else { return false };
    let Some(earlier) = application.versions.get(&target.version) else { return false };

    let exposes = would_reopen(state, current, earlier) || secrets::would_revive(state, application, earlier);
    let meets_migration = verdicts::harmful_migration(application, earlier).is_some();
    (exposes && state.supports(Feature::KeptSecrets)) || (meets_migration && state.supports(Feature::RehearsalEvidence))
}

/// Gives a version the login and the addresses that the manifest of the crashing version requires.
fn keep_restrictions(change: &mut Transition<'_>, from: VersionNumber, target: VersionTarget) {
    let stricter_types =
        change.version(target.application, from).map(|version| version.spec.instance_types.clone()).unwrap_or_default();
    let Some(version) = change.version(target.application, target.version) else { return };

    for spec in version.spec.instance_types.iter_mut().filter(|spec| spec.is_public()) {
        // Any type may have taken the place of a type that was renamed.
        let is_renamed = stricter_types.iter().all(|stricter| stricter.name != spec.name);
        for stricter in stricter_types.iter().filter(|stricter| is_renamed || stricter.name == spec.name) {
            spec.rules.login |= stricter.rules.login;

            let networks = &spec.rules.networks;
            let stricter_networks = &stricter.rules.networks;
            let is_narrower = !networks.is_empty()
                && networks.iter().all(|network| stricter_networks.iter().any(|range| range.covers(network)));
            if !stricter_networks.is_empty() && !is_narrower {
                spec.rules.networks.clone_from(stricter_networks);
            }
        }
    }
}

/// Rolls back if there is still a reason to.
pub(crate) fn roll_back(change: &mut Transition<'_>, id: ApplicationId, from: VersionNumber) -> Result<(), Rejection> {
    let rollback = change
        .state
        .applications
        .get(&id)
        .filter(|application| application.current == Some(from))
        .and_then(|application| due_rollback(change.state, application, change.now()));
    let Some((version, reason)) = rollback else {
        return Err(stale(format!("application {id} need not be rolled back")));
    };

    let crashing = change.state.applications.get(&id).and_then(Application::current_version);
    let output = crashing.and_then(|crashing| crashes::crash_output(change.state, crashing));
    roll_back_automatically(change, from, VersionTarget::new(id, version), reason)?;
    if let Some(crashing) = change.version(id, from) {
        crashing.crash_output = output;
    }
    Ok(())
}

/// Makes an earlier version current, because of a fault of the current version, unless that needs consent.
pub(crate) fn roll_back_automatically(
    change: &mut Transition<'_>,
    from: VersionNumber,
    target: VersionTarget,
    reason: String,
) -> Result<(), Rejection> {
    if needs_consent(change.state, target) {
        if let Some(version) = change.version(target.application, from) {
            version.held_rollback_reason = Some(reason);
        }
        return Ok(());
    }

    let previous_actor = change.author.replace(PLATFORM.to_owned());
    let started = versions::make_current(change, JobKind::Rollback, target);
    change.author = previous_actor;
    // To keep the current secrets, a new release may repeat the target.
    let restored = if let Outcome::Job { version, .. } = started? { version } else { target.version };

    if change.state.follows(ReplayRule::RestrictedRollbacks) {
        keep_restrictions(change, from, VersionTarget::new(target.application, restored));
    }
    if let Some(version) = change.version(target.application, from) {
        version.auto_rollback_reason = Some(reason);
    }

    // If the stopped version does not start again, another attempt would not help.
    if let Some(application) = change.application(target.application) {
        application.fallback_until = None;
    }
    Ok(())
}
