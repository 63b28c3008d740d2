//! Routers that cannot connect to instances which run.

use std::collections::BTreeSet;

use common::id::{InstanceId, NodeId};
use pacemaker_views::applications::view::application_views;
use pacemaker_views::instances::network_faults::describe_network_faults;
use pacemaker_views::routes::table;

use crate::world::World;

use super::{MAIN, hello};

/// The nodes of the instances that requests go to.
fn placements(world: &World) -> Vec<NodeId> {
    let table = table::routes(&world.state);
    let backends = &table.lookup(MAIN).unwrap().backends;
    let node = |instance: InstanceId| world.state.instances()[&instance].node;
    backends.iter().map(|backend| node(backend.instance)).collect()
}

/// From now on, the given routers cannot connect to instances on the given nodes, except on their own node.
fn partition(world: &mut World, routers: &[NodeId], nodes: &[NodeId]) {
    for router in routers {
        let router = world.routers.get_mut(router).unwrap();
        router.unreached = nodes.iter().copied().filter(|node| *node != router.node).collect();
    }
}

fn nodes(world: &World) -> Vec<NodeId> {
    world.routers.keys().copied().collect()
}

/// For each instance that `pm status` shows as unreachable, its node and the routers that cannot reach it.
fn unreachable(world: &World) -> Vec<(NodeId, Vec<NodeId>)> {
    let views = application_views(&world.state, common::public_url::RouterPorts::plain(80), |_| true);
    views
        .iter()
        .flat_map(|view| &view.versions)
        .flat_map(|version| &version.instance_types)
        .flat_map(|instance_type| &instance_type.instances)
        .filter(|instance| !instance.unreachable_from.is_empty())
        .map(|instance| (instance.node, instance.unreachable_from.clone()))
        .collect()
}

#[test]
fn instance_that_most_routers_cannot_reach_is_replaced_where_they_can() {
    let mut world = World::new(41, 3);
    world.deploy_ok(&hello(1));
    let all_nodes = nodes(&world);
    let lost = placements(&world)[0];

    partition(&mut world, &all_nodes, &[lost]);

    world.eventually("it is said", 2_000, |world| !unreachable(world).is_empty());
    let others: Vec<NodeId> = all_nodes.iter().copied().filter(|node| *node != lost).collect();
    assert_eq!(unreachable(&world), [(lost, others)]);
    world.eventually("another serves in its place", 10_000, |world| {
        let places = placements(world);
        // The barely reachable instance stays routed until its replacement serves.
        assert!(!places.is_empty());
        places.len() == 1 && places[0] != lost
    });
    world.eventually("nothing is left to say", 10_000, |world| {
        world.state.instances().len() == 1 && unreachable(world).is_empty()
    });

    // New instances avoid the emptiest node while requests cannot reach it.
    world.deploy_ok(&hello(1));
    assert_ne!(placements(&world)[0], lost);
}

#[test]
fn isolated_router_does_not_cause_instances_to_move() {
    let mut world = World::new(42, 3);
    world.deploy_ok(&hello(3));
    let all_nodes = nodes(&world);
    let before: BTreeSet<InstanceId> = world.state.instances().keys().copied().collect();

    partition(&mut world, &all_nodes[..1], &all_nodes);
    world.run_for(5_000);

    let after: BTreeSet<InstanceId> = world.state.instances().keys().copied().collect();
    assert_eq!(before, after);
    assert_eq!(unreachable(&world), []);
    let problems = describe_network_faults(&world.state, &world.reports);
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].contains("other machines"), "{problems:?}");
}

#[test]
fn no_instance_is_stopped_if_no_other_node_is_more_reachable() {
    let mut world = World::new(43, 2);
    world.deploy_ok(&hello(2));
    let all_nodes = nodes(&world);
    let before: BTreeSet<InstanceId> = world.state.instances().keys().copied().collect();

    partition(&mut world, &all_nodes, &all_nodes);
    world.run_for(10_000);

    let after: BTreeSet<InstanceId> = world.state.instances().keys().copied().collect();
    assert_eq!(before, after);
    assert_eq!(unreachable(&world).len(), 2);
    assert_eq!(describe_network_faults(&world.state, &world.reports).len(), 2);
}

#[test]
fn reachability_survives_a_leader_change() {
    let mut world = World::new(44, 1);
    world.deploy_ok(&hello(1));
    let node = nodes(&world)[0];
    let router = world.routers.get_mut(&node).unwrap();
    router.unreached = [node].into();
    world.eventually("it is said", 2_000, |world| !unreachable(world).is_empty());
    let before = world.state.applied();

    world.elect();
    world.run_for(1_000);

    assert_eq!(unreachable(&world), [(node, vec![node])]);
    assert_eq!(world.state.applied(), before, "and nothing was written");
}
