//! Directories on shared storage tie an application to no node.

use std::collections::BTreeSet;

use common::application::VersionSpec;
use common::assignment::AssignedInstance;
use common::id::NodeId;
use common::job::JobState;
use common::manifest::service::{FILESYSTEM, POSTGRES};
use common::shared::Shared;
use common::shared_directory::SharedStorage;
use pacemaker_core::command::{ChangeOffer, Command, MoveFiles, RejectionCode};
use pacemaker_core::records::services::Offer;
use pacemaker_core::records::settings::Sealed;
use pacemaker_views::instances::assignment;

use super::files::{deploy_spec, with_files};
use crate::world::World;

fn offer(plugin: &str, path: &str, is_moved: bool) -> Command {
    Command::ChangeOffer(ChangeOffer {
        name: "media".parse().unwrap(),
        offer: Some(Offer {
            plugin: plugin.parse().unwrap(),
            hostname: String::new(),
            port: 0,
            username: String::new(),
            password: Sealed(String::new()),
            storage: Some(SharedStorage { mount_point: path.to_owned(), cluster: "one".to_owned() }),
            connections: None,
            requires_tls: false,
            workspaces: BTreeSet::new(),
        }),
        is_moved,
    })
}

/// Two nodes that run two exclusive types with the shared directory `uploads`.
fn deployed_world() -> World {
    let mut world = World::new(76, 2);
    world.apply(&offer(FILESYSTEM, "/mnt/nfs", false)).unwrap();
    let mut spec: VersionSpec = with_files();
    spec.services[0].plugin = "media".parse().unwrap();
    let job = deploy_spec(&mut world, &spec);
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    world
}

fn assigned_instances(world: &World, node: NodeId) -> Vec<Shared<AssignedInstance>> {
    assignment::assignment(&world.state, node, 1).unwrap().instances
}

#[test]
fn instances_run_on_all_nodes_and_exclusive_ones_keep_their_lease() {
    let world = deployed_world();

    let instances = [NodeId(1), NodeId(2)].map(|node| assigned_instances(&world, node).remove(0));

    for instance in instances {
        let id = instance.subject.application_id;
        let folder = format!("/mnt/nfs/paasmaker-one/{id}-hello/uploads");
        assert_eq!(instance.shared_directories[0].folder.to_str(), Some(&*folder));
        assert!(instance.exclusive && instance.directories.is_empty());
    }
}

#[test]
fn moving_a_shared_directory_is_refused() {
    let mut world = deployed_world();
    let application = *world.state.applications().keys().next().unwrap();

    let refusal = world.apply(&Command::MoveFiles(MoveFiles {
        application,
        service: "uploads".parse().unwrap(),
        node: NodeId(2),
    }));

    assert!(refusal.unwrap_err().message.contains("nothing to move"));
}

#[test]
fn path_in_use_changes_only_if_the_files_were_moved() {
    let mut world = deployed_world();
    let mut refusal = |plugin, path| world.apply(&offer(plugin, path, false)).unwrap_err().code;

    assert_eq!(refusal(FILESYSTEM, "/mnt/other"), RejectionCode::Busy);
    assert_eq!(refusal(FILESYSTEM, "nfs"), RejectionCode::Invalid);
    assert_eq!(refusal(POSTGRES, "/mnt/nfs"), RejectionCode::Busy);
    world.apply(&offer(FILESYSTEM, "/mnt/other", true)).unwrap();

    let instance = assigned_instances(&world, NodeId(1)).remove(0);
    assert!(instance.shared_directories[0].folder.starts_with("/mnt/other"));
}
