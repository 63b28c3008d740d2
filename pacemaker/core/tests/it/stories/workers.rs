//! Standalone types: only the current version's workers take tasks, unless a user starts another version. A worker
//! that is finishing its task delays nothing, and keeps its grace period.

use common::application::VersionSpec;
use common::assignment::Assignment;
use common::grace::{FINISHING_RELEASES_MAX, ShorteningReason, WORKER_GRACE};
use common::id::{InstanceId, NodeId, VersionNumber};
use common::instance::InstanceState;
use common::job::JobState;
use common::protocol::ProtocolVersion;
use common::time::Span;
use pacemaker_core::command::{
    Command, RejectionCode, Restart, Rollback, SetStopped, StartVersion, StopVersion, StopWorkers,
};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::instances::assignment::assignment;
use pacemaker_views::instances::grace::awaited_workers;

use crate::generators::{instance_type, standalone_type, version_spec};
use crate::world::{Behaviour, SETTINGS, World};

use super::switchovers::rollbacks::{roll_back, scale};
use super::{current, job_of};

/// Much longer than any job in the world.
const GRACE: Span = Span::seconds(30);

pub(super) fn with_worker() -> VersionSpec {
    let types = vec![instance_type("web", 1), standalone_type("work", 1)];
    version_spec("shop", types)
}

/// The versions of which a worker is alive.
fn worker_versions(world: &World) -> Vec<VersionNumber> {
    let mut versions: Vec<VersionNumber> = world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| process.is_alive && process.assigned.standalone)
        .map(|process| process.assigned.subject.version)
        .collect();
    versions.sort_unstable();
    versions
}

pub(super) fn wait_for_only_workers_of(world: &mut World, version: VersionNumber) {
    world.eventually("one version works", 5_000, |world| worker_versions(world) == [version]);
}

#[test]
fn old_workers_run_until_the_new_release_becomes_current() {
    let mut world = World::new(80, 2);
    let first = world.deploy_ok(&with_worker());

    let (job, second) = world.deploy(&with_worker(), Behaviour::Good, true).unwrap();
    while current(&world, first.application) == Some(first.version) {
        assert!(worker_versions(&world).contains(&first.version));
        world.step();
    }

    // The old workers stop long before the end of the watch window, in which the rest of their version stays warm.
    let switched = world.now;
    wait_for_only_workers_of(&mut world, second.version);
    assert!(world.now.since(switched) < Span(SETTINGS.watch_window.0 / 2));
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    let is_warm = |world: &World| {
        world
            .state
            .instances()
            .values()
            .any(|instance| instance.version == first.version && instance.seen.state == InstanceState::Running)
    };
    assert!(is_warm(&world), "its web instance is kept for a rollback");
}

#[test]
fn rollback_waits_for_no_worker_and_starts_the_old_ones_again() {
    let mut world = World::new(81, 1);
    let first = world.deploy_ok(&with_worker());
    let second = world.deploy_ok(&with_worker());
    wait_for_only_workers_of(&mut world, second.version);
    let before = world.now;
    let instance_count = world.state.instances().len();

    let application = first.application;
    let outcome = world.apply(&Command::Rollback(Rollback { application })).unwrap();
    assert_eq!(world.finish(job_of(&outcome)).state, JobState::Succeeded);

    assert!(world.now.since(before) < Span(1_000));
    wait_for_only_workers_of(&mut world, first.version);
    assert_eq!(world.state.instances().len(), instance_count);

    // After the watch window, a rollback starts the version from scratch: its workers are up before the switch.
    world.run_for(SETTINGS.watch_window.0 + 3_000);
    let outcome = world.apply(&Command::Rollback(Rollback { application })).unwrap();
    let job = job_of(&outcome);
    while current(&world, application) == Some(first.version) {
        world.step();
    }
    assert!(worker_versions(&world).contains(&second.version));
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    wait_for_only_workers_of(&mut world, second.version);
}

#[test]
fn failed_deployment_leaves_the_old_workers_alone() {
    for behaviour in [Behaviour::FailsToRegister, Behaviour::FailsToStart] {
        let mut world = World::new(82, 1);
        let first = world.deploy_ok(&with_worker());

        let (job, _) = world.deploy(&with_worker(), behaviour, true).unwrap();
        while !world.job(job).state.is_final() {
            world.step();
            assert!(worker_versions(&world).contains(&first.version));
        }

        assert_eq!(world.job(job).state, JobState::Failed);
        wait_for_only_workers_of(&mut world, first.version);
    }
}

