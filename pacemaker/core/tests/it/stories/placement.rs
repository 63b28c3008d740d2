//! Where instances go: tags, zones, spread, what machines have free.

use std::collections::BTreeMap;

use common::application::{InstanceTypeSpec, PlacementSpec};
use common::assignment::Load;
use common::id::NodeId;
use common::node::{NodeDescription, Role};
use pacemaker_core::action::Action;
use pacemaker_core::command::{Command, DrainNode, RegisterNode, RejectionCode};
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::plan::plan;

use crate::generators::{instance_type, node, version_spec};
use crate::world::{Behaviour, World};

/// A world of nodes in these zones, each with a tag that says its number.
fn world(zones: &[&str]) -> World {
    let mut world = World::new(61, 0);
    for (number, zone) in (1..).zip(zones) {
        world.add_node(number, &[Role::Heart]);
        let description = NodeDescription {
            zone: Some((*zone).to_owned()),
            tags: BTreeMap::from([("number".to_owned(), number.into())]),
            ..node(number, &[Role::Heart])
        };
        world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    }
    world
}

fn with_placement(quantity: u32, placement: PlacementSpec) -> InstanceTypeSpec {
    InstanceTypeSpec { placement, ..instance_type("web", quantity) }
}

/// The nodes of the instances that a deployment would place, sorted.
fn placements(world: &mut World, spec: InstanceTypeSpec) -> Vec<u64> {
    let spec = version_spec("hello", vec![spec]);
    world.deploy(&spec, Behaviour::Good, true).unwrap();
    let mut nodes: Vec<u64> = plan(&world.state, &world.reports, world.now)
        .into_iter()
        .filter_map(|action| match action {
            Action::Place { node, .. } => Some(node.0),
            _ => None,
        })
        .collect();
    nodes.sort_unstable();
    nodes
}

#[test]
fn every_tag_and_the_zone_must_match() {
    let mut world = world(&["a", "a", "b"]);
    let by_tag = PlacementSpec { tags: BTreeMap::from([("number".to_owned(), 2.into())]), ..PlacementSpec::default() };
    assert_eq!(placements(&mut world, with_placement(2, by_tag.clone())), [2, 2]);

    let both = PlacementSpec { zone: Some("b".to_owned()), ..by_tag };
    let spec = version_spec("other", vec![with_placement(1, both)]);
    let refusal = world.deploy(&spec, Behaviour::Good, true).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::NotOffered);
}

#[test]
fn instances_are_spread_over_nodes_and_then_over_zones() {
    let mut world = world(&["a", "a", "a", "b"]);
    let spec = with_placement(2, PlacementSpec::default());
    assert_eq!(placements(&mut world, spec), [1, 4], "another zone before an equal node");
}

#[test]
fn instances_spread_over_zones_first_if_the_manifest_requests_it() {
    let mut world = world(&["a", "a", "a", "b"]);
    let spec = with_placement(4, PlacementSpec { spread_zones: true, ..PlacementSpec::default() });
    assert_eq!(placements(&mut world, spec), [1, 2, 4, 4]);
}

#[test]
fn free_memory_outranks_free_cpu_and_unknown_counts_as_half() {
    let mut world = world(&["a", "a", "a", "a"]);
    world.run_for(500);
    let loads = [(1, 16, 0), (2, 48, 16_000), (3, 48, 1_000)];
    for (number, gibibytes_free, load_milli) in loads {
        let report = world.reports.hearts.get_mut(&NodeId(number)).unwrap();
        report.report.load = Load {
            memory_total: 64 << 30,
            memory_available: gibibytes_free << 30,
            cpus: 16,
            load_milli,
            disk_available: 1 << 40,
        };
    }

    let place = |world: &mut World, quantity: u32| {
        let spec = with_placement(quantity, PlacementSpec::default());
        placements(world, spec)
    };
    // The fourth node has reported no load, so it ranks after the nodes with more than half of their memory free.
    assert_eq!(place(&mut world, 3), [2, 3, 4]);
}

#[test]
fn a_node_without_room_on_its_disk_is_the_last_choice() {
    let mut world = world(&["a", "a", "b"]);
    world.run_for(500);
    let spec = version_spec("hello", vec![with_placement(3, PlacementSpec::default())]);
    world.deploy(&spec, Behaviour::Good, true).unwrap();

    let mut placements = |gigabytes_free: [u64; 3]| {
        for (number, gigabytes) in (1..).zip(gigabytes_free) {
            let report = world.reports.hearts.get_mut(&NodeId(number)).unwrap();
            report.report.load = Load {
                memory_total: 64 << 30,
                memory_available: 32 << 30,
                cpus: 16,
                disk_available: gigabytes << 30,
                ..Load::default()
            };
        }

        let mut nodes: Vec<u64> = plan(&world.state, &world.reports, world.now)
            .into_iter()
            .filter_map(|action| match action {
                Action::Place { node, .. } => Some(node.0),
                _ => None,
            })
            .collect();
        nodes.sort_unstable();
        nodes
    };

    assert_eq!(placements([9, 9, 9]), [1, 2, 3]);
    assert_eq!(placements([9, 0, 9]), [1, 1, 3]);
    // If all disks are full, instances are placed as usual, and it is left to the hearts to report the problem.
    assert_eq!(placements([0, 0, 0]), [1, 2, 3]);
}

#[test]
fn instances_placed_together_do_not_pile_up_on_the_emptiest_node() {
    let mut world = world(&["a", "a"]);
    world.run_for(500);
    for (number, gibibytes_free) in [(1, 4), (2, 3)] {
        let report = world.reports.hearts.get_mut(&NodeId(number)).unwrap();
        report.report.load = Load {
            memory_total: 8 << 30,
            memory_available: gibibytes_free << 30,
            cpus: 16,
            disk_available: 1 << 40,
            ..Load::default()
        };
    }

    let types = (0..20).map(|number| instance_type(&format!("web{number}"), 1));
    let spec = version_spec("hello", types.collect());
    world.deploy(&spec, Behaviour::Good, true).unwrap();

    let plan = plan(&world.state, &world.reports, world.now);
    let on_first = plan.iter().filter(|action| matches!(action, Action::Place { node: NodeId(1), .. })).count();
    // A placed instance counts as 128 MiB until it runs, so the second node gets instances too.
    assert!((10..20).contains(&on_first), "{on_first} of 20 on the first");
}

#[test]
fn placement_that_cannot_be_met_is_explained_node_by_node() {
    let mut world = world(&["a", "b", "b"]);
    let spec = with_placement(
        1,
        PlacementSpec {
            tags: BTreeMap::from([("number".to_owned(), 3.into())]),
            zone: Some("b".to_owned()),
            ..PlacementSpec::default()
        },
    );
    let spec = version_spec("hello", vec![spec]);
    let (job, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    world.apply(&Command::DrainNode(DrainNode { node: NodeId(3) })).unwrap();
    world.run_for(500);

    let text = explain_job(&world.state, job, &world.reports).unwrap().lines.join("\n");
    for line in ["node 1 (node1) has the tag number: 1, but `placement` requires 3", "node 3 (node3) is being drained"]
    {
        assert!(text.contains(line), "{text}");
    }
}
