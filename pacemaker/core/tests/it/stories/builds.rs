//! Tests of the node, the cache and the language that a build gets.

use common::application::VersionSpec;
use common::id::{JobId, NodeId, PluginName};
use common::manifest::runtime;
use common::node::{BuildCapacity, NodeDescription, Role};
use pacemaker_core::command::{Command, DrainNode, RegisterNode, UndrainNode};
use pacemaker_views::instances::assignment;
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::nodes::offers;

use crate::generators::{instance_type, node, version_spec, with_prepare};
use crate::world::{Behaviour, World};

const HEART: &[Role] = &[Role::Heart, Role::Router];

fn describe(world: &mut World, description: NodeDescription) {
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
}

fn set_builds(world: &mut World, number: u64, builds: BuildCapacity) {
    describe(world, NodeDescription { builds, ..node(number, HEART) });
}

fn spec_with_build(name: &str) -> VersionSpec {
    with_prepare(version_spec(name, vec![instance_type("web", 1)]))
}

/// The node that is to build a job, and whether it has to clear its cache.
fn builder(world: &World, job: JobId) -> Option<(u64, bool)> {
    world.hearts.keys().find_map(|node| {
        let builds = assignment::assignment(&world.state, *node, 1)?.builds;
        builds.iter().find(|build| build.job == job).map(|build| (node.0, build.is_clean))
    })
}

/// Deploys, and returns the result of [`builder`] for the job.
fn deploy(world: &mut World, spec: &VersionSpec) -> (u64, bool) {
    let (job, _) = world.deploy(spec, Behaviour::Good, true).unwrap();
    world.eventually("a node builds", 10_000, |world| builder(world, job).is_some());
    let assigned_build = builder(world, job).unwrap();
    assert_eq!(world.finish(job).failure, None);
    assigned_build
}

#[test]
fn build_returns_to_its_cache_and_never_uses_an_older_one() {
    let mut world = World::new(1, 2);
    let spec = spec_with_build("shop");
    assert_eq!([deploy(&mut world, &spec), deploy(&mut world, &spec)], [(1, false); 2]);

    world.apply(&Command::DrainNode(DrainNode { node: NodeId(1) })).unwrap();
    let moved = deploy(&mut world, &spec);
    world.apply(&Command::UndrainNode(UndrainNode { node: NodeId(1) })).unwrap();

    assert_eq!([moved, deploy(&mut world, &spec)], [(2, true), (2, false)]);
}

#[test]
fn reserved_node_builds_everything_and_runs_nothing() {
    let mut world = World::new(2, 2);
    set_builds(&mut world, 2, BuildCapacity { at_once: 4, is_reserved: true });

    let builders = ["shop", "blog"].map(|name| deploy(&mut world, &spec_with_build(name)).0);

    assert_eq!(builders, [2, 2]);
    assert!(assignment::assignment(&world.state, NodeId(2), 1).unwrap().instances.is_empty());
}

#[test]
fn excluded_node_builds_nothing() {
    let mut world = World::new(3, 2);
    let no_builds = BuildCapacity { at_once: 0, is_reserved: false };
    set_builds(&mut world, 1, no_builds);
    assert_eq!(deploy(&mut world, &spec_with_build("shop")).0, 2);

    set_builds(&mut world, 2, no_builds);

    let refusal = world.deploy(&spec_with_build("shop"), Behaviour::Good, true).unwrap_err();
    assert!(refusal.message.contains("`builds: 0`"), "{refusal}");
}

#[test]
fn explanation_names_the_job_that_a_build_is_waiting_for() {
    let mut world = World::new(4, 1);
    set_builds(&mut world, 1, BuildCapacity { at_once: 1, is_reserved: false });
    let [first, second] =
        ["shop", "blog"].map(|name| world.deploy(&spec_with_build(name), Behaviour::Good, true).unwrap().0);

    world.eventually("both are assigned", 10_000, |world| builder(world, second).is_some());

    let reason = explain_job(&world.state, second, &world.reports).unwrap().lines.join("\n");
    assert!(
        reason.contains("waiting for another build on node 1") && reason.ends_with(&format!("job {first}")),
        "{reason}"
    );
}

#[test]
fn missing_version_is_fetched_by_a_node_with_npm_and_runs_on_one_without() {
    let mut world = World::new(5, 2);
    let plugin = PluginName::parse(runtime::NODE).unwrap();
    for (number, versions) in [(1, &["fetched"][..]), (2, &["20", "latest", "fetched"])] {
        let mut description = node(number, HEART);
        description.runtimes.insert(plugin.clone(), versions.iter().map(ToString::to_string).collect());
        describe(&mut world, description);
    }

    let spec_with_version = |world: &World, version: &str| {
        let mut spec = version_spec("shop", vec![instance_type("web", 2)]);
        spec.instance_types[0].runtime.plugin = plugin.clone();
        version.clone_into(&mut spec.instance_types[0].runtime.version);
        offers::fetch_missing_languages(&world.state, &mut spec);
        spec
    };

    for version in ["20", "8", "22; reboot"] {
        assert_eq!(spec_with_version(&world, version).prepare, None, "{version}");
    }

    let spec = spec_with_version(&world, "22");

    assert_eq!(spec.prepare.as_ref().unwrap().scripts[0].commands, ["fetch_language node 22"]);
    assert_eq!(deploy(&mut world, &spec).0, 2);
    assert_eq!(assignment::assignment(&world.state, NodeId(1), 1).unwrap().instances.len(), 1);
}
