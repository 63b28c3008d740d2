//! Changes the goal of an instance step by step: start, withdraw, drain, stop, remove.

use common::id::{Generation, InstanceId};
use common::instance::{InstanceGoal, InstanceState};

use crate::instances::desired::DesiredInstance;
use crate::instances::desired_state::desired_state;
use crate::instances::leases;
use crate::records::instances::{Exposure, Instance};
use crate::records::outcome::{Rejection, stale};
use crate::transition::Transition;

pub(crate) fn is_startable(change: &Transition<'_>, id: InstanceId) -> bool {
    change.state.instances.get(&id).is_some_and(|instance| {
        desired_state(change.state, instance) == DesiredInstance::Running && leases::may_start(change.state, instance)
    })
}

/// Starts an instance, or stops and keeps it.
pub(crate) fn change_goal(
    change: &mut Transition<'_>,
    id: InstanceId,
    generation: Generation,
    goal: InstanceGoal,
) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    let is_wanted = match goal {
        InstanceGoal::Running => is_startable(change, id),
        InstanceGoal::Registered => {
            instance.exposure != Exposure::In && desired_state(change.state, &instance) == DesiredInstance::Registered
        }
    };
    if !instance.assigned || instance.goal == goal || !is_wanted {
        return Err(stale(format!("the goal of instance {id} need not change")));
    }

    if goal == InstanceGoal::Registered {
        change.set_exposure(id, Exposure::Out);
    }
    change.set_goal(id, goal, true);
    Ok(())
}

/// Removes an instance from the table, because it is about to be stopped.
pub(crate) fn withdraw(change: &mut Transition<'_>, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    let is_wanted = desired_state(change.state, &instance) == DesiredInstance::Running;
    if instance.exposure != Exposure::In || is_wanted {
        return Err(stale(format!("instance {id} must not be withdrawn")));
    }

    change.set_exposure(id, Exposure::Withdrawn);
    Ok(())
}

/// Starts the drain limit for the last requests of an instance.
pub(crate) fn begin_drain(
    change: &mut Transition<'_>,
    id: InstanceId,
    generation: Generation,
) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    if instance.exposure == Exposure::In || instance.draining_since.is_some() {
        return Err(stale(format!("instance {id} must not begin to drain")));
    }

    let index = change.index();
    let now = change.now();
    if let Some(instance) = change.instance(id) {
        instance.draining_since = Some(now);
        instance.generation = index;
    }
    Ok(())
}

/// Returns an instance to the table, because it is wanted again before it was stopped.
pub(crate) fn restore(change: &mut Transition<'_>, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    let is_wanted =
        desired_state(change.state, &instance) == DesiredInstance::Running && instance.goal == InstanceGoal::Running;
    if instance.exposure != Exposure::Withdrawn || !is_wanted {
        return Err(stale(format!("instance {id} must not return to the table")));
    }

    let serves = matches!(instance.seen.state, InstanceState::Running | InstanceState::Lost);
    let exposure = if serves { Exposure::In } else { Exposure::Out };
    change.set_exposure(id, exposure);
    Ok(())
}

/// Removes an instance from the assignment: its heart stops it and deletes its directory.
pub(crate) fn unassign(change: &mut Transition<'_>, id: InstanceId, generation: Generation) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    let is_removable = instance.assigned
        && instance.exposure != Exposure::In
        && desired_state(change.state, &instance) == DesiredInstance::Gone;
    if !is_removable {
        return Err(stale(format!("instance {id} must not be removed")));
    }

    change.set_exposure(id, Exposure::Out);
    change.set_goal(id, InstanceGoal::Registered, false);
    Ok(())
}

/// Drops the record of an instance that its node has removed.
pub(crate) fn forget_instance(
    change: &mut Transition<'_>,
    id: InstanceId,
    generation: Generation,
) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    if instance.assigned {
        return Err(stale(format!("instance {id} is still assigned")));
    }
    change.remove_instance(id);
    Ok(())
}

/// Records that a lost instance of an exclusive type cannot be running.
pub(crate) fn presume_stopped(
    change: &mut Transition<'_>,
    id: InstanceId,
    generation: Generation,
) -> Result<(), Rejection> {
    let instance = instance_if_unchanged(change, id, generation)?;
    let is_lost = instance.seen.state == InstanceState::Lost;
    if !is_lost || instance.quiet || instance.wants_process() {
        return Err(stale(format!("instance {id} is not lost, or still wanted")));
    }

    let index = change.index();
    if let Some(instance) = change.instance(id) {
        instance.quiet = true;
        instance.generation = index;
    }
    Ok(())
}

/// Returns the instance if it has not changed since the plan.
pub(crate) fn instance_if_unchanged(
    change: &Transition<'_>,
    id: InstanceId,
    generation: Generation,
) -> Result<Instance, Rejection> {
    match change.state.instances.get(&id) {
        None => Err(stale(format!("there is no instance {id}"))),
        Some(instance) if instance.generation != generation => Err(stale(format!(
            "instance {id} has changed since the plan: its generation is {}, not {generation}",
            instance.generation
        ))),
        Some(instance) => Ok(instance.clone()),
    }
}