#[test]
fn manually_started_release_runs_workers_alongside_the_current_one() {
    let mut world = World::new(83, 1);
    let first = world.deploy_ok(&with_worker());
    let second = world.deploy_ok(&with_worker());

    let refusal = world.apply(&Command::StartVersion(StartVersion(first))).unwrap_err();
    assert_eq!(refusal.code, RejectionCode::VersionState);
    assert!(refusal.message.contains("without its standalone types"), "{refusal}");
    for command in [Command::StopVersion(StopVersion(first)), Command::StartVersion(StartVersion(first))] {
        let outcome = world.apply(&command).unwrap();
        assert_eq!(world.finish(job_of(&outcome)).state, JobState::Succeeded);
    }

    world.run_for(SETTINGS.watch_window.0 + 3_000);
    assert_eq!(worker_versions(&world), [first.version, second.version]);
}

#[test]
fn restart_replaces_workers_at_the_switch() {
    let mut world = World::new(84, 1);
    let VersionTarget { application, .. } = world.deploy_ok(&with_worker());

    let outcome = world.apply(&Command::Restart(Restart { application })).unwrap();
    assert_eq!(world.finish(job_of(&outcome)).state, JobState::Succeeded);

    let version = current(&world, application).unwrap();
    wait_for_only_workers_of(&mut world, version);
}

#[test]
fn upgrade_stops_the_old_workers_that_protocol_version_1_has_kept_warm() {
    let mut world = World::with_protocol(ProtocolVersion::FIRST, 85, 1);
    let first = world.deploy_ok(&with_worker());
    let second = world.deploy_ok(&with_worker());
    world.run_for(SETTINGS.watch_window.0 / 2);
    assert_eq!(worker_versions(&world), [first.version, second.version]);

    world.adopt_protocol();

    wait_for_only_workers_of(&mut world, second.version);
    assert!(world.state.applications()[&first.application].warm.is_some());
}

/// A world whose only worker uses its whole grace period when it is stopped.
fn with_busy_worker(seed: u64, mut spec: VersionSpec) -> (World, VersionTarget, InstanceId) {
    spec.instance_types[1].stop.grace = GRACE;
    let mut world = World::new(seed, 1);
    let (job, first) = world.deploy(&spec, Behaviour::FinishesLongTasks, true).unwrap();
    world.finish(job);

    let worker = workers_in(&world, InstanceState::Running)[0];
    (world, first, worker)
}

/// The workers whose process is in this state.
fn workers_in(world: &World, state: InstanceState) -> Vec<InstanceId> {
    world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| process.assigned.standalone && process.state == state)
        .map(|process| process.assigned.id)
        .collect()
}

/// G4
#[test]
fn rollback_starts_a_worker_while_the_old_one_is_finishing() {
    for delay in [0, SETTINGS.watch_window.0 + 3_000] {
        let (mut world, first, finishing) = with_busy_worker(86, with_worker());
        world.deploy_ok(&with_worker());
        world.run_for(delay);
        let before = world.now;

        roll_back(&mut world, first.application);
        world.run_for(1_000);

        assert!(world.now.since(before) < Span(3_000), "the rollback does not wait for the task");
        assert_eq!(worker_versions(&world), [first.version, first.version]);
        assert_eq!(workers_in(&world, InstanceState::Stopping), [finishing]);
        let successors = workers_in(&world, InstanceState::Running);
        assert_eq!(successors.len(), 1);

        world.eventually("the old worker is removed", GRACE.0, |world| {
            !world.state.instances().contains_key(&finishing)
        });
        assert_eq!(workers_in(&world, InstanceState::Running), successors);
    }
}

/// G4
#[test]
fn scaling_down_and_up_starts_a_worker_while_the_old_one_is_finishing() {
    let (mut world, first, finishing) = with_busy_worker(87, with_worker());
    scale(&mut world, first.application, "work", 0);
    world.run_for(500);

    scale(&mut world, first.application, "work", 1);
    world.run_for(1_000);

    assert_eq!(workers_in(&world, InstanceState::Stopping), [finishing]);
    assert_eq!(workers_in(&world, InstanceState::Running).len(), 1);
}

