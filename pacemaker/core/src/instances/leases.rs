//! The leases of exclusive instances: which instances have a lease, and when a replacement may start.

use common::application::InstanceTypeSpec;
use common::fence::FENCE_GRACE;
use common::instance::InstanceState;
use common::time::{Span, Timestamp};

use crate::instances::desired::DesiredInstance;
use crate::instances::desired_state::desired_state;
use crate::records::applications::Version;
use crate::records::instances::Instance;
use crate::replay::ReplayRule;
use crate::state::State;

/// True for an instance that stops when its node has no contact with any pacemaker.
pub(crate) fn is_leased(state: &State, instance: &Instance) -> bool {
    type_of(state, instance).is_some_and(|(version, spec)| needs_lease(state, version, spec))
}

/// The version and the type of an instance.
pub fn type_of<'a>(state: &'a State, instance: &Instance) -> Option<(&'a Version, &'a InstanceTypeSpec)> {
    let application = state.applications.get(&instance.application)?;
    let version = application.versions.get(&instance.version)?;
    Some((version, version.instance_type(&instance.instance_type)?))
}

/// True if instances of a type stop when their node has no contact with any pacemaker, so that another node may
/// start a successor. If a version has directories, no other node has its files, so its instances need no lease.
pub fn needs_lease(state: &State, version: &Version, spec: &InstanceTypeSpec) -> bool {
    let has_files = state.follows(ReplayRule::Leases) && version.directories().next().is_some();
    spec.exclusive && (spec.leased || !has_files)
}

/// Until when a lost instance may have a process, if it has a lease. Without a lease, this is unknown.
///
/// A lease ends one TTL after the last report that was acknowledged, by the node's own clock. The shim kills the
/// process that holds the lease at most [`FENCE_GRACE`] later, with or without a heart. No report is acknowledged
/// after the silence, the decision to stop the instance, and the time from which the present leader counts
/// (`counted_from`), so the wait begins with the latest of these three. The silence itself has already lasted one
/// TTL. This margin between the end of one instance and the start of the next allows for clocks that differ and a
/// kernel that is slow to kill.
pub fn may_still_run_until(state: &State, instance: &Instance, counted_from: Timestamp) -> Option<Timestamp> {
    if instance.quiet || instance.seen.state != InstanceState::Lost {
        return None;
    }

    let (version, spec) = type_of(state, instance)?;
    let ttl = state.settings().node_ttl;
    let wait = Span(ttl.0.saturating_add(spec.stop.grace.min(FENCE_GRACE).0));
    let begins = instance.since.max(instance.goal_at).max(counted_from);
    needs_lease(state, version, spec).then(|| begins.after(wait))
}

/// True if no other instance of the same exclusive type can have an unwanted process: neither an instance of
/// another version, nor an instance of the same version that should be removed.
pub fn may_start(state: &State, instance: &Instance) -> bool {
    let Some(application) = state.applications.get(&instance.application) else {
        return false;
    };

    // The servers of a database with a standby fence each other, but servers on the same node share their data.
    if application.replication.is_some() {
        return !state.follows(ReplayRule::MinorUpdates)
            || state
                .instances_of_application(application)
                .all(|other| other.node != instance.node || other.assigned || other.quiet);
    }

    let is_exclusive =
        |version: &Version| version.instance_type(&instance.instance_type).is_some_and(|spec| spec.exclusive);
    if !application.versions.get(&instance.version).is_some_and(is_exclusive) {
        return true;
    }

    application.exclusive_owner == Some(instance.version)
        && application
            .versions
            .values()
            .filter(|version| is_exclusive(version))
            .flat_map(|version| &version.instances)
            .filter_map(|other| state.instances.get(other))
            .filter(|other| other.instance_type == instance.instance_type)
            .filter(|other| {
                other.version != instance.version || desired_state(state, other) != DesiredInstance::Running
            })
            .all(|other| other.quiet)
}
