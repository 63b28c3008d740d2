//! The instances of one type of one version, sorted by how much they are worth keeping.
//!
//! If there are more instances than needed, this decides which are kept:
//!
//! - *Settled* instances are kept first: those that serve before the others, and the longest serving first. So when a
//!   silent node comes back, a running replacement stays and the returned instance is removed. If the replacement is not
//!   running yet, the returned instance stays instead.
//! - *Worn* instances have used up their restarts on their node, or routers cannot connect to them. They stay until
//!   others serve in their place. At most [`SPARES_MAX`] extra instances are tried elsewhere, so that a program that
//!   crashes everywhere is not installed on every node.
//! - *Leaving* instances are on a node that is being drained, or are being moved. They stay until their replacements
//!   serve, or indefinitely if no other node can take them.
//! - *Lost* instances stay until others serve in their place, because they may still serve.

use common::application::InstanceTypeSpec;
use common::id::{InstanceId, NodeId};
use common::instance::{InstanceGoal, InstanceState};
use common::time::Timestamp;

use super::desired_state::{DesiredInstance, TypeDesire, is_met, is_worn};
use crate::records::instances::{Exposure, Instance};
use crate::state::State;

/// How many extra instances of a type may be tried on other nodes while some keep crashing.
const SPARES_MAX: usize = 2;

/// The order in which instances are kept, the smallest first.
///
/// Those that serve come first, the longest serving before the others. Those that are already leaving the table come
/// last, so that a choice is not reversed. If none should run, all leave the table, which says nothing about the
/// order.
type Rank = (u8, Timestamp, InstanceId);

/// The assigned instances of a type, by kind, each kind sorted by rank.
pub(crate) struct RankedInstances<'a> {
    settled: Vec<&'a Instance>,
    worn: Vec<&'a Instance>,
    leaving: Vec<&'a Instance>,
    lost: Vec<&'a Instance>,
    /// True if a replacement could be placed on another node.
    can_move: bool,
    worn_nodes: Vec<NodeId>,
    is_moving: bool,
}

impl<'a> RankedInstances<'a> {
    pub(crate) fn new(
        state: &State,
        spec: &InstanceTypeSpec,
        goal: InstanceGoal,
        assigned: Vec<&'a Instance>,
    ) -> Self {
        let mut crew = Self {
            settled: Vec::with_capacity(assigned.len()),
            worn: Vec::new(),
            leaving: Vec::new(),
            lost: Vec::new(),
            can_move: false,
            worn_nodes: Vec::new(),
            is_moving: false,
        };
        let may_wear = goal == InstanceGoal::Running && !spec.exclusive;
        for instance in assigned {
            if instance.seen.state == InstanceState::Lost {
                crew.lost.push(instance);
            } else if state.is_draining(instance.node) || instance.is_moving {
                crew.leaving.push(instance);
            } else if may_wear && is_worn(instance) {
                crew.worn.push(instance);
            } else {
                crew.settled.push(instance);
            }
        }
        crew.is_moving = !crew.lost.is_empty() || !crew.leaving.is_empty() || !crew.worn.is_empty();
        crew.worn_nodes
            .extend(crew.worn.iter().map(|instance| instance.node));
        crew.can_move = crew.is_moving && state.has_feasible_node(spec, &crew.worn_nodes);
        if !crew.can_move {
            let staying = crew.worn.drain(..).chain(crew.leaving.drain(..));
            crew.settled.extend(staying);
        }
        for kind in [
            &mut crew.settled,
            &mut crew.worn,
            &mut crew.leaving,
            &mut crew.lost,
        ] {
            kind.sort_by_key(|instance| rank(instance, goal));
        }
        crew
    }

