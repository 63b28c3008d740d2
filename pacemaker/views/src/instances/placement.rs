//! Plans how instances reach their desired state: place, start, withdraw, stop, remove.

use common::application::InstanceTypeSpec;
use common::id::{Generation, NodeId};
use common::instance::{InstanceGoal, InstanceState};
use common::job::StepName;
use common::time::Timestamp;
use pacemaker_core::State;
use pacemaker_core::action::Action;
use pacemaker_core::instances::desired::{DesiredInstance, DesiredType, keeps_failing};
use pacemaker_core::instances::{desired_state, leases};
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::records::instances::{Exposure, Instance};
use pacemaker_core::records::jobs::JobRecord;
use pacemaker_core::records::nodes::NodeRecord;

use crate::crons::calls;
use crate::instances::candidates::{Candidates, PlacementRequest};
use crate::plan_builder::{PlanBuilder, reachability};

/// Plans for an application for which this tick has no other action. Returns true if it has reached its desired state,
/// and stays there until something changes.
pub(crate) fn plan_placement(
    new_plan: &mut PlanBuilder<'_>,
    application: &Application,
    candidates: &mut Candidates,
) -> bool {
    let before = new_plan.actions.len();
    presume_stopped(new_plan, application);
    if new_plan.actions.len() > before {
        return false;
    }

    let mut is_at_rest = application.switch.is_none() && !is_building(new_plan, application);
    for version in application.versions.values() {
        for spec in &version.spec.instance_types {
            is_at_rest &= plan_type(new_plan, application, version, spec, candidates);
        }
    }

    is_at_rest
}

fn is_building(new_plan: &PlanBuilder<'_>, application: &Application) -> bool {
    let step = new_plan.state.running_job(application).and_then(JobRecord::step);
    matches!(step, Some(StepName::Prepare | StepName::Release))
}

/// When withdrawn instances may be stopped despite requests in flight, and when lost ones may be presumed stopped.
pub(crate) fn placement_deadlines(
    state: &State,
    application: &Application,
    elected: Timestamp,
) -> impl Iterator<Item = Timestamp> {
    let limit = state.settings().drain_limit;
    application
        .versions
        .values()
        .flat_map(|version| &version.instances)
        .filter_map(|id| state.instances().get(id))
        .filter_map(move |instance| {
            if instance.assigned
                && let Some(since) = instance.draining_since
            {
                return Some(since.after(limit));
            }
            presumed_stopped_at(state, instance, elected)
        })
}

/// When an unwanted lost instance of an exclusive type cannot have a process any more.
///
/// One leader must measure the whole wait, with a clock that was not changed. Times from an earlier leader, or from
/// before a clock change, prove nothing about the time that has passed.
fn presumed_stopped_at(state: &State, instance: &Instance, elected: Timestamp) -> Option<Timestamp> {
    if instance.wants_process() {
        return None;
    }
    leases::may_still_run_until(state, instance, elected)
}

/// Lost instances that were removed are in no desired state, but a successor may wait for them.
fn presume_stopped(new_plan: &mut PlanBuilder<'_>, application: &Application) {
    let state = new_plan.state;
    let elected = new_plan.reports.elected;
    for version in application.versions.values() {
        if !version.types().any(|spec| spec.exclusive) {
            continue;
        }

        for instance in state.instances_of(version) {
            if presumed_stopped_at(state, instance, elected).is_some_and(|deadline| new_plan.now >= deadline) {
                new_plan.add(Action::PresumeStopped { instance: instance.id, generation: instance.generation });
            }
        }
    }
}

/// Plans for one type of one version. Returns true if it has reached its desired state, and stays there until
/// something changes.
fn plan_type(
    new_plan: &mut PlanBuilder<'_>,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
    candidates: &mut Candidates,
) -> bool {
    let state = new_plan.state;
    let desired = desired_state::desired_type(state, application, version, spec);
    let must_wait = desired.wanted.iter().any(|(instance, _)| awaits_report(new_plan, instance));
    if must_wait || !move_instances(new_plan, spec, &desired) {
        return false;
    }

    place_missing(new_plan, application, version, spec, &desired, candidates);
    let removed_have_stopped =
        !spec.exclusive || state.instances_of(version).all(|instance| instance.assigned || instance.quiet);
    removed_have_stopped
        && desired.missing == 0
        && !desired.is_moving
        && desired.wanted.iter().all(|(instance, wanted)| goal_matches(instance, *wanted))
}

/// True for a lost instance whose node has come back, but has reported only to an earlier leader.
///
/// The instance probably still runs, and would be replaced on its own node. The wait ends with a report, or with a new
/// silence.
fn awaits_report(new_plan: &PlanBuilder<'_>, instance: &Instance) -> bool {
    instance.seen.state == InstanceState::Lost
        && !new_plan.reports.hearts.contains_key(&instance.node)
        && new_plan.state.node_records().get(&instance.node).is_some_and(NodeRecord::takes_work)
}

/// True if an instance's goal already matches its desired state.
fn goal_matches(instance: &Instance, wanted: DesiredInstance) -> bool {
    match wanted {
        DesiredInstance::Running => instance.goal == InstanceGoal::Running && instance.exposure != Exposure::Withdrawn,
        DesiredInstance::Registered => instance.goal == InstanceGoal::Registered,
        DesiredInstance::Gone => false,
    }
}

