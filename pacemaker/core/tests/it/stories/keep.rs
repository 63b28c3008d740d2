//! An application begins to keep a path while it runs.

use std::collections::BTreeSet;

use common::application::VersionSpec;
use common::application::keep::KeptPath;
use common::assignment::service_credentials;
use common::id::{ApplicationId, JobId, NodeId, VersionNumber};
use common::job::JobState;
use pacemaker_core::command::{AbortJob, Command, KeepPaths, RecordServices, Rollback};

use super::settings::with_release;
use super::{hello, job_of};
use crate::world::{Behaviour, World};

const APPLICATION: ApplicationId = ApplicationId(1);

fn data() -> Vec<KeptPath> {
    vec![KeptPath::try_from("data".to_owned()).unwrap()]
}

fn with_kept_path(mut spec: VersionSpec) -> VersionSpec {
    spec.add_kept_paths(&data()).unwrap();
    spec
}

/// The leader's part in making the service that stores kept paths.
fn make_service(world: &mut World, job: JobId) {
    let credentials = service_credentials(&with_kept_path(hello(1)).services);
    let record = RecordServices { job, credentials };
    world.apply(&Command::RecordServices(record)).unwrap();
}

/// The node, version and process ID of each live process.
fn live_processes(world: &World) -> BTreeSet<(NodeId, VersionNumber, u32)> {
    world
        .hearts
        .iter()
        .flat_map(|(node, heart)| {
            heart
                .processes
                .values()
                .filter(|process| process.is_alive)
                .map(|process| (*node, process.assigned.subject.version, process.pid))
        })
        .collect()
}

/// Checks that new processes of a version replace those from `before`, all on one node and with the kept path.
fn assert_replaced(world: &mut World, before: &BTreeSet<(NodeId, VersionNumber, u32)>, version: u64) {
    world.run_for(120_000);
    let after = live_processes(world);
    assert_eq!(after.len(), before.len(), "{after:?}");
    assert!(after.is_disjoint(before), "{after:?}");

    let node = world.state.applications()[&APPLICATION].data_node.unwrap();
    assert!(before.iter().any(|(old_node, ..)| *old_node == node));
    assert!(after.iter().all(|(new_node, number, _)| (*new_node, number.0) == (node, version)), "{after:?}");
    for process in world.hearts[&node].processes.values().filter(|process| process.is_alive) {
        let keep = process.assigned.keep.as_ref().unwrap();
        assert_eq!((&keep.paths, &keep.carried), (&data(), &data()));
        assert_eq!(keep.writers.len(), before.len());
    }
}

#[test]
fn keeping_a_path_gathers_all_versions_on_the_node_of_a_running_instance() {
    let mut world = World::new(411, 3);
    world.deploy_ok(&hello(2));
    let before = live_processes(&world);

    let keep = Command::KeepPaths(KeepPaths {
        instead_of: Vec::new(),
        from: None,
        node: None,
        application: APPLICATION,
        paths: data(),
        remove: false,
    });
    let job = job_of(&world.apply(&keep).unwrap());
    make_service(&mut world, job);

    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert_replaced(&mut world, &before, 2);
}

#[test]
fn the_previous_version_keeps_the_path_after_a_rollback() {
    let mut world = World::new(412, 3);
    world.deploy_ok(&hello(2));
    let before = live_processes(&world);
    let (job, _) = world.deploy(&with_kept_path(hello(2)), Behaviour::Good, true).unwrap();
    make_service(&mut world, job);
    world.finish(job);

    let rollback = Command::Rollback(Rollback { application: APPLICATION });
    let job = job_of(&world.apply(&rollback).unwrap());

    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert_replaced(&mut world, &before, 1);
}

#[test]
fn writers_restart_with_the_kept_path_even_if_the_release_is_aborted() {
    let mut world = World::new(413, 3);
    world.deploy_ok(&hello(2));
    let before = live_processes(&world);
    let spec = with_kept_path(with_release(hello(2)));
    let (job, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    make_service(&mut world, job);
    world.step_release_backups();
    world.answer_searches(Some(&[]));

    world.apply(&Command::AbortJob(AbortJob { job })).unwrap();

    assert_replaced(&mut world, &before, 1);
}
