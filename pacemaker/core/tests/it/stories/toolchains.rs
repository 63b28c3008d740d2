//! Tests of the nodes that run a toolchain, and of the time for which the cluster stores it.

use common::application::VersionSpec;
use common::id::{NodeId, PluginName};
use common::manifest::runtime;
use common::node::Role;
use common::toolchain::{ToolSpec, Toolchain};
use pacemaker_core::command::{Command, RegisterNode};
use pacemaker_core::limits::VERSIONS_PER_APPLICATION_MAX;

use crate::generators::{instance_type, node, version_spec};
use crate::world::World;

/// A cluster whose first node has ARM processors, and a release with a toolchain for those of the second.
fn arrange() -> (World, VersionSpec, Toolchain) {
    let mut world = World::new(1, 2);
    for (number, architecture) in [(1, "aarch64"), (2, "x86_64")] {
        let mut description = node(number, &[Role::Heart, Role::Router]);
        let abilities = PluginName::parse(runtime::IMAGE).unwrap();
        description
            .runtimes
            .insert(abilities, vec![architecture.to_owned()]);
        world
            .apply(&Command::RegisterNode(RegisterNode { description }))
            .unwrap();
    }
    let toolchain = Toolchain {
        name: "node".to_owned(),
        version: "24.1.0".to_owned(),
        architecture: "x86_64".to_owned(),
        package: world.upload("Node.js"),
    };
    let mut spec = version_spec("shop", vec![instance_type("web", 2)]);
    spec.set_tools(&[ToolSpec {
        toolchain: Some(toolchain.clone()),
        ..ToolSpec::new("node", "24")
    }]);
    (world, spec, toolchain)
}

#[test]
fn release_runs_only_on_the_architecture_of_its_toolchain() {
    let (mut world, spec, _) = arrange();

    world.deploy_ok(&spec);

    let count = |node| {
        world
            .state
            .assignment(NodeId(node), 1)
            .unwrap()
            .instances
            .len()
    };
    assert_eq!([count(1), count(2)], [0, 2]);
}

#[test]
fn toolchain_is_stored_until_its_last_release_is_dropped() {
    let (mut world, spec, toolchain) = arrange();
    let plain = version_spec("shop", vec![instance_type("web", 1)]);
    world.deploy_ok(&spec);
    world.deploy_ok(&plain);
    assert!(world.state.is_referenced(&toolchain.package.digest));

    for _ in 0..VERSIONS_PER_APPLICATION_MAX {
        world.deploy_ok(&plain);
    }

    assert!(!world.state.is_referenced(&toolchain.package.digest));
}
