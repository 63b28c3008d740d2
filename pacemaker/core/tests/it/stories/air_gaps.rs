//! An air-gapped application runs only where it has no way out, and reaches only its own servers.

use common::application::VersionSpec;
use common::application::image::Capability;
use common::assignment::AssignedInstance;
use common::id::{InstanceId, NodeId, PluginName};
use common::job::JobState;
use common::manifest::runtime::{IMAGE, LATEST};
use common::manifest::service::POSTGRES;
use common::node::Role;
use common::shared::Shared;
use pacemaker_core::command::{AbortJob, Command, RegisterNode, RejectionCode};
use pacemaker_core::lookups::air_gaps::check_nodes;
use pacemaker_views::instances::assignment::assignment;
use pacemaker_views::instances::one_off::one_off;

use super::lost_data::{SHOP, lead_for, shop};
use crate::generators::node;
use crate::world::{Behaviour, World};

/// Describes a node that has PostgreSQL and these capabilities.
pub(super) fn describe(world: &mut World, number: u64, capabilities: &[Capability]) {
    let mut description = node(number, &[Role::Heart, Role::Router]);
    let versions = capabilities.iter().map(|capability| capability.version().to_owned()).collect();
    description.runtimes.insert(PluginName::parse(IMAGE).unwrap(), versions);
    description.runtimes.insert(PluginName::parse("paasmaker.server.postgres").unwrap(), vec![LATEST.to_owned()]);
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
}

/// Three nodes, of which only the third supports air gaps, and an air-gapped application that has not run yet.
pub(super) fn air_gapped_shop(seed: u64) -> (World, VersionSpec) {
    let (mut world, spec) = shop(seed, POSTGRES);
    describe(&mut world, 3, &[Capability::Isolation, Capability::AirGap]);
    let (job, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();
    world.finish(job);

    let mut stored = serde_json::to_value(&world.state).unwrap();
    stored["applications"][SHOP.to_string()]["is_air_gapped"] = true.into();
    world.state = serde_json::from_str(&stored.to_string()).unwrap();
    (world, spec)
}

fn deploy(world: &mut World, spec: &VersionSpec) {
    let (job, _) = world.deploy(spec, Behaviour::Good, true).unwrap();
    lead_for(world, 10_000);
    assert_eq!(world.job(job).state, JobState::Succeeded);
}

fn instances_on(world: &World, number: u64) -> Vec<AssignedInstance> {
    assignment(&world.state, NodeId(number), 1).unwrap().instances.into_iter().map(Shared::into_inner).collect()
}

#[test]
fn instances_servers_and_commands_get_an_air_gap_although_the_cluster_is_not_isolated() {
    let (mut world, spec) = air_gapped_shop(1321);

    deploy(&mut world, &spec);

    let (command_node, command) = one_off(&world.state, (SHOP, None), None, InstanceId(99), &[]).unwrap();
    let instances = instances_on(&world, 3);
    assert_eq!(command_node, NodeId(3));
    assert_eq!(instances.iter().filter(|instance| instance.is_server).count(), 1);
    assert_eq!(instances.len(), 2);
    for process in instances.iter().chain([&command]) {
        let network = process.network.as_ref().unwrap();
        assert!(network.is_air_gapped && network.is_confined && process.filters_calls, "{process:?}");
        assert!(network.offered_servers.is_empty());
    }
}

#[test]
fn node_that_loses_the_capability_is_assigned_nothing_of_the_application() {
    let (mut world, spec) = air_gapped_shop(1322);
    deploy(&mut world, &spec);
    assert!(check_nodes(&world.state, &spec).is_ok());

    // The world stops here: it would report the requests in flight, which failing closed must cut.
    describe(&mut world, 3, &[Capability::Isolation]);

    for number in 1..=3 {
        assert!(instances_on(&world, number).is_empty(), "node {number}");
    }
    assert!(one_off(&world.state, (SHOP, None), None, InstanceId(99), &[]).is_err());
    assert_eq!(check_nodes(&world.state, &spec).unwrap_err().code, RejectionCode::NotOffered);
}
