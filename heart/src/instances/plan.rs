//! Decides what to do next, by comparing what should run with what is running. Pure, and safe to repeat.
//!
//! [`plan`] compares the [`Assignment`] with the [`Local`] state, and lists [`HeartAction`]s. It has no memory:
//! `Local` shows which actions are in progress, and these actions are not listed again. An action that was lost is
//! listed again at the next tick.

use std::collections::BTreeMap;

use common::assignment::{AssignedInstance, Assignment, BuildState};
use common::grace::{SHORT_GRACE, ShorteningReason};
use common::id::{InstanceId, JobId};
use common::instance::InstanceGoal;
use common::time::Span;

use super::local::{Condition, FENCE_GRACE, Fence, KILL_MARGIN, Local, LocalInstance, Work};
use crate::builds::build::is_final;
use crate::machine::clock::Moment;
use crate::process::kind::ProcessKind;

/// An action that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartAction {
    /// Lay out the instance: fetch, unpack and copy its package.
    LayOut(InstanceId),
    /// Run the startup commands if they are due, then start the process.
    Launch(InstanceId),
    /// Cancel the instance's task.
    CancelTask(InstanceId),
    /// Ask the process to end.
    Stop(InstanceId),
    /// Kill what is left of the process.
    Kill(InstanceId),
    /// Delete the instance's directory and forget it.
    Remove(InstanceId),
    /// Delete the instance's `/tmp`.
    ClearTemporary(InstanceId),
    /// Start a build.
    Build(JobId),
    /// Cancel a running build.
    AbortBuild(JobId),
    /// Forget a build that has ended.
    ForgetBuild(JobId),
}

/// The state that an instance should have now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DesiredState {
    /// Removed completely.
    Gone,
    /// On disk, without a process.
    LaidOut,
    /// Running.
    Running,
}

/// Lists what to do, ordered by ID, first for instances and then for builds.
pub fn plan(assignment: &Assignment, local: &Local, now: Moment) -> Vec<HeartAction> {
    let assigned: BTreeMap<InstanceId, &AssignedInstance> =
        assignment.instances.iter().map(|instance| (instance.id, &**instance)).collect();

    let instance_actions = local.instances.iter().filter_map(|(id, actual)| {
        let desired = desired_state(assigned.get(id).copied(), actual, local);
        plan_instance(*id, actual, desired, now)
    });
    instance_actions.chain(plan_builds(assignment, local)).collect()
}

/// When the heart itself kills a process that is told to end at `now`.
pub fn kill_at(assignment: &Assignment, local: &Local, id: InstanceId, now: Moment) -> Moment {
    let is_exclusive = assignment.instances.iter().any(|assigned| assigned.id == id && assigned.exclusive);
    if is_exclusive && local.fence == Fence::Closed {
        return now.after(FENCE_GRACE);
    }

    let grace = local.instances.get(&id).map_or(Span(0), |actual| actual.entry.grace);
    now.after(grace).after(KILL_MARGIN)
}

/// When the heart itself kills a process whose grace period is shortened at `now`.
pub fn shortened_kill_at(now: Moment) -> Moment {
    now.after(SHORT_GRACE).after(KILL_MARGIN)
}

/// The stopping instances whose grace period must be shortened now.
pub fn due_shortenings(assignment: &Assignment, local: &Local, now: Moment) -> Vec<(InstanceId, ShorteningReason)> {
    let latest_kill = shortened_kill_at(now);
    local
        .instances
        .iter()
        .filter(|(_, actual)| matches!(actual.condition, Condition::Stopping { kill_at, .. } if kill_at > latest_kill))
        .filter_map(|(id, _)| Some((*id, shortening_reason(assignment, *id)?)))
        .collect()
}

/// Why a stopping instance does not get its whole grace period.
fn shortening_reason(assignment: &Assignment, id: InstanceId) -> Option<ShorteningReason> {
    if let Some(reason) = assignment.shortened_grace.get(&id) {
        return Some(*reason);
    }

    // A worker that should run has no successor, so its queue waits until it has started again.
    let assigned = assignment.instances.iter().find(|assigned| assigned.id == id)?;
    (assigned.goal == InstanceGoal::Running && assigned.task_grace.is_some()).then_some(ShorteningReason::Restart)
}

