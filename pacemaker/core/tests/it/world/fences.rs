//! A model of the fences of files: the nodes' `pm-fence` processes and lease files, and the leader's duty.
//!
//! The decisions, the assignments and the rules for grants are the product's own.

use std::collections::{BTreeMap, BTreeSet};

use common::fence::{AssignedFences, FENCE_GRACE, FenceDuty, FenceReport, FenceStatus, Grants, LeaseState, RenewLease};
use common::id::{ApplicationId, NodeId};
use common::instance::InstanceGoal;
use common::time::{Span, Timestamp};
use pacemaker_core::command::Command;
use pacemaker_views::data::standbys::files::fence::{FenceReports, next_command};

use super::World;

/// The milliseconds between two rounds of renewals and decisions.
const ROUND_MS: u64 = 200;
const PORT: u16 = 20_099;

/// The fences of all nodes.
#[derive(Default)]
pub(crate) struct Fences {
    /// The running processes.
    processes: BTreeMap<NodeId, Grants>,
    /// The lease files, each with the epoch in which it was last renewed. They survive a power cut.
    leases: BTreeMap<(NodeId, ApplicationId), (u64, Timestamp)>,
    /// Machines without power.
    off: BTreeSet<NodeId>,
    /// Machines that neither ask for leases nor grant them, because of the network.
    pub(crate) unreachable: BTreeSet<NodeId>,
    /// Pairs of machines that cannot reach each other, each in both orders.
    pub(crate) broken_links: BTreeSet<(NodeId, NodeId)>,
    /// Decisions on their way through the log.
    proposals: Vec<(Timestamp, Command)>,
    /// The longest time that a decision takes.
    pub(crate) commit_delay: u64,
}

impl Fences {
    /// Ends all processes of a machine. Its leases are of another boot from now on.
    pub(crate) fn cut_power(&mut self, world: &mut World, node: NodeId) {
        world.hearts.get_mut(&node).unwrap().lose_power();
        world.routers.get_mut(&node).unwrap().lose_power();
        self.off.insert(node);
        self.kill_process(node);
        for (_, (_, until)) in self.leases.iter_mut().filter(|((holder, _), _)| *holder == node) {
            *until = Timestamp(0);
        }
    }

    /// Ends a node's `pm-fence`, which forgets its grants. A live heart starts another.
    pub(crate) fn kill_process(&mut self, node: NodeId) {
        self.processes.remove(&node);
    }

    /// Ends all faults of a machine.
    pub(crate) fn repair(&mut self, world: &mut World, node: NodeId) {
        self.off.remove(&node);
        self.unreachable.remove(&node);

        let heart = world.hearts.get_mut(&node).unwrap();
        heart.is_connected = true;
        if !heart.is_up {
            heart.is_up = true;
            heart.restart();
        }

        let router = world.routers.get_mut(&node).unwrap();
        router.is_connected = true;
        if !router.is_up {
            router.is_up = true;
            router.restart();
        }
    }

    /// True if a process on a node may write an application's files now.
    pub(crate) fn may_write(&self, world: &World, node: NodeId, application: ApplicationId) -> bool {
        let is_assigned =
            world.hearts[&node].assignment.iter().flat_map(|assignment| &assignment.instances).any(|instance| {
                instance.subject.application_id == application && instance.goal == InstanceGoal::Running
            });
        let lease = self.leases.get(&(node, application));
        let has_lease = lease.is_none_or(|(_, until)| world.now < until.after(FENCE_GRACE));

        is_assigned && has_lease && !self.off.contains(&node)
    }

    pub(crate) fn run_for(&mut self, world: &mut World, milliseconds: u64) {
        for _ in 0..milliseconds / ROUND_MS {
            self.run_round(world);
        }
    }

    /// Advances the world by one round.
    pub(crate) fn run_round(&mut self, world: &mut World) {
        world.run_for(ROUND_MS);

        let nodes: Vec<NodeId> = world.hearts.keys().copied().collect();
        for node in &nodes {
            self.follow_assignment(world, *node);
        }
        for node in &nodes {
            self.renew_leases(world, *node);
        }

        let reports: FenceReports = nodes.iter().filter_map(|node| Some((*node, self.report(world, *node)?))).collect();
        self.decide(world, &reports);
    }

    fn follow_assignment(&mut self, world: &World, node: NodeId) {
        if !world.hearts[&node].is_up {
            return;
        }

        let fences = fences_of(world, node);
        self.leases.retain(|(holder, application), _| {
            let role = fences.and_then(|fences| fences.roles.get(application));
            *holder != node || role.is_some_and(|role| matches!(role.duty, FenceDuty::Hold(_)))
        });

        let Some(fences) = fences else {
            self.kill_process(node);
            return;
        };
        let grants = self.processes.entry(node).or_insert_with(|| Grants::new(fences.clone(), world.now));
        grants.assign(fences.clone(), world.now);
    }

    /// Asks every reachable node for each lease. Only the standby has the epoch.
    fn renew_leases(&mut self, world: &World, node: NodeId) {
        if !self.processes.contains_key(&node) || self.unreachable.contains(&node) {
            return;
        }
        let Some(fences) = fences_of(world, node) else { return };

        for (&application, role) in &fences.roles {
            if !matches!(role.duty, FenceDuty::Hold(_)) {
                continue;
            }

            let request = RenewLease { application, epoch: role.epoch, lease: fences.lease };
            let is_granted = self
                .processes
                .iter_mut()
                .filter(|(other, _)| !self.broken_links.contains(&(node, **other)))
                .any(|(other, grants)| !self.unreachable.contains(other) && grants.grant(request, world.now));
            if is_granted {
                self.leases.insert((node, application), (role.epoch, world.now.after(fences.lease)));
            }
        }
    }

    fn report(&self, world: &World, node: NodeId) -> Option<FenceReport> {
        let heart = &world.hearts[&node];
        if !heart.is_up || !heart.is_connected {
            return None;
        }

        let fences = fences_of(world, node)?;
        let mut statuses = self.processes.get(&node)?.statuses(world.now);
        for (&application, role) in &fences.roles {
            let lease = match self.leases.get(&(node, application)) {
                Some((_, until)) if fences.is_lapsing(until.since(world.now)) => LeaseState::Lapsing,
                Some((epoch, _)) if *epoch == role.epoch => LeaseState::Held,
                Some(_) | None => LeaseState::Awaited,
            };
            statuses.entry(application).or_insert(FenceStatus { epoch: role.epoch, lease });
        }
        Some(FenceReport { port: Some(PORT), statuses })
    }

    /// Plays the leader's duty. A decision may be proposed several times, and be outdated when it is applied.
    fn decide(&mut self, world: &mut World, reports: &FenceReports) {
        let applications: Vec<ApplicationId> = world.state.applications().keys().copied().collect();
        for application in applications {
            if let Some(command) = next_command(&world.state, application, reports, world.now) {
                let due = world.now.after(Span(world.random.below(self.commit_delay + 1)));
                self.proposals.push((due, command));
            }
        }

        let (due, later): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.proposals).into_iter().partition(|(due, _)| *due <= world.now);
        self.proposals = later;
        for (_, command) in due {
            let before = world.state.applications().clone();
            if world.apply(&command).is_err() {
                assert!(before == *world.state.applications(), "refused and changed: {command:?}");
            }
        }
    }
}

fn fences_of(world: &World, node: NodeId) -> Option<&AssignedFences> {
    world.hearts[&node].assignment.as_ref()?.fences.as_ref()
}
