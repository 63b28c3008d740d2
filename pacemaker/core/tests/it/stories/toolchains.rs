//! Which nodes can run a toolchain, and how long the cluster stores it.

use common::application::VersionSpec;
use common::assignment::{HeartReport, NewerTool, SystemUpdates};
use common::id::{NodeId, PluginName};
use common::manifest::runtime;
use common::node::Role;
use common::recipe::RecipeVersion;
use common::time::Span;
use common::toolchain::{ToolSpec, Toolchain};
use pacemaker_core::command::{Command, RecordIncidents, RegisterNode};
use pacemaker_core::limits::VERSIONS_PER_APPLICATION_MAX;
use pacemaker_core::node_reports::{NodeReport, NodeReports};
use pacemaker_core::records::users::Scope;
use pacemaker_views::cluster::outdated;
use pacemaker_views::instances::assignment;
use pacemaker_views::notifications::reminder;
use pacemaker_views::packages::stored::is_referenced;

use super::notifications::{record_alerts, subscribe, titles};
use crate::generators::{instance_type, node, version_spec};
use crate::world::World;

/// A cluster whose first node has ARM processors, and a release with a toolchain for the x86 node.
fn arrange() -> (World, VersionSpec, Toolchain) {
    let mut world = World::new(1, 2);
    for (number, architecture) in [(1, "aarch64"), (2, "x86_64")] {
        let mut description = node(number, &[Role::Heart, Role::Router]);
        let abilities = PluginName::parse(runtime::IMAGE).unwrap();
        description.runtimes.insert(abilities, vec![architecture.to_owned()]);
        world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    }

    let toolchain = Toolchain {
        name: "node".to_owned(),
        version: "24.1.0".to_owned(),
        architecture: "x86_64".to_owned(),
        package: world.upload("Node.js"),
    };
    let mut spec = version_spec("shop", vec![instance_type("web", 2)]);
    spec.set_tools(&[ToolSpec { toolchain: Some(toolchain.clone()), ..ToolSpec::new("node", "24") }]);
    (world, spec, toolchain)
}

#[test]
fn release_runs_only_on_the_architecture_of_its_toolchain() {
    let (mut world, spec, _) = arrange();

    world.deploy_ok(&spec);

    let count = |node| assignment::assignment(&world.state, NodeId(node), 1).unwrap().instances.len();
    assert_eq!([count(1), count(2)], [0, 2]);
}

#[test]
fn toolchain_is_stored_until_its_last_release_is_dropped() {
    let (mut world, spec, toolchain) = arrange();
    let plain = version_spec("shop", vec![instance_type("web", 1)]);
    world.deploy_ok(&spec);
    world.deploy_ok(&plain);
    assert!(is_referenced(&world.state, &toolchain.package.digest));

    for _ in 0..VERSIONS_PER_APPLICATION_MAX {
        world.deploy_ok(&plain);
    }

    assert!(!is_referenced(&world.state, &toolchain.package.digest));
}

/// A deployed release, and the report of a node that has found updates.
fn arrange_updates() -> (World, NodeReports) {
    let (mut world, spec, _) = arrange();
    world.deploy_ok(&spec);
    let report = HeartReport {
        newer_tools: vec![NewerTool {
            name: "node".to_owned(),
            wanted: "24".to_owned(),
            version: "24.1.0".to_owned(),
            newer: "24.2.0".to_owned(),
        }],
        system: Some(SystemUpdates {
            packages: Some(2),
            uses_dnf: false,
            reboot: Some("a new kernel is installed".to_owned()),
        }),
        ..HeartReport::default()
    };
    let mut reports = NodeReports::default();
    reports.hearts.insert(NodeId(2), NodeReport { at: world.now, report });
    (world, reports)
}

/// S6
#[test]
fn everything_outdated_is_listed_with_its_command() {
    let (world, reports) = arrange_updates();

    let rows = outdated::outdated(&world.state, &reports, world.now);

    assert_eq!(rows.len(), 3);
    assert_eq!(rows[0].reason, "2 packages have security updates");
    assert!(rows[0].command.starts_with("ssh -t USER@"), "{}", rows[0].command);
    assert_eq!(rows[0].script.as_deref(), Some("apt-get update; apt-get upgrade --with-new-pkgs"));
    assert_eq!(rows[1].command, "pm cluster reboot");
    assert_eq!(rows[2].command, "pm deploy --update-tools shop");
}

/// S6
#[test]
fn outdated_list_is_sent_at_most_weekly() {
    let (mut world, reports) = arrange_updates();
    let channel = subscribe(&mut world, Scope::Cluster);

    let counts = [1, 2, 7, 8].map(|day| {
        let now = world.now.after(Span::seconds(day * 24 * 3_600));
        let present = Vec::from_iter(reminder::outdated_alert(&world.state, &reports, now));
        let record = RecordIncidents { present, over: Vec::new() };
        world.apply(&Command::RecordIncidents(record)).unwrap();
        record_alerts(&mut world);
        titles(&world, channel).concat().matches("Updates are due").count()
    });

    assert_eq!(counts, [1, 1, 1, 2]);
}

#[test]
fn old_recipe_is_listed_with_its_command() {
    let mut world = World::new(1, 1);
    let mut spec = version_spec("code", vec![instance_type("web", 1)]);
    spec.recipe =
        Some(RecipeVersion { name: "gitea".parse().unwrap(), version: "1.0".to_owned(), supported_until: None });
    world.deploy_ok(&spec);

    let rows = outdated::outdated(&world.state, &NodeReports::default(), world.now);

    assert_eq!(rows[0].command, "pm install gitea --update --name code");
}
