//! A machine that shuts down is drained, and takes instances again when it is back.

use common::id::NodeId;
use common::node::{NodeState, Role};
use pacemaker_core::command::{Command, DrainForShutdown, DrainNode};
use pacemaker_views::nodes::shutdown;

use super::{files, hello};
use crate::world::World;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);

fn shut_down(world: &mut World, node: NodeId) {
    let command = Command::DrainForShutdown(DrainForShutdown { node });
    world.apply(&command).unwrap();
}

/// Registers the node as its next agent does, and returns its state.
fn boot(world: &mut World, node: NodeId) -> NodeState {
    world.add_node(node.0, &[Role::Heart, Role::Router]);
    world.state.node(node).unwrap().state
}

#[test]
fn node_is_emptied_for_its_shutdown_and_returns_with_its_agent() {
    let mut world = World::new(1, 2);
    world.deploy_ok(&hello(4));
    assert_eq!(shutdown::movable_instances_on(&world.state, ONE), 2);

    shut_down(&mut world, ONE);
    world.eventually("nothing is left to move", 20_000, |world| shutdown::movable_instances_on(&world.state, ONE) == 0);

    assert_eq!(world.state.instances_on(TWO), 4);
    assert_eq!(boot(&mut world, ONE), NodeState::Active);
}

#[test]
fn manual_drain_survives_a_reboot() {
    let mut world = World::new(2, 2);
    let drain = |node| Command::DrainNode(DrainNode { node });

    world.apply(&drain(ONE)).unwrap();
    shut_down(&mut world, ONE);
    shut_down(&mut world, TWO);
    world.apply(&drain(TWO)).unwrap();

    assert_eq!(boot(&mut world, ONE), NodeState::Draining);
    assert_eq!(boot(&mut world, TWO), NodeState::Draining);
}

#[test]
fn shutdown_does_not_wait_for_instances_with_data_on_the_machine() {
    let mut world = World::new(3, 2);
    let job = files::deploy(&mut world);
    world.finish(job);
    let node = world.state.instances().values().next().unwrap().node;

    shut_down(&mut world, node);

    assert_eq!(shutdown::movable_instances_on(&world.state, node), 0);
}

#[test]
fn machines_that_shut_down_together_do_not_wait_for_each_other() {
    let mut world = World::new(4, 2);
    world.deploy_ok(&hello(4));

    shut_down(&mut world, ONE);
    assert!(shutdown::has_other_serving_node(&world.state, TWO));
    shut_down(&mut world, TWO);

    let moving = [ONE, TWO].map(|node| shutdown::movable_instances_on(&world.state, node));
    assert_eq!(moving, [0, 0]);
}
