//! The desired state of each instance, derived from versions, quantities and the owner of exclusive types.
//!
//! Both the planner and `apply`, which checks each action again, use this module, so they cannot disagree.

use common::application::InstanceTypeSpec;
use common::instance::InstanceGoal;
use common::job::JobKind;

use crate::instances::desired::{DesiredInstance, DesiredType, must_not_run};
use crate::instances::ranking::RankedInstances;
use crate::records::applications::{Application, Version, VersionGoal};
use crate::records::instances::Instance;
use crate::replay::ReplayRule;
use crate::state::State;

/// The desired state of the instances of one type of one version.
pub fn desired_type<'a>(
    state: &'a State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> DesiredType<'a> {
    let assigned: Vec<&'a Instance> = state.assigned_of_type(version, spec).collect();
    let Some(goal) = goal_of_type(state, application, version, spec) else {
        let gone = assigned.into_iter().map(|instance| (instance, DesiredInstance::Gone));
        return DesiredType { wanted: gone.collect(), ..DesiredType::default() };
    };

    if let Some(replication) = &application.replication {
        // `data::server_pairs` adds and removes the servers besides the primary.
        // The stopped instance of an earlier release must not compete with them for the data.
        let is_earlier = state.follows(ReplayRule::MinorUpdates) && application.current != Some(version.number);
        let is_member = |instance: &&Instance| {
            (!is_earlier || instance.wants_process()) && replication.members().any(|node| node == instance.node)
        };
        let (members, primary): (Vec<_>, Vec<_>) = assigned.into_iter().partition(is_member);

        let mut desired = RankedInstances::new(state, spec, goal, primary).desired_exclusive(goal, 1);
        desired.wanted.extend(members.into_iter().map(|instance| (instance, DesiredInstance::Running)));
        desired.wanted.sort_unstable_by_key(|(instance, _)| instance.id);
        return desired;
    }

    let quantity = usize::try_from(version.quantity(&spec.name)).unwrap_or(usize::MAX);
    let ranked = RankedInstances::new(state, spec, goal, assigned);
    if spec.exclusive { ranked.desired_exclusive(goal, quantity) } else { ranked.desired(goal, quantity) }
}

/// The goal of the instances of a type. None if they should be removed.
pub fn goal_of_type(
    state: &State,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
) -> Option<InstanceGoal> {
    match version.goal {
        VersionGoal::Absent => None,
        _ if version.untouched.contains(&spec.name) => None,
        VersionGoal::Registered => Some(InstanceGoal::Registered),
        VersionGoal::Running if must_not_run(state, application, version, spec) => Some(InstanceGoal::Registered),
        VersionGoal::Running => {
            let waits = if spec.exclusive {
                application.exclusive_owner != Some(version.number) && !application.passes_on(version, spec)
            } else {
                is_idle_worker(state, application, version, spec)
            };
            Some(if waits { InstanceGoal::Registered } else { InstanceGoal::Running })
        }
    }
}

/// True for workers of a version that is kept warm for a rollback: the current version's workers do their work.
/// They stay installed, and start when their version is current again.
pub fn is_idle_worker(state: &State, application: &Application, version: &Version, spec: &InstanceTypeSpec) -> bool {
    // Workers would take more than the release's share of the tasks. They start when it is promoted.
    let is_canary = || {
        let job = state.running_job(application).map(|record| &record.job);
        application.rules.trial.is_some_and(|trial| trial.version == version.number)
            && job.is_none_or(|job| job.kind == JobKind::Start || job.version_number != version.number)
    };

    state.follows(ReplayRule::StandaloneSwitch)
        && spec.standalone
        && !spec.exclusive
        && (application.is_standing_by(version.number) || is_canary())
}

/// The desired state of one instance. An instance that is not assigned should be gone.
pub fn desired_state(state: &State, instance: &Instance) -> DesiredInstance {
    let lookup = || {
        let application = state.applications.get(&instance.application)?;
        let version = application.versions.get(&instance.version)?;
        let spec = version.instance_type(&instance.instance_type)?;

        let desired = desired_type(state, application, version, spec);
        Some(desired.of(instance.id))
    };
    lookup().unwrap_or(DesiredInstance::Gone)
}