#[test]
fn exclusive_worker_starts_only_after_the_finishing_one_has_ended() {
    let mut spec = with_worker();
    spec.instance_types[1].exclusive = true;
    let (mut world, first, finishing) = with_busy_worker(88, spec);
    scale(&mut world, first.application, "work", 0);
    world.run_for(500);

    scale(&mut world, first.application, "work", 1);
    world.run_for(GRACE.0 / 2);

    assert_eq!(workers_in(&world, InstanceState::Stopping), [finishing]);
    assert_eq!(worker_versions(&world), [first.version]);
    world.eventually("a worker runs", GRACE.0, |world| workers_in(world, InstanceState::Running).len() == 1);
}

#[test]
fn later_releases_neither_wait_for_a_finishing_worker_nor_forget_it() {
    let (mut world, first, finishing) = with_busy_worker(89, with_worker());
    let application = first.application;

    for _ in 0..8 {
        world.deploy_ok(&with_worker());
    }
    let outcome = world.apply(&Command::Restart(Restart { application })).unwrap();
    assert_eq!(world.finish(job_of(&outcome)).state, JobState::Succeeded);
    roll_back(&mut world, application);
    world.run_for(1_000);

    assert_eq!(workers_in(&world, InstanceState::Stopping), [finishing]);
    assert_eq!(world.state.instances()[&finishing].seen.state, InstanceState::Stopping);
}

/// The only node of [`with_busy_worker`].
fn only_node(world: &World) -> NodeId {
    *world.hearts.keys().next().unwrap()
}

fn only_assignment(world: &World) -> Assignment {
    assignment(&world.state, only_node(world), 1).unwrap()
}

fn shortened(world: &World) -> Vec<(InstanceId, ShorteningReason)> {
    only_assignment(world).shortened_grace.into_iter().collect()
}

#[test]
fn only_a_worker_whose_successor_starts_at_once_gets_an_hour() {
    let mut spec = with_worker();
    spec.instance_types.extend([standalone_type("single", 1), standalone_type("chosen", 1)]);
    for instance_type in &mut spec.instance_types {
        instance_type.stop.grace = GRACE;
    }
    spec.instance_types[2].exclusive = true;
    spec.instance_types[3].stop.grace = Span::seconds(60);
    let mut world = World::new(90, 1);

    world.deploy_ok(&spec);

    let instances = only_assignment(&world).instances;
    let of_type = |name: &str| instances.iter().find(|instance| instance.instance_type.as_str() == name).unwrap();
    let periods = ["web", "work", "single", "chosen"].map(|name| of_type(name).longest_grace());
    assert_eq!(periods, [GRACE, WORKER_GRACE, GRACE, Span::seconds(60)]);
    assert_eq!(of_type("work").env["PM_STOP_TIMEOUT"], "3595");
    assert_eq!(of_type("single").env["PM_STOP_TIMEOUT"], "25");
}

#[test]
fn stopping_the_application_shortens_the_grace_period_of_an_earlier_release() {
    let (mut world, first, finishing) = with_busy_worker(91, with_worker());
    world.deploy_ok(&with_worker());
    world.run_for(500);
    assert_eq!(shortened(&world), []);

    world.apply(&Command::SetStopped(SetStopped { application: first.application, is_stopped: true })).unwrap();
    world.run_for(500);

    assert_eq!(shortened(&world), [(finishing, ShorteningReason::OperationWaits)]);
}

#[test]
fn oldest_release_must_end_when_too_many_are_finishing() {
    let mut spec = with_worker();
    spec.instance_types[1].stop.grace = GRACE;
    let (mut world, _, oldest) = with_busy_worker(92, spec.clone());
    let deploy = |world: &mut World| {
        let (job, _) = world.deploy(&spec, Behaviour::FinishesLongTasks, true).unwrap();
        world.finish(job);
        world.run_for(500);
    };
    for _ in 0..FINISHING_RELEASES_MAX {
        deploy(&mut world);
    }
    assert_eq!(shortened(&world), []);

    deploy(&mut world);

    assert_eq!(shortened(&world), [(oldest, ShorteningReason::TooManyReleases)]);
}

#[test]
fn user_stops_waiting_for_the_finishing_workers_of_a_node() {
    let (mut world, _, finishing) = with_busy_worker(93, with_worker());
    world.deploy_ok(&with_worker());
    world.run_for(500);
    let node = only_node(&world);
    let generation = only_assignment(&world).generation;
    assert_eq!(awaited_workers(&world.state, node).len(), 1);

    world.apply(&Command::StopWorkers(StopWorkers { node })).unwrap();

    assert_eq!(shortened(&world), [(finishing, ShorteningReason::Requested)]);
    assert!(only_assignment(&world).generation > generation);
}