/// The state that an instance should have. `assigned` is none if the instance is not in the assignment.
fn desired_state(assigned: Option<&AssignedInstance>, actual: &LocalInstance, local: &Local) -> DesiredState {
    let Some(assigned) = assigned else {
        return DesiredState::Gone;
    };
    // An instance whose package has changed is removed, and then laid out again.
    if assigned.package.digest != actual.entry.package.digest {
        return DesiredState::Gone;
    }

    let may_run_exclusively = match local.fence {
        Fence::Open => true,
        Fence::Unconfirmed => actual.condition != Condition::Idle,
        Fence::Closed => false,
    };
    // A running process is left to its shim, because the lease may still be renewed.
    let awaits_lease = actual.condition == Condition::Idle && local.lapsing.contains(&assigned.subject.application_id);
    let is_fenced = awaits_lease || (assigned.exclusive && !may_run_exclusively);
    let is_resting = actual.stays_asleep() || actual.entry.is_finished;

    match assigned.goal {
        InstanceGoal::Registered => DesiredState::LaidOut,
        InstanceGoal::Running if is_resting || is_fenced => DesiredState::LaidOut,
        InstanceGoal::Running => DesiredState::Running,
    }
}

/// The next step that brings an instance closer to its desired state, if a step is due.
fn plan_instance(id: InstanceId, actual: &LocalInstance, desired: DesiredState, now: Moment) -> Option<HeartAction> {
    // An instance has one task at a time, so a running task can only be canceled.
    if let Some(work) = actual.work {
        let is_wanted = match work {
            Work::LayingOut => desired != DesiredState::Gone,
            Work::Launching => desired == DesiredState::Running,
            Work::Canceling | Work::Removing | Work::Clearing => true,
        };
        return if is_wanted { None } else { Some(HeartAction::CancelTask(id)) };
    }

    match &actual.condition {
        Condition::Idle => plan_idle_instance(id, actual, desired, now),
        Condition::Starting(_) | Condition::Running { .. } if desired == DesiredState::Running => None,
        Condition::Starting(_) | Condition::Running { .. } | Condition::Failing { .. } => Some(HeartAction::Stop(id)),
        Condition::Stopping { kill_at, .. } if *kill_at <= now => Some(HeartAction::Kill(id)),
        Condition::Stopping { .. } => None,
    }
}

/// The next step for an instance that has neither a process nor a task.
fn plan_idle_instance(
    id: InstanceId,
    actual: &LocalInstance,
    desired: DesiredState,
    now: Moment,
) -> Option<HeartAction> {
    if actual.clear_reason.is_some() {
        return Some(HeartAction::ClearTemporary(id));
    }
    if desired == DesiredState::Gone {
        return actual.is_removable(now).then_some(HeartAction::Remove(id));
    }

    // After a failure, the next attempt waits for its backoff.
    if !actual.is_due(now) {
        return None;
    }
    if !actual.entry.is_laid_out {
        return Some(HeartAction::LayOut(id));
    }

    (desired == DesiredState::Running).then_some(HeartAction::Launch(id))
}

/// Starts the builds that are newly assigned, and cancels or forgets the builds that are no longer assigned.
fn plan_builds<'a>(assignment: &'a Assignment, local: &'a Local) -> impl Iterator<Item = HeartAction> + 'a {
    let to_start = assignment
        .builds
        .iter()
        .filter(|build| {
            let Some(actual) = local.builds.get(&build.job) else {
                return true;
            };
            // A deployment's job first has a build and later release commands, perhaps on the same node.
            let is_next_stage = actual.kind != ProcessKind::of_build(build);
            is_next_stage && is_final(&actual.state)
        })
        .map(|build| HeartAction::Build(build.job));

    let to_end = local.builds.iter().filter_map(|(job, actual)| {
        let is_assigned = assignment.builds.iter().any(|build| build.job == *job);
        if is_assigned {
            return None;
        }
        match actual.state {
            BuildState::Running if actual.is_aborted => None,
            BuildState::Running => Some(HeartAction::AbortBuild(*job)),
            BuildState::Succeeded { .. } | BuildState::Failed { .. } => Some(HeartAction::ForgetBuild(*job)),
        }
    });

    to_start.chain(to_end)
}

#[cfg(test)]
mod tests;