/// Plans the next step of each instance. Returns false after a step that may change the desired state of the others.
///
/// The removal of an instance that keeps crashing also removes the reason to avoid its node, and the nodes that are
/// left decide which other instances of the type are kept.
fn move_instances(new_plan: &mut PlanBuilder<'_>, spec: &InstanceTypeSpec, desired: &DesiredType<'_>) -> bool {
    for (instance, wanted) in &desired.wanted {
        if let Some(action) = next_move(new_plan, instance, spec, *wanted) {
            let frees_node = matches!(action, Action::Unassign { .. })
                && keeps_failing(instance)
                && desired.failing.contains(&instance.node);
            new_plan.add(action);
            if frees_node {
                return false;
            }
        }
    }
    true
}

/// The next action for an instance, if it is due.
fn next_move(
    new_plan: &PlanBuilder<'_>,
    instance: &Instance,
    spec: &InstanceTypeSpec,
    wanted: DesiredInstance,
) -> Option<Action> {
    let id = instance.id;
    let generation = instance.generation;
    let is_running_goal = instance.goal == InstanceGoal::Running;

    match wanted {
        DesiredInstance::Running if !is_running_goal => leases::may_start(new_plan.state, instance)
            .then_some(Action::SetGoal { instance: id, generation, goal: InstanceGoal::Running }),
        DesiredInstance::Running => {
            (instance.exposure == Exposure::Withdrawn).then_some(Action::Restore { instance: id, generation })
        }
        DesiredInstance::Registered if !is_running_goal => None,
        DesiredInstance::Registered | DesiredInstance::Gone if instance.exposure == Exposure::In => {
            let waits = wanted == DesiredInstance::Gone
                && reachability::waits_for_replacement(new_plan.state, instance, new_plan.reports);
            (!waits).then_some(Action::Withdraw { instance: id, generation })
        }
        DesiredInstance::Registered | DesiredInstance::Gone => match stop_permission(new_plan, instance, spec) {
            StopPermission::Waits => None,
            StopPermission::BeginsToDrain => Some(Action::BeginDrain { instance: id, generation }),
            StopPermission::Free if wanted == DesiredInstance::Registered => {
                Some(Action::SetGoal { instance: id, generation, goal: InstanceGoal::Registered })
            }
            StopPermission::Free => Some(Action::Unassign { instance: id, generation }),
        },
    }
}

fn place_missing(
    new_plan: &mut PlanBuilder<'_>,
    application: &Application,
    version: &Version,
    spec: &InstanceTypeSpec,
    desired: &DesiredType<'_>,
    candidates: &mut Candidates,
) {
    let state = new_plan.state;
    let missing = usize::try_from(desired.missing).unwrap_or(usize::MAX);
    let count = missing.min(new_plan.remaining_capacity());
    if version.package.is_none() || count == 0 {
        return;
    }

    let reports = new_plan.reports;
    let mut occupied: Vec<NodeId> = desired.wanted.iter().map(|(instance, _)| instance.node).collect();
    let mut choose = |failing: &[NodeId], count| {
        let request = PlacementRequest {
            spec,
            occupied: occupied.clone(),
            failing,
            package_bytes: version.package.as_ref().map(|package| package.size),
            count,
        };
        let chosen = candidates.choose(state, reports, &request);
        occupied.extend(&chosen);
        chosen
    };

    let avoided: Vec<NodeId> = desired.failing.iter().chain(reports.avoided.keys()).copied().collect();
    let mut chosen = choose(&avoided, count);
    if chosen.len() < count && !reports.avoided.is_empty() {
        // Requests may not reach an instance on an avoided node, but without any instance they certainly fail.
        chosen.extend(choose(&desired.failing, count.saturating_sub(chosen.len())));
    }

    for node in chosen {
        new_plan.add(Action::Place {
            application: application.id,
            version: version.number,
            instance_type: spec.name.clone(),
            node,
        });
    }
}

/// What a withdrawn instance still waits for before it may be stopped.
fn stop_permission(new_plan: &PlanBuilder<'_>, instance: &Instance, spec: &InstanceTypeSpec) -> StopPermission {
    let was_routed = instance.left > Generation(0) && !spec.standalone;
    if !was_routed {
        return StopPermission::Free;
    }
    if !new_plan.is_acknowledged(instance.left) {
        return StopPermission::Waits;
    }

    let limit = new_plan.state.settings().drain_limit;
    let has_cron = calls::may_serve_cron(new_plan.state, instance);
    if has_cron && calls::is_retired(new_plan.state, instance) {
        // The cron request ends by its timeout, and no other request follows.
        return StopPermission::Waits;
    }

    match instance.draining_since {
        _ if !has_cron && new_plan.is_drained(instance.id) => StopPermission::Free,
        None => StopPermission::BeginsToDrain,
        Some(since) if new_plan.now >= since.after(limit) => StopPermission::Free,
        Some(_) => StopPermission::Waits,
    }
}

/// Whether a withdrawn instance may be stopped.
enum StopPermission {
    /// Routers have not acknowledged, or requests are finishing.
    Waits,
    /// Routers have acknowledged, and requests are still running: the drain limit begins.
    BeginsToDrain,
    /// No request is left, or the drain limit has passed.
    Free,
}
