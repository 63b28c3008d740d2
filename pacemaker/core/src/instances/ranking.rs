//! The instances of one type of one version, sorted by how much they are worth keeping.
//!
//! If there are more instances than needed, this decides which are kept:
//!
//! - *Settled* instances are kept first: serving instances before the others, and the longest serving first. So when
//!   a silent node comes back, a running replacement stays and the returned instance is removed. If the replacement is
//!   not running yet, the returned instance stays instead.
//! - *Failing* instances have used up their restarts on their node, or routers cannot connect to them. They stay until
//!   others serve in their place. At most `SPARES_MAX` extra instances are tried elsewhere, so that a program that
//!   crashes everywhere is not installed on every node.
//! - *Leaving* instances are on a node that is being drained, or are being moved. They stay until their replacements
//!   serve, or indefinitely if no other node can take them.
//! - *Stopping* instances were told to stop, and are wanted again before their process has ended. A worker may finish
//!   its task for an hour, so others start at once. They stay until their process has ended, and are surplus then.
//! - *Lost* instances stay until others serve in their place, because they may still serve.

use common::application::InstanceTypeSpec;
use common::id::{InstanceId, NodeId};
use common::instance::{InstanceGoal, InstanceState};
use common::time::Timestamp;

use crate::instances::desired::{DesiredInstance, DesiredType, has_no_process, is_met, keeps_failing};
use crate::lookups::suitable_nodes;
use crate::records::instances::{Exposure, Instance};
use crate::replay::ReplayRule;
use crate::state::State;

/// How many extra instances of a type may be tried on other nodes while some keep crashing.
const SPARES_MAX: usize = 2;

/// The order in which instances are kept, the smallest first.
///
/// Instances that serve come first, the longest serving before the others. Instances that are already leaving the
/// table come last, so that a choice is not reversed. If no instance should run, all of them leave the table, so
/// leaving says nothing about the order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    // The fields are compared in this order.
    readiness: Readiness,
    since: Timestamp,
    id: InstanceId,
}

/// How close an instance is to serving, the closest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Readiness {
    Running,
    Starting,
    Idle,
    Allocated,
    Stopping,
    FailedOrLost,
    LeavingTable,
}

/// The assigned instances of a type, by kind, each kind sorted by rank.
#[derive(Default)]
pub(crate) struct RankedInstances<'a> {
    settled: Vec<&'a Instance>,
    failing: Vec<&'a Instance>,
    leaving: Vec<&'a Instance>,
    stopping: Vec<&'a Instance>,
    lost: Vec<&'a Instance>,
    /// True if a replacement could be placed on another node.
    can_move: bool,
    failing_nodes: Vec<NodeId>,
    is_moving: bool,
}

impl<'a> RankedInstances<'a> {
    pub(crate) fn new(state: &State, spec: &InstanceTypeSpec, goal: InstanceGoal, assigned: Vec<&'a Instance>) -> Self {
        let mut ranked = Self { settled: Vec::with_capacity(assigned.len()), ..Self::default() };
        let may_replace = goal == InstanceGoal::Running && !spec.exclusive;
        let replaces_stopping = may_replace && state.follows(ReplayRule::WorkerRollbacks);
        for instance in assigned {
            if instance.seen.state == InstanceState::Lost {
                ranked.lost.push(instance);
            } else if replaces_stopping && is_stopping(instance) {
                ranked.stopping.push(instance);
            } else if state.is_draining(instance.node) || instance.is_moving {
                ranked.leaving.push(instance);
            } else if may_replace && keeps_failing(instance) {
                ranked.failing.push(instance);
            } else {
                ranked.settled.push(instance);
            }
        }

        ranked.is_moving = [&ranked.lost, &ranked.leaving, &ranked.failing, &ranked.stopping]
            .iter()
            .any(|instances| !instances.is_empty());
        ranked.failing_nodes.extend(ranked.failing.iter().map(|instance| instance.node));
        ranked.can_move = ranked.is_moving && suitable_nodes::has_feasible_node(state, spec, &ranked.failing_nodes);
        if !ranked.can_move {
            let unreplaced = ranked.failing.drain(..).chain(ranked.leaving.drain(..)).chain(ranked.stopping.drain(..));
            ranked.settled.extend(unreplaced);
        }

        for kind in [&mut ranked.settled, &mut ranked.failing, &mut ranked.leaving, &mut ranked.lost] {
            kind.sort_by_key(|instance| rank(instance, goal));
        }
        ranked
    }

