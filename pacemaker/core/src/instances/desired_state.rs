//! The desired state of each instance, derived from versions, quantities and the owner of exclusive types.
//!
//! Both the planner and `apply`, which checks each action again, use this module, so they cannot disagree.

use common::application::InstanceTypeSpec;
use common::assignment::FENCE_GRACE;
use common::id::{InstanceId, NodeId};
use common::instance::{InstanceGoal, InstanceState};
use common::job::JobKind;
use common::protocol::Feature;
use common::time::{Span, Timestamp};

use super::ranking::RankedInstances;
use crate::limits::RESTARTS_ON_ONE_NODE;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::instances::{Exposure, Instance};
use crate::state::State;

/// The desired state of one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DesiredInstance {
    /// The instance should have a process.
    Running,
    /// The instance should have a directory, but no process.
    Registered,
    /// The instance should be removed.
    Gone,
}

/// The desired state of the instances of one type of one version.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct DesiredType<'a> {
    /// Every assigned instance, by ID.
    pub(crate) wanted: Vec<(&'a Instance, DesiredInstance)>,
    /// How many instances are missing.
    pub(crate) missing: u32,
    /// Nodes on which an instance keeps crashing or cannot be reached. No other instance is tried there.
    pub(crate) failing: Vec<NodeId>,
    /// True while some instances are on nodes that are down, drained or unreachable, or where they crash. Then a
    /// change of any node may change the desired state.
    pub(crate) is_moving: bool,
}

impl DesiredType<'_> {
    /// The desired state of one instance. An instance that is not assigned should be gone.
    pub(crate) fn of(&self, id: InstanceId) -> DesiredInstance {
        self.wanted
            .binary_search_by_key(&id, |(instance, _)| instance.id)
            .ok()
            .and_then(|position| self.wanted.get(position))
            .map_or(DesiredInstance::Gone, |(_, wanted)| *wanted)
    }
}

