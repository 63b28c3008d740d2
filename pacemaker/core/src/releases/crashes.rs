//! Decides whether a release keeps crashing, and whether the release itself is the cause.
//!
//! It is not the cause if the release before it crashes too, or if a database was down. Workers and releases that are
//! not kept warm no longer run, so each switch records how the old release's types ran until then.

use std::collections::BTreeSet;

use common::application::{InstanceTypeSpec, ServiceSpec};
use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use common::instance::InstanceState;
use common::time::Timestamp;

use crate::lookups::copies;
use crate::records::applications::{Application, Version};
use crate::records::instances::Instance;
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::transition::Transition;

/// The number of tolerated restarts, because even good versions crash once.
const RESTARTS_TOLERATED: u32 = 1;

/// The failure of a type that gets requests, and whose instances all keep crashing. None if each of these types has a
/// stable instance.
pub fn crash_reason(state: &State, version: &Version) -> Option<String> {
    version.types().filter(|spec| !spec.standalone).find_map(|spec| type_crash_reason(state, version, spec))
}

/// Like [`crash_reason`], for the workers that a rollback to `previous` would repair: they ran well in that version,
/// and have changed since.
pub(super) fn worker_crash_reason(state: &State, version: &Version, previous: &Version) -> Option<String> {
    version
        .types()
        .filter(|spec| spec.standalone)
        .filter(|spec| previous.stable_types.contains(&spec.name) && !previous.untouched.contains(&spec.name))
        .find_map(|spec| {
            let reason = type_crash_reason(state, version, spec)?;
            Some(truncate_message(&format!("the worker `{}` kept crashing: {reason}", spec.name)))
        })
}

fn type_crash_reason(state: &State, version: &Version, spec: &InstanceTypeSpec) -> Option<String> {
    if version.quantity(&spec.name) == 0 {
        return None;
    }

    let mut instances = state.assigned_of_type(version, spec).peekable();
    let first: &Instance = instances.peek()?;
    let failure = first.seen.failure.as_ref()?;
    let message = format!("instance {}: {}", first.id, failure.message);

    let is_crashing = |instance: &Instance| instance.seen.restarts > RESTARTS_TOLERATED;
    instances.all(is_crashing).then(|| truncate_message(&message))
}

/// The last output of the instance that has crashed most often. None if the protocol version cannot store it.
pub(super) fn crash_output(state: &State, version: &Version) -> Option<String> {
    if !state.follows(ReplayRule::CrashingWorkers) {
        return None;
    }

    let instance = state.instances_of(version).max_by_key(|instance| instance.seen.restarts)?;
    Some(instance.seen.failure.as_ref()?.output_tail.clone())
}

/// True if no instance of a version was restarted recently.
pub fn has_stayed_up(state: &State, application: &Application, version: VersionNumber) -> bool {
    if !state.follows(ReplayRule::RestartsDuringWatch) {
        return true;
    }

    let Some(version) = application.versions.get(&version) else { return true };
    state.instances_of(version).all(|instance| instance.seen.restarts == 0)
}

/// True if every type of a replaced version that got requests ran well until the switch.
pub(super) fn has_served_well(version: &Version) -> bool {
    version
        .types()
        .filter(|spec| !spec.standalone && version.quantity(&spec.name) > 0)
        .all(|spec| version.stable_types.contains(&spec.name))
}

/// Records which types of the current version run well, before a switch stops them.
pub(crate) fn record_stable_types(change: &mut Transition<'_>, id: ApplicationId) {
    let state = &*change.state;
    if !state.follows(ReplayRule::CrashingWorkers) {
        return;
    }
    let Some(current) = state.applications.get(&id).and_then(Application::current_version) else { return };

    let number = current.number;
    let stable_types: BTreeSet<InstanceTypeName> = state
        .instances_of(current)
        .filter(|instance| instance.seen.state == InstanceState::Running)
        .filter(|instance| instance.seen.restarts <= RESTARTS_TOLERATED)
        .map(|instance| instance.instance_type.clone())
        .collect();
    if let Some(version) = change.version(id, number) {
        version.stable_types = stable_types;
    }
}

/// True if a managed database of the current version is down, or was down at any time after `since`.
///
/// An outage that has ended counts too, because the restarts that it caused are still counted.
pub(super) fn has_service_failed(state: &State, application: &Application, since: Timestamp) -> bool {
    let has_failed = |service: &ServiceSpec| {
        let (owner, name) = match application.borrowed.get(&service.name) {
            Some(origin) => (origin.application, &origin.service),
            None => (application.id, &service.name),
        };
        let server = state.server_of(owner, name);
        server.is_some_and(|server| has_primary_failed(state, server, since)) || copies::is_dropped(state, owner, name)
    };

    application.current_services().any(has_failed) || has_own_server_failed(state, application, since)
}

/// Like [`has_service_failed`], for a private image that the current version has left running, such as the database
/// of a compose file.
fn has_own_server_failed(state: &State, application: &Application, since: Timestamp) -> bool {
    let Some(current) = application.current_version() else { return false };

    current
        .types()
        .filter(|spec| application.is_private_server(current, spec))
        .flat_map(|spec| state.assigned_of_type(current, spec))
        .any(|instance| current.adopted.contains_key(&instance.id) && !has_run_since(instance, since))
}

fn has_primary_failed(state: &State, server: &Application, since: Timestamp) -> bool {
    !state
        .instances_of_application(server)
        .filter(|instance| server.data_node.is_none_or(|node| node == instance.node))
        .any(|instance| has_run_since(instance, since))
}

/// True if an instance has run without interruption after `since`.
fn has_run_since(instance: &Instance, since: Timestamp) -> bool {
    instance.seen.state == InstanceState::Running && instance.since <= since
}
