//! Moving instances for a better spread, and what losing a node would mean.

use std::collections::{BTreeMap, BTreeSet};

use common::id::{JobId, NodeId};
use common::job::JobState;
use common::node::Role;
use pacemaker_core::command::{AbortJob, Command, MoveInstance, Rebalance};
use pacemaker_core::instances::moving::{self, MoveProgress};
use pacemaker_views::instances::problems::problems_of_instances;
use pacemaker_views::instances::spread;
use pacemaker_views::instances::spread::loss::consequences_of_losing;
use pacemaker_views::procedures;
use pacemaker_views::routes::table;

use crate::world::{Behaviour, World};

use super::{MAIN, hello, job_of};

/// Adds nodes, and waits until they have reported.
fn add_nodes(world: &mut World, numbers: &[u64]) {
    for number in numbers {
        world.add_node(*number, &[Role::Heart, Role::Router]);
    }
    world.run_for(2_000);
}

/// The number of instances on each node, in the order of the nodes.
fn counts(world: &World) -> Vec<usize> {
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for instance in world.state.instances().values() {
        *counts.entry(instance.node).or_default() += 1;
    }
    counts.into_values().collect()
}

#[test]
fn planned_moves_spread_a_type_and_never_leave_it_with_fewer_backends() {
    let mut world = World::new(71, 1);
    world.deploy_ok(&hello(5));
    assert_eq!(spread::crowded_types(&world.state), [], "there is no other node");
    add_nodes(&mut world, &[2, 3]);
    assert_eq!(spread::crowded_types(&world.state).len(), 1);

    for planned in spread::rebalancing(&world.state, &world.reports) {
        let instance = planned.instance;
        let to = planned.to;
        world.apply(&Command::MoveInstance(MoveInstance { instance, to })).unwrap();
        world.eventually("it has moved", 20_000, |world| {
            assert!(table::routes(&world.state).lookup(MAIN).unwrap().backends.len() >= 5);
            !world.state.instances().contains_key(&instance)
        });
    }

    assert_eq!(counts(&world), [2, 2, 1]);
    assert_eq!(spread::rebalancing(&world.state, &world.reports), []);
    assert_eq!(spread::crowded_types(&world.state), []);
}

#[test]
fn an_instance_stays_if_its_replacement_does_not_start() {
    let mut world = World::new(72, 1);
    let target = world.deploy_ok(&hello(2));
    add_nodes(&mut world, &[2]);
    let before: Vec<_> = world.state.instances().keys().copied().collect();
    let planned = spread::rebalancing(&world.state, &world.reports).remove(0);
    let instance = planned.instance;
    let to = planned.to;
    world.behaviours.insert((target.application, target.version), Behaviour::FailsToStart);

    world.apply(&Command::MoveInstance(MoveInstance { instance, to })).unwrap();

    let second = world.apply(&Command::MoveInstance(MoveInstance { instance: before[0], to }));
    assert!(second.unwrap_err().message.contains("starting or stopping"));
    world.eventually("the replacement is gone", 20_000, |world| world.state.instances().keys().eq(&before));
    assert_eq!(moving::move_progress(&world.state, instance), MoveProgress::Staying);
}

#[test]
fn exclusive_instances_never_move() {
    let mut world = World::new(73, 1);
    let mut spec = hello(2);
    spec.instance_types[0].exclusive = true;
    world.deploy_ok(&spec);
    add_nodes(&mut world, &[2]);
    let instance = *world.state.instances().keys().next().unwrap();

    let moved = world.apply(&Command::MoveInstance(MoveInstance { instance, to: NodeId(2) }));

    assert!(moved.unwrap_err().message.contains("exclusive"));
    assert_eq!(spread::rebalancing(&world.state, &world.reports), []);
    assert_eq!(spread::crowded_types(&world.state), []);
    let problems = problems_of_instances(&world.state, &world.reports);
    assert!(problems[0].contains("`pm restart "), "{problems:?}");
}