impl State {
    /// The desired state of the instances of one type of one version.
    pub(crate) fn desired_type<'a>(
        &'a self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
    ) -> DesiredType<'a> {
        let assigned: Vec<&'a Instance> = self.assigned_of_type(version, spec).collect();
        let Some(goal) = self.goal_of_type(application, version, spec) else {
            let gone = assigned.into_iter().map(|instance| (instance, DesiredInstance::Gone));
            return DesiredType { wanted: gone.collect(), ..DesiredType::default() };
        };

        if let Some(replication) = &application.replication {
            // `services::standby` adds and removes the servers besides the primary.
            // The stopped instance of an earlier release must not compete with them for the data.
            let is_earlier = self.supports(Feature::MinorUpdates) && application.current != Some(version.number);
            let is_member = |instance: &&Instance| {
                (!is_earlier || instance.wants_process()) && replication.members().any(|node| node == instance.node)
            };
            let (members, primary): (Vec<_>, Vec<_>) = assigned.into_iter().partition(is_member);

            let mut desired = RankedInstances::new(self, spec, goal, primary).desired_exclusive(goal, 1);
            desired.wanted.extend(members.into_iter().map(|instance| (instance, DesiredInstance::Running)));
            desired.wanted.sort_unstable_by_key(|(instance, _)| instance.id);
            return desired;
        }

        let quantity = usize::try_from(version.quantity(&spec.name)).unwrap_or(usize::MAX);
        let ranked = RankedInstances::new(self, spec, goal, assigned);
        if spec.exclusive { ranked.desired_exclusive(goal, quantity) } else { ranked.desired(goal, quantity) }
    }

    /// The goal of the instances of a type. None if they should be removed.
    pub(crate) fn goal_of_type(
        &self,
        application: &Application,
        version: &Version,
        spec: &InstanceTypeSpec,
    ) -> Option<InstanceGoal> {
        match version.goal {
            VersionGoal::Absent => None,
            _ if version.untouched.contains(&spec.name) => None,
            VersionGoal::Registered => Some(InstanceGoal::Registered),
            VersionGoal::Running if must_not_run(self, application, version, spec) => Some(InstanceGoal::Registered),
            VersionGoal::Running => {
                let waits = if spec.exclusive {
                    application.exclusive_owner != Some(version.number) && !application.passes_on(version, spec)
                } else {
                    self.is_idle_worker(application, version, spec)
                };
                Some(if waits { InstanceGoal::Registered } else { InstanceGoal::Running })
            }
        }
    }

    /// True for workers of a version that is kept warm for a rollback: the current version's workers do their work.
    /// They stay installed, and start when their version is current again.
    pub(crate) fn is_idle_worker(&self, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
        // Workers would take more than the release's share of the tasks. They start when it is promoted.
        let is_canary = || {
            let job = self.running_job(application).map(|record| &record.job);
            application.rules.trial.is_some_and(|trial| trial.version == version.number)
                && job.is_none_or(|job| job.kind == JobKind::Start || job.version_number != version.number)
        };

        self.supports(Feature::StandaloneSwitch)
            && spec.standalone
            && !spec.exclusive
            && (application.is_standing_by(version.number) || is_canary())
    }

    /// Nodes on which an instance of this type keeps crashing or cannot be reached. No other instance is tried there.
    pub(crate) fn failing_nodes<'a>(
        &'a self,
        version: &'a Version,
        spec: &'a InstanceTypeSpec,
    ) -> impl Iterator<Item = NodeId> + 'a {
        self.assigned_of_type(version, spec)
            .filter(|instance| !spec.exclusive && keeps_failing(instance))
            .map(|instance| instance.node)
    }

    /// The desired state of one instance. An instance that is not assigned should be gone.
    pub(crate) fn desired_state(&self, instance: &Instance) -> DesiredInstance {
        let lookup = || {
            let application = self.applications.get(&instance.application)?;
            let version = application.versions.get(&instance.version)?;
            let spec = version.instance_type(&instance.instance_type)?;

            let desired = self.desired_type(application, version, spec);
            Some(desired.of(instance.id))
        };
        lookup().unwrap_or(DesiredInstance::Gone)
    }

    /// True for an instance of a type that only one version may run at a time.
    pub(crate) fn is_exclusive(&self, instance: &Instance) -> bool {
        self.type_of(instance).is_some_and(|(_, spec)| spec.exclusive)
    }

    /// True for an instance that stops when its node has no contact with any pacemaker.
    pub(crate) fn is_leased(&self, instance: &Instance) -> bool {
        self.type_of(instance).is_some_and(|(version, spec)| self.needs_lease(version, spec))
    }

    pub(crate) fn type_of(&self, instance: &Instance) -> Option<(&Version, &InstanceTypeSpec)> {
        let application = self.applications.get(&instance.application)?;
        let version = application.versions.get(&instance.version)?;
        Some((version, version.instance_type(&instance.instance_type)?))
    }

    /// True if instances of a type stop when their node has no contact with any pacemaker, so that another node may
    /// start a successor. If a version has directories, no other node has its files, so its instances need no lease.
    pub(crate) fn needs_lease(&self, version: &Version, spec: &InstanceTypeSpec) -> bool {
        let has_files = self.supports(Feature::Leases) && version.directories().next().is_some();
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
    pub(crate) fn may_still_run_until(&self, instance: &Instance, counted_from: Timestamp) -> Option<Timestamp> {
        if instance.quiet || instance.seen.state != InstanceState::Lost {
            return None;
        }

        let (version, spec) = self.type_of(instance)?;
        let ttl = self.settings().node_ttl;
        let wait = Span(ttl.0.saturating_add(spec.stop.grace.min(FENCE_GRACE).0));
        let begins = instance.since.max(instance.goal_at).max(counted_from);
        self.needs_lease(version, spec).then(|| begins.after(wait))
    }

    /// True if no other instance of the same exclusive type can have an unwanted process: neither an instance of
    /// another version, nor an instance of the same version that should be removed.
    pub(crate) fn may_start(&self, instance: &Instance) -> bool {
        let Some(application) = self.applications.get(&instance.application) else {
            return false;
        };

        // The servers of a database with a standby fence each other, but servers on the same node share their data.
        if application.replication.is_some() {
            return !self.supports(Feature::MinorUpdates)
                || self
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
                .filter_map(|other| self.instances.get(other))
                .filter(|other| other.instance_type == instance.instance_type)
                .filter(|other| {
                    other.version != instance.version || self.desired_state(other) != DesiredInstance::Running
                })
                .all(|other| other.quiet)
    }
}

/// True if a type must have no processes, although the goal of its version is to run.
fn must_not_run(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
    let is_stopped = || application.has_stopped(spec) && !state.runs_although_stopped(application, version, spec);
    application.is_held
        || is_stopped()
        || application.waits_for_update(version, spec)
        || application.is_missing_data(version)
        || application.must_stop(version)
}

/// True if an instance in this state has no process, provided that its heart knows that no process is wanted.
pub(crate) fn has_no_process(state: InstanceState) -> bool {
    match state {
        InstanceState::Allocated | InstanceState::Registered | InstanceState::Stopped | InstanceState::Failed => true,
        InstanceState::Starting | InstanceState::Running | InstanceState::Stopping | InstanceState::Lost => false,
    }
}

/// True if another node should be tried: the instance has been restarted too often, or requests do not reach it.
///
/// Its heart resets the restarts when it has run well for a while.
pub(crate) fn keeps_failing(instance: &Instance) -> bool {
    let is_unreachable = instance.seen.unreachable.as_ref().is_some_and(|unreachable| unreachable.is_replaced);
    instance.seen.restarts >= RESTARTS_ON_ONE_NODE || is_unreachable
}

/// True if an instance has reached the goal of its type.
pub(crate) fn is_met(instance: &Instance, goal: InstanceGoal) -> bool {
    match goal {
        InstanceGoal::Running => {
            instance.seen.state == InstanceState::Running
                && instance.goal == InstanceGoal::Running
                && instance.exposure == Exposure::In
        }
        InstanceGoal::Registered => match instance.seen.state {
            InstanceState::Allocated | InstanceState::Lost | InstanceState::Failed => false,
            InstanceState::Registered
            | InstanceState::Starting
            | InstanceState::Running
            | InstanceState::Stopping
            | InstanceState::Stopped => true,
        },
    }
}
