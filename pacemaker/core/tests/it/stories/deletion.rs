//! Applications and workspaces are deleted.

use std::collections::BTreeMap;

use common::id::WorkspaceStub;
use common::job::{JobKind, JobState};
use common::node::Role;
use pacemaker_core::command::{
    AbortJob, Command, CreateWorkspace, DeleteApplication, DeleteWorkspace, RegisterNode, RejectionCode,
};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::jobs::explain::explain_job;
use pacemaker_views::routes::table;

use crate::generators::{exclusive_type, instance_type, node, version_spec, with_hostname};
use crate::world::{Behaviour, World};

use super::nodes::{reconnect, silence};
use super::{hello, job_of};

fn delete(world: &mut World, target: VersionTarget) -> common::id::JobId {
    let application = target.application;
    let outcome = world.apply(&Command::DeleteApplication(DeleteApplication { application }));
    job_of(&outcome.unwrap())
}

#[test]
fn deleted_application_leaves_nothing_and_its_names_are_free() {
    let mut world = World::new(61, 2);
    let shop = || {
        let web = with_hostname(instance_type("web", 2), "shop.example.com");
        version_spec("shop", vec![web, exclusive_type("work", 1)])
    };
    let other = world.deploy_ok(&hello(1));
    world.deploy_ok(&shop());
    let target = world.deploy_ok(&shop());
    let other_routes = |world: &World| {
        let mut routes = table::routes(&world.state).routes;
        routes.retain(|_, route| route.application == other.application);
        routes
    };
    let before = other_routes(&world);

    let job = delete(&mut world, target);
    let refusal = world.deploy(&shop(), Behaviour::Good, true).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Busy);
    let refusal = world.apply(&Command::AbortJob(AbortJob { job })).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::VersionState);

    world.run_leader();
    let reason = explain_job(&world.state, job, &world.reports).unwrap();
    assert!(reason.lines.iter().any(|line| line.contains("instance")), "{reason:?}");
    let ended = world.finish(job);
    assert_eq!((ended.kind, ended.state), (JobKind::Delete, JobState::Succeeded));
    assert!(!world.state.applications().contains_key(&target.application));
    assert_eq!(other_routes(&world), before);
    assert_eq!(table::routes(&world.state).routes.len(), before.len());
    assert_eq!(world.state.instances().len(), 1);
    assert_eq!(world.hearts.values().map(|heart| heart.processes.len()).sum::<usize>(), 1);

    let again = world.deploy_ok(&shop());
    assert_ne!(again.application, target.application);
    assert_eq!(again.version.0, 1);
}

#[test]
fn deletion_does_not_wait_for_a_node_that_is_down() {
    let mut world = World::new(62, 2);
    let target = world.deploy_ok(&version_spec("hello", vec![instance_type("web", 2), exclusive_type("work", 1)]));
    let node =
        world.state.instances().values().find(|instance| instance.instance_type.as_str() == "work").unwrap().node;
    silence(&mut world, node);

    let job = delete(&mut world, target);
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert!(world.state.instances().is_empty());

    // The processes that the node still has are removed when it reconnects.
    reconnect(&mut world, node);
    world.eventually("the node is empty", 10_000, |world| world.hearts[&node].processes.is_empty());
}

#[test]
fn deletion_does_not_wait_for_a_node_that_lost_its_heart_role() {
    let mut world = World::new(66, 2);
    let target = world.deploy_ok(&hello(2));
    let changed = world.state.instances().values().next().unwrap().node;
    world.hearts.get_mut(&changed).unwrap().is_connected = false;
    let description = node(changed.0, &[Role::Router]);
    world.apply(&Command::RegisterNode(RegisterNode { description })).unwrap();
    assert_eq!(world.state.nodes().len(), 2);
    world.run_for(5_000);

    let job = delete(&mut world, target);
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

#[test]
fn workspace_is_deleted_when_it_is_empty() {
    let mut world = World::new(63, 1);
    let workspace: WorkspaceStub = "default".parse().unwrap();
    let deletion = Command::DeleteWorkspace(DeleteWorkspace { workspace });
    let target = world.deploy_ok(&hello(1));
    let refusal = world.apply(&deletion).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::Busy);
    assert!(refusal.message.contains("1 application"), "{refusal}");

    let job = delete(&mut world, target);
    world.finish(job);
    world.apply(&deletion).unwrap();
    let refusal = world.apply(&deletion).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::WorkspaceNotFound);

    let create = Command::CreateWorkspace(CreateWorkspace {
        name: "Default".to_owned(),
        stub: "default".parse().unwrap(),
        tags: BTreeMap::new(),
    });
    world.apply(&create).unwrap();
    world.deploy_ok(&hello(1));
}