#[test]
fn simulated_node_loss_accounts_for_memory_and_changes_nothing() {
    let mut world = World::new(74, 1);
    let mut spec = hello(2);
    spec.instance_types[0].limits.memory = Some(300_000_000);
    world.deploy_ok(&spec);
    let voters = BTreeSet::from([7, 8, 9].map(NodeId));
    let lose = |world: &World| consequences_of_losing(&world.state, NodeId(1), &world.reports, 3, &voters).unwrap();
    let alone = lose(&world);
    assert!(alone.stops[0].contains("the only router"), "{alone:?}");
    assert!(alone.stops[1].contains("no other node can run it"), "{alone:?}");

    add_nodes(&mut world, &[2]);
    let load = &mut world.reports.hearts.get_mut(&NodeId(2)).unwrap().report.load;
    load.memory_total = 1_000_000_000;
    load.memory_available = 250_000_000;

    let loss = lose(&world);

    assert_eq!((loss.stops.len(), loss.suffers.len(), loss.moves.len()), (0, 1, 2), "{loss:?}");
    assert!(loss.short_of_memory[0].contains("lack 333 MiB"), "{loss:?}");
    assert_eq!(spread::rebalancing(&world.state, &world.reports), [], "nothing fits there");
}

#[test]
fn instances_that_may_have_written_files_stay() {
    let mut world = World::new(75, 1);
    world.deploy_ok(&hello(2));
    add_nodes(&mut world, &[2]);

    let report = &mut world.reports.hearts.get_mut(&NodeId(1)).unwrap().report;
    for instance in &mut report.instances {
        instance.usage = None;
    }

    assert_eq!(spread::rebalancing(&world.state, &world.reports), []);
    let problems = problems_of_instances(&world.state, &world.reports);
    assert!(problems[0].contains("`pm keep "), "{problems:?}");
}

#[test]
fn an_instance_keeps_its_requests_while_routers_cannot_reach_its_replacement() {
    let mut world = World::new(76, 3);
    world.deploy_ok(&hello(1));
    let old = world.state.instances().values().next().unwrap().clone();
    let unreachable = *world.routers.keys().find(|node| **node != old.node).unwrap();
    for router in world.routers.values_mut().filter(|router| router.node != unreachable) {
        router.unreached = [unreachable].into();
    }

    let instance = old.id;
    let to = unreachable;
    world.apply(&Command::MoveInstance(MoveInstance { instance, to })).unwrap();

    world.eventually("it is replaced on a node that can be reached", 20_000, |world| {
        let table = table::routes(&world.state);
        let backends = &table.lookup(MAIN).unwrap().backends;
        assert!(backends.iter().any(|backend| world.state.instances()[&backend.instance].node != unreachable));
        world.state.instances().len() == 1 && moving::move_progress(&world.state, instance) == MoveProgress::Moved
    });
}

/// Five instances on one of three nodes, and the job that spreads them.
fn begin_rebalancing() -> (World, JobId) {
    let mut world = World::new(76, 1);
    world.deploy_ok(&hello(5));
    add_nodes(&mut world, &[2, 3]);
    let command = Command::Rebalance(Rebalance { moves: 3 });
    let job = job_of(&world.apply(&command).unwrap());
    assert_eq!(job_of(&world.apply(&command).unwrap()), job, "it is safe to repeat");
    (world, job)
}

/// One step of the cluster and of the leader's duty, in which no backend may be missing.
fn rebalance(world: &mut World) {
    if let Some(next) = procedures::continue_rebalancing(&world.state, &world.reports) {
        world.apply(&Command::ContinueRebalancing(next)).unwrap();
    }
    world.step();
    assert!(table::routes(&world.state).lookup(MAIN).unwrap().backends.len() >= 5);
}

#[test]
fn rebalancing_ends_whenever_it_is_aborted_or_its_leader_changes() {
    for (is_aborted, steps) in (0..280).step_by(40).flat_map(|steps| [(false, steps), (true, steps)]) {
        let (mut world, job) = begin_rebalancing();
        for _ in 0..steps {
            rebalance(&mut world);
        }
        if is_aborted && !world.job(job).state.is_final() {
            world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
        }

        world.elect();
        for _ in 0..500 {
            rebalance(&mut world);
        }

        let state = world.job(job).state;
        assert!(state == JobState::Succeeded || is_aborted && state == JobState::Aborted, "{:?}", world.job(job));
        assert!(is_aborted || counts(&world) == [2, 2, 1], "{:?}", counts(&world));
        assert_eq!(counts(&world).iter().sum::<usize>(), 5);
    }
}