    fn empty_desired(&self) -> DesiredType<'a> {
        DesiredType {
            wanted: Vec::with_capacity(self.settled.len()),
            missing: 0,
            failing: self.failing_nodes.clone(),
            is_moving: self.is_moving,
        }
    }

    /// The goal of each instance, and how many are missing, for a type that may run more than once at a time.
    pub(crate) fn desired(self, goal: InstanceGoal, quantity: usize) -> DesiredType<'a> {
        // Only kept instances count, because the others will soon stop serving.
        let count_serving = |instances: &[&Instance], count: usize| {
            instances.iter().take(count).filter(|instance| serves(instance, goal)).count()
        };

        // Count how many instances of each kind are kept.
        let settled = self.settled.len().min(quantity);
        let serving = count_serving(&self.settled, settled);
        let shortfall = quantity.saturating_sub(settled);
        let spares = quantity.saturating_add(SPARES_MAX).saturating_sub(settled);
        let failing = if serving >= quantity { 0 } else { self.failing.len().min(spares) };

        let still_needed =
            |serving: usize, instances: &[&Instance]| instances.len().min(quantity.saturating_sub(serving));
        let leaving = still_needed(serving, &self.leaving);
        let still_serving = count_serving(&self.failing, failing).saturating_add(count_serving(&self.leaving, leaving));
        let lost = still_needed(serving.saturating_add(still_serving), &self.lost);
        // Idle instances on a silent node wait there until it comes back.
        let idle = match goal {
            InstanceGoal::Running => 0,
            InstanceGoal::Registered => lost,
        };

        let wanted = wanted_for(goal);
        let mut desired = self.empty_desired();
        assign_goals(&mut desired, &self.settled, &[(wanted, settled)]);
        assign_goals(&mut desired, &self.failing, &[(wanted, failing)]);
        assign_no_start(&mut desired, &self.leaving, goal, leaving);
        assign_goals(&mut desired, &self.stopping, &[(DesiredInstance::Registered, self.stopping.len())]);
        assign_goals(&mut desired, &self.lost, &[(wanted, lost)]);

        let missing = shortfall.min(spares.saturating_sub(failing)).saturating_sub(idle);
        finish(desired, missing)
    }

    /// Like [`Self::desired`], for an exclusive type: an instance stops before another starts in its place.
    ///
    /// Replacements of leaving instances are installed first, and stay idle until enough of them are ready. So the
    /// interruption lasts only as long as a stop and a start.
    pub(crate) fn desired_exclusive(self, goal: InstanceGoal, quantity: usize) -> DesiredType<'a> {
        let settled = self.settled.len().min(quantity);
        let (retained, surplus) = self.settled.split_at(settled);
        // Instances with the goal to run come first, so that they are not stopped.
        let (mut retained, idle): (Vec<&'a Instance>, Vec<&'a Instance>) =
            retained.iter().partition(|instance| instance.goal == InstanceGoal::Running);
        let prepared = idle.iter().filter(|instance| is_met(instance, InstanceGoal::Registered)).count();
        let ready = retained.len().saturating_add(prepared);
        retained.extend(idle);

        let leaving = self.leaving.len().min(quantity.saturating_sub(ready));
        let running = settled.min(quantity.saturating_sub(leaving));
        // A lost instance is removed before its replacement may start, and stays only if there is no replacement. So
        // the number of instances with the goal to run never exceeds the quantity.
        let existing = running.saturating_add(leaving);
        let lost = if self.can_move { 0 } else { self.lost.len().min(quantity.saturating_sub(existing)) };

        let wanted = wanted_for(goal);
        let mut desired = self.empty_desired();
        let idle = settled.saturating_sub(running);
        assign_goals(&mut desired, &retained, &[(wanted, running), (DesiredInstance::Registered, idle)]);
        assign_goals(&mut desired, surplus, &[]);
        assign_no_start(&mut desired, &self.leaving, goal, leaving);
        assign_goals(&mut desired, &self.lost, &[(wanted, lost)]);

        let missing = quantity.saturating_sub(settled).saturating_sub(lost);
        finish(desired, missing)
    }
}

/// Assigns goals to instances in order: each share is a goal and how many instances get it. The rest are removed.
fn assign_goals<'a>(desired: &mut DesiredType<'a>, instances: &[&'a Instance], shares: &[(DesiredInstance, usize)]) {
    let goals = shares
        .iter()
        .flat_map(|(wanted, count)| std::iter::repeat_n(*wanted, *count))
        .chain(std::iter::repeat(DesiredInstance::Gone));
    desired.wanted.extend(instances.iter().copied().zip(goals));
}

/// Assigns a goal to the first `count` instances but starts none, because they cannot stay where they are.
fn assign_no_start<'a>(desired: &mut DesiredType<'a>, instances: &[&'a Instance], goal: InstanceGoal, count: usize) {
    let (retained, rest) = instances.split_at(count.min(instances.len()));
    let goals = retained.iter().map(|instance| (*instance, wanted_for(instance.goal.min(goal))));
    desired.wanted.extend(goals);
    assign_goals(desired, rest, &[]);
}

fn finish<'a>(mut desired: DesiredType<'a>, missing: usize) -> DesiredType<'a> {
    desired.wanted.sort_unstable_by_key(|(instance, _)| instance.id);
    desired.missing = u32::try_from(missing).unwrap_or(u32::MAX);
    desired
}

/// True if an instance has reached its goal, or will when this plan has been applied: a running instance that is
/// wanted returns to the table immediately.
fn serves(instance: &Instance, goal: InstanceGoal) -> bool {
    let returns = goal == InstanceGoal::Running
        && instance.goal == InstanceGoal::Running
        && instance.seen.state == InstanceState::Running
        && instance.exposure == Exposure::Withdrawn;
    returns || is_met(instance, goal)
}

/// True if an instance was told to stop, and still has a process. Its heart may not have reported the stop yet.
fn is_stopping(instance: &Instance) -> bool {
    !instance.wants_process() && !has_no_process(instance.seen.state)
}

fn wanted_for(goal: InstanceGoal) -> DesiredInstance {
    match goal {
        InstanceGoal::Running => DesiredInstance::Running,
        InstanceGoal::Registered => DesiredInstance::Registered,
    }
}

fn rank(instance: &Instance, goal: InstanceGoal) -> Rank {
    let leaves = goal == InstanceGoal::Running && instance.exposure == Exposure::Withdrawn;
    let readiness = match instance.seen.state {
        _ if leaves => Readiness::LeavingTable,
        InstanceState::Running => Readiness::Running,
        InstanceState::Starting => Readiness::Starting,
        InstanceState::Registered | InstanceState::Stopped => Readiness::Idle,
        InstanceState::Allocated => Readiness::Allocated,
        InstanceState::Stopping => Readiness::Stopping,
        InstanceState::Failed | InstanceState::Lost => Readiness::FailedOrLost,
    };
    Rank { readiness, since: instance.since, id: instance.id }
}
