//! A rollback keeps what was scaled, and stops the release that it rejects.

use common::api::VersionState;
use common::application::VersionSpec;
use common::id::{ApplicationId, InstanceTypeName, VersionNumber};
use common::job::JobState;
use common::workspace::WorkspaceLimits;
use pacemaker_core::command::{Command, LimitWorkspace, PromoteVersion, Rollback, Scale};

use crate::stories::workers::with_worker;
use crate::stories::{current, hello, job_of, state_of};
use crate::world::{SETTINGS, World, default_workspace};

pub(crate) fn scale(world: &mut World, application: ApplicationId, instance_type: &str, quantity: u32) {
    let quantities = [(InstanceTypeName::parse(instance_type).unwrap(), quantity)].into();
    world.apply(&Command::Scale(Scale { application, quantities })).unwrap();
}

pub(crate) fn roll_back(world: &mut World, application: ApplicationId) {
    run(world, &Command::Rollback(Rollback { application }));
}

fn run(world: &mut World, command: &Command) {
    let outcome = world.apply(command).unwrap();
    assert_eq!(world.finish(job_of(&outcome)).state, JobState::Succeeded);
}

/// The release and type of each live process, once the last requests have finished.
pub(super) fn settled_processes(world: &mut World) -> Vec<String> {
    world.run_for(SETTINGS.drain_limit.0 + 400);

    let mut processes: Vec<String> = world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| process.is_alive)
        .map(|process| format!("r{} {}", process.assigned.subject.version, process.assigned.instance_type))
        .collect();
    processes.sort();
    processes
}

/// G2, G3
#[test]
fn rollback_keeps_scaled_quantities_and_stops_the_rejected_release() {
    for is_named in [false, true] {
        let mut world = World::new(90, 1);
        let first = world.deploy_ok(&with_worker());
        let second = world.deploy_ok(&with_worker());
        let application = first.application;
        scale(&mut world, application, "web", 3);
        scale(&mut world, application, "work", 0);

        if is_named {
            run(&mut world, &Command::PromoteVersion(PromoteVersion(first)));
        } else {
            roll_back(&mut world, application);
        }

        assert_eq!(world.state.applications()[&application].warm, None);
        assert_eq!(state_of(&world, second), VersionState::Ready);
        assert_eq!(settled_processes(&mut world), ["r1 web"; 3]);
    }
}

/// G2
#[test]
fn rollback_keeps_a_quantity_that_deployments_have_passed_on() {
    let mut world = World::new(91, 1);
    let first = world.deploy_ok(&hello(1));
    world.deploy_ok(&hello(1));
    scale(&mut world, first.application, "web", 2);
    // The proposer gives a type without `quantity` the number that it has.
    world.deploy_ok(&hello(2));

    run(&mut world, &Command::PromoteVersion(PromoteVersion(first)));

    assert_eq!(settled_processes(&mut world), ["r1 web"; 2]);
}

#[test]
fn rollback_restores_a_quantity_that_a_manifest_has_changed() {
    let mut world = World::new(92, 1);
    let first = world.deploy_ok(&hello(2));
    scale(&mut world, first.application, "web", 3);
    world.deploy_ok(&hello(1));

    roll_back(&mut world, first.application);

    assert_eq!(settled_processes(&mut world), ["r1 web"; 3]);
}

#[test]
fn rollback_that_would_exceed_a_limit_adds_no_instances() {
    let mut world = World::new(93, 1);
    let first = world.deploy_ok(&with_worker());
    let mut without_worker = with_worker();
    without_worker.instance_types.pop();
    world.deploy_ok(&without_worker);
    let limits = WorkspaceLimits { instances: Some(3), memory: None, services: None };
    world.apply(&Command::LimitWorkspace(LimitWorkspace { workspace: default_workspace(), limits })).unwrap();
    scale(&mut world, first.application, "web", 3);

    roll_back(&mut world, first.application);

    assert_eq!(settled_processes(&mut world), ["r1 web", "r1 work"]);
}

/// G3
#[test]
fn previous_release_stops_at_once_without_keep_warm_and_can_be_restored() {
    let mut world = World::new(95, 1);
    let first = world.deploy_ok(&with_worker());
    let application = first.application;

    world.deploy_ok(&VersionSpec { stops_previous_release: true, ..with_worker() });

    assert_eq!(world.state.applications()[&application].warm, None);
    assert_eq!(settled_processes(&mut world), ["r2 web", "r2 work"]);
    roll_back(&mut world, application);
    assert_eq!(current(&world, application), Some(VersionNumber(1)));
    assert_eq!(settled_processes(&mut world), ["r1 web", "r1 work"]);
}
