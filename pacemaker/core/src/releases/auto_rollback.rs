//! Automatic rollback of a new version that keeps crashing, as long as the previous version is warm.
//!
//! A start check only covers the first seconds of a process. This module covers later crashes: if every instance of a
//! type that gets requests has been restarted repeatedly, the previous version becomes current again. A version that
//! was restored in this way is never rolled back itself, so that two bad versions do not alternate.
//!
//! If the previous version was also restarted, the cause is something else, such as a database that starts later than
//! its applications after a power cut.

use common::application::InstanceTypeSpec;
use common::id::{ApplicationId, VersionNumber};
use common::job::JobKind;
use common::protocol::Feature;

use crate::instances::progress::{Level, has_reached};
use crate::records::applications::{Application, Version, VersionTarget};
use crate::records::instances::Instance;
use crate::records::outcome::{Rejection, stale};
use crate::records::users::PLATFORM;
use crate::releases::versions;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The number of tolerated restarts, because even good versions crash once.
const RESTARTS_TOLERATED: u32 = 1;

/// The version to roll back to, and the reason.
pub fn due_rollback(state: &State, application: &Application) -> Option<(VersionNumber, String)> {
    let current = application.current_version()?;
    let previous = application.warm?.version;
    let is_possible = state.supports(Feature::AutomaticRollbacks)
        && application.busy_with().is_none()
        && previous < current.number
        && has_reached(state, application, previous, Level::Healthy)
        && has_stayed_up(state, application, previous);
    if !is_possible {
        return None;
    }

    let reason = crash_reason(state, current)?;
    if would_reopen(state, current, application.versions.get(&previous)?) {
        return None;
    }

    Some((previous, reason))
}

/// True if an earlier release would reopen a type or a TCP port that the current release has closed.
pub(crate) fn would_reopen(state: &State, current: &Version, earlier: &Version) -> bool {
    let is_closed = |spec: &InstanceTypeSpec| {
        current.instance_type(&spec.name).is_some_and(|current_spec| {
            !current_spec.is_public() || spec.rules.tcp.iter().any(|port| !current_spec.rules.tcp.contains(port))
        })
    };
    state.supports(Feature::RestrictedRollbacks) && earlier.types().any(|spec| spec.is_public() && is_closed(spec))
}

/// True if no instance of a version was restarted recently.
pub fn has_stayed_up(state: &State, application: &Application, version: VersionNumber) -> bool {
    if !state.supports(Feature::RestartsDuringWatch) {
        return true;
    }

    let Some(version) = application.versions.get(&version) else { return true };
    state.instances_of(version).all(|instance| instance.seen.restarts == 0)
}

/// The failure of a type whose instances all keep crashing. None if each type has a stable instance.
pub fn crash_reason(state: &State, version: &Version) -> Option<String> {
    version.types().filter(|spec| !spec.standalone && version.quantity(&spec.name) > 0).find_map(|spec| {
        let mut instances = state.assigned_of_type(version, spec).peekable();
        let first: &Instance = instances.peek()?;
        let failure = first.seen.failure.as_ref()?;
        let message = format!("instance {}: {}", first.id, failure.message);

        let is_crashing = |instance: &Instance| instance.seen.restarts > RESTARTS_TOLERATED;
        instances.all(is_crashing).then(|| truncate_message(&message))
    })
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
        .and_then(|application| due_rollback(change.state, application));
    let Some((version, reason)) = rollback else {
        return Err(stale(format!("application {id} need not be rolled back")));
    };

    let target = VersionTarget::new(id, version);
    roll_back_automatically(change, from, target, reason)
}

/// Makes an earlier version current, because of a fault of the current version.
pub(crate) fn roll_back_automatically(
    change: &mut Transition<'_>,
    from: VersionNumber,
    target: VersionTarget,
    reason: String,
) -> Result<(), Rejection> {
    let previous_actor = change.author.replace(PLATFORM.to_owned());
    let started = versions::make_current(change, JobKind::Rollback, target);
    change.author = previous_actor;
    started?;

    if change.state.supports(Feature::RestrictedRollbacks) {
        keep_restrictions(change, from, target);
    }
    if let Some(version) = change.version(target.application, from) {
        version.auto_rollback_reason = Some(reason);
    }
    Ok(())
}