    fn begin_desire(&self) -> TypeDesire<'a> {
        TypeDesire {
            wanted: Vec::with_capacity(self.settled.len()),
            missing: 0,
            worn: self.worn_nodes.clone(),
            is_moving: self.is_moving,
        }
    }

    /// The goal of each instance, and how many are missing, for a type that may run more than once at a time.
    pub(crate) fn desire(self, goal: InstanceGoal, quantity: usize) -> TypeDesire<'a> {
        // Only kept instances count, because the others will soon stop serving.
        let met = |instances: &[&Instance], kept: usize| {
            let serves = |instance: &&&Instance| serves(instance, goal);
            instances.iter().take(kept).filter(serves).count()
        };
        let settled = self.settled.len().min(quantity);
        let (serving, lead) = (
            met(&self.settled, settled),
            quantity.saturating_sub(settled),
        );
        let spares = quantity.saturating_add(SPARES_MAX).saturating_sub(settled);
        let worn = if serving >= quantity {
            0
        } else {
            self.worn.len().min(spares)
        };
        let still_needed = |serving: usize, instances: &[&Instance]| {
            instances.len().min(quantity.saturating_sub(serving))
        };
        let leaving = still_needed(serving, &self.leaving);
        let staying = met(&self.worn, worn).saturating_add(met(&self.leaving, leaving));
        let lost = still_needed(serving.saturating_add(staying), &self.lost);
        // Idle instances on a silent node wait there until it comes back.
        let idle = match goal {
            InstanceGoal::Running => 0,
            InstanceGoal::Registered => lost,
        };
        let wanted = wanted_for(goal);
        let mut desire = self.begin_desire();
        desire.want(&self.settled, &[(wanted, settled)]);
        desire.want(&self.worn, &[(wanted, worn)]);
        desire.want_no_start(&self.leaving, goal, leaving);
        desire.want(&self.lost, &[(wanted, lost)]);
        let missing = lead.min(spares.saturating_sub(worn)).saturating_sub(idle);
        desire.finish(missing)
    }

    /// The same for an exclusive type: an instance stops before another starts in its place.
    ///
    /// Replacements of leaving instances are installed first, and stay idle until enough of them are ready. So the
    /// interruption lasts only as long as a stop and a start.
    pub(crate) fn exclusive_desire(self, goal: InstanceGoal, quantity: usize) -> TypeDesire<'a> {
        let settled = self.settled.len().min(quantity);
        let (kept, surplus) = self.settled.split_at(settled);
        // Instances with the goal to run come first, so that they are not stopped.
        let (mut kept, idle): (Vec<&'a Instance>, Vec<&'a Instance>) = kept
            .iter()
            .partition(|instance| instance.goal == InstanceGoal::Running);
        let prepared = idle
            .iter()
            .filter(|instance| is_met(instance, InstanceGoal::Registered))
            .count();
        let ready = kept.len().saturating_add(prepared);
        kept.extend(idle);
        let leaving = self.leaving.len().min(quantity.saturating_sub(ready));
        let running = settled.min(quantity.saturating_sub(leaving));
        // A lost instance is removed before its replacement may start, and stays only if there is no replacement. Both
        // together never have the goal to run more often than requested.
        let present = running.saturating_add(leaving);
        let lost = if self.can_move {
            0
        } else {
            self.lost.len().min(quantity.saturating_sub(present))
        };
        let wanted = wanted_for(goal);
        let mut desire = self.begin_desire();
        let idle = settled.saturating_sub(running);
        desire.want(
            &kept,
            &[(wanted, running), (DesiredInstance::Registered, idle)],
        );
        desire.want(surplus, &[]);
        desire.want_no_start(&self.leaving, goal, leaving);
        desire.want(&self.lost, &[(wanted, lost)]);
        let missing = quantity.saturating_sub(settled).saturating_sub(lost);
        desire.finish(missing)
    }
}

impl<'a> TypeDesire<'a> {
    /// Assigns goals to instances in order, each to its number of them. The rest should be removed.
    fn want(&mut self, instances: &[&'a Instance], shares: &[(DesiredInstance, usize)]) {
        let verdicts = shares
            .iter()
            .flat_map(|(wanted, count)| std::iter::repeat_n(*wanted, *count))
            .chain(std::iter::repeat(DesiredInstance::Gone));
        self.wanted.extend(instances.iter().copied().zip(verdicts));
    }

    /// Assigns a goal to the first `count` instances but starts none, because they cannot stay where they are.
    fn want_no_start(&mut self, instances: &[&'a Instance], goal: InstanceGoal, count: usize) {
        let (kept, rest) = instances.split_at(count.min(instances.len()));
        let verdicts = kept
            .iter()
            .map(|instance| (*instance, wanted_for(instance.goal.min(goal))));
        self.wanted.extend(verdicts);
        self.want(rest, &[]);
    }

    fn finish(mut self, missing: usize) -> Self {
        self.wanted
            .sort_unstable_by_key(|(instance, _)| instance.id);
        self.missing = u32::try_from(missing).unwrap_or(u32::MAX);
        self
    }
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

fn wanted_for(goal: InstanceGoal) -> DesiredInstance {
    match goal {
        InstanceGoal::Running => DesiredInstance::Running,
        InstanceGoal::Registered => DesiredInstance::Registered,
    }
}

fn rank(instance: &Instance, goal: InstanceGoal) -> Rank {
    let leaves = goal == InstanceGoal::Running && instance.exposure == Exposure::Withdrawn;
    let class = match instance.seen.state {
        _ if leaves => 6,
        InstanceState::Running => 0,
        InstanceState::Starting => 1,
        InstanceState::Registered | InstanceState::Stopped => 2,
        InstanceState::Allocated => 3,
        InstanceState::Stopping => 4,
        InstanceState::Failed | InstanceState::Lost => 5,
    };
    (class, instance.since, instance.id)
}
