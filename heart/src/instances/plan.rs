//! Decides what to do next, by comparing what should run with what is running. Pure, and safe to repeat.
//!
//! [`plan`] compares the [`Assignment`] with the [`Local`], and lists [`HeartAction`]s. It has no memory: `Local`
//! shows which actions are in progress, and those are not listed again. An action that was lost is listed again at the
//! next tick.

use std::collections::BTreeMap;

use common::assignment::{AssignedInstance, Assignment, BuildState};
use common::id::{InstanceId, JobId};
use common::instance::InstanceGoal;
use common::time::Span;

use super::local::{Condition, FENCE_GRACE, Fence, KILL_MARGIN, Local, LocalInstance, Work};
use crate::builds::build::is_final;
use crate::machine::clock::Moment;

/// An action that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartAction {
    /// Lay out the instance: fetch, unpack and copy its package.
    LayOut(InstanceId),
    /// Run the startup commands if they are due, then start the process.
    Launch(InstanceId),
    /// Cancel the instance's task.
    GiveUp(InstanceId),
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
        assignment.instances.iter().map(|instance| (instance.id, instance)).collect();
    let instances = local.instances.iter().filter_map(|(id, actual)| {
        let desired = desired_state(assigned.get(id).copied(), actual, local.fence);
        plan_instance(*id, actual, desired, now)
    });
    instances.chain(plan_builds(assignment, local)).collect()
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

fn desired_state(assigned: Option<&AssignedInstance>, actual: &LocalInstance, fence: Fence) -> DesiredState {
    let Some(assigned) = assigned else {
        return DesiredState::Gone;
    };
    if assigned.package.digest != actual.entry.package.digest {
        return DesiredState::Gone;
    }
    let is_allowed = match fence {
        Fence::Open => true,
        Fence::Unconfirmed => actual.condition != Condition::Idle,
        Fence::Closed => false,
    };
    match assigned.goal {
        InstanceGoal::Registered => DesiredState::LaidOut,
        InstanceGoal::Running if actual.stays_asleep() || actual.entry.is_finished => DesiredState::LaidOut,
        InstanceGoal::Running if assigned.exclusive && !is_allowed => DesiredState::LaidOut,
        InstanceGoal::Running => DesiredState::Running,
    }
}

fn plan_instance(id: InstanceId, actual: &LocalInstance, desired: DesiredState, now: Moment) -> Option<HeartAction> {
    if let Some(work) = actual.work {
        let is_wanted = match work {
            Work::LayingOut => desired != DesiredState::Gone,
            Work::Launching => desired == DesiredState::Running,
            Work::GivingUp | Work::Removing | Work::Clearing => true,
        };
        return (!is_wanted).then_some(HeartAction::GiveUp(id));
    }
    match (&actual.condition, desired) {
        (Condition::Stopping { kill_at, .. }, _) => (*kill_at <= now).then_some(HeartAction::Kill(id)),
        (Condition::Failing { .. }, _)
        | (Condition::Starting(_) | Condition::Running { .. }, DesiredState::Gone | DesiredState::LaidOut) => {
            Some(HeartAction::Stop(id))
        }
        (Condition::Starting(_) | Condition::Running { .. }, DesiredState::Running) => None,
        (Condition::Idle, _) if actual.clear_reason.is_some() => Some(HeartAction::ClearTemporary(id)),
        (Condition::Idle, _) if !actual.is_due(now) && desired != DesiredState::Gone => None,
        (Condition::Idle, DesiredState::Gone) => actual.is_removable(now).then_some(HeartAction::Remove(id)),
        (Condition::Idle, DesiredState::LaidOut | DesiredState::Running) if !actual.entry.is_laid_out => {
            Some(HeartAction::LayOut(id))
        }
        (Condition::Idle, DesiredState::LaidOut) => None,
        (Condition::Idle, DesiredState::Running) => Some(HeartAction::Launch(id)),
    }
}

fn plan_builds<'a>(assignment: &'a Assignment, local: &'a Local) -> impl Iterator<Item = HeartAction> + 'a {
    let to_start = assignment
        .builds
        .iter()
        .filter(|build| {
            // A deployment's job first has a build and later release commands, perhaps on the same node.
            let actual = local.builds.get(&build.job);
            actual.is_none_or(|actual| actual.is_release != build.is_release && is_final(&actual.state))
        })
        .map(|build| HeartAction::Build(build.job));
    let end = local.builds.iter().filter_map(|(job, actual)| {
        let is_assigned = assignment.builds.iter().any(|build| build.job == *job);
        match actual.state {
            _ if is_assigned => None,
            BuildState::Running if actual.is_aborted => None,
            BuildState::Running => Some(HeartAction::AbortBuild(*job)),
            BuildState::Succeeded { .. } | BuildState::Failed { .. } => Some(HeartAction::ForgetBuild(*job)),
        }
    });
    to_start.chain(end)
}

#[cfg(test)]
mod tests;
