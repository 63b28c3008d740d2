//! From one version to the next and back, warm, exclusive, acknowledged.

mod crashes;
mod previous;
pub(super) mod rollbacks;

use common::api::VersionState;
use common::id::{InstanceTypeName, NodeId, RunId};
use common::instance::InstanceState;
use common::job::{JobState, StepName};
use common::time::Span;
use pacemaker_core::command::{
    AbortJob, Command, DecideCrons, DrainNode, Outcome, PromoteVersion, RejectionCode, ReportCronRuns, Restart,
    Rollback, Scale, StartCronRun, StartVersion,
};
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::crons::decision::{CronDecision, CronReport, CronResult};
use pacemaker_views::instances::assignment;
use pacemaker_views::routes::table;

use crate::crons::world::cron;
use crate::generators::{exclusive_type, instance_type, version_spec};
use crate::world::{Behaviour, SETTINGS, World};

use super::{MAIN, current, hello, job_of, state_of, versions_in};

#[test]
fn second_version_takes_over_and_the_first_stays_warm_for_the_watch_window() {
    let mut world = World::new(2, 2);
    let first = world.deploy_ok(&hello(2));

    let second = world.deploy_ok(&hello(2));

    assert_eq!(current(&world, first.application), Some(second.version));
    assert_eq!(versions_in(table::routes(&world.state).lookup(MAIN).unwrap()), [second.version.0]);
    assert_eq!(state_of(&world, first), VersionState::Running);
    world.run_for(SETTINGS.watch_window.0 / 2);
    assert_eq!(state_of(&world, first), VersionState::Running);
    world.eventually("the first version stops", 10_000, |world| {
        state_of(world, first) == VersionState::Ready
            && world
                .state
                .instances()
                .values()
                .all(|instance| instance.version != first.version || instance.seen.state == InstanceState::Stopped)
    });
}

/// An instance that serves a long cron request keeps running until that request ends or times out.
#[test]
fn retired_version_is_stopped_only_when_its_cron_has_ended() {
    let (mut world, first, run) = world_with_running_cron();
    world.deploy_ok(&hello(1));

    world.run_for(SETTINGS.watch_window.0 + 3 * SETTINGS.drain_limit.0);

    let is_stopped = |world: &World| {
        world
            .state
            .instances()
            .values()
            .all(|instance| instance.version != first.version || instance.seen.state == InstanceState::Stopped)
    };
    assert_eq!(state_of(&world, first), VersionState::Ready);
    assert!(!is_stopped(&world));
    let report = CronReport {
        run,
        attempt: 1,
        instance: None,
        status: Some(200),
        ended: world.now,
        duration: Span::seconds(9),
        result: CronResult::Succeeded,
        words: String::new(),
    };
    let command = Command::ReportCronRuns(ReportCronRuns { runner: NodeId(9), reports: vec![report] });
    world.apply(&command).unwrap();
    world.eventually("the first version stops", 10_000, is_stopped);
}

#[test]
fn drain_waits_for_a_cron_only_for_a_limited_time() {
    let (mut world, target, _) = world_with_running_cron();
    let node = world.state.instances().values().map(|instance| instance.node).next().unwrap();
    let old: Vec<_> = world.state.instances().keys().copied().collect();

    world.apply(&Command::DrainNode(DrainNode { node })).unwrap();

    let is_running = |world: &World| {
        let instance = world.state.instances().get(&old[0]);
        instance.is_some_and(|instance| instance.seen.state == InstanceState::Running)
    };
    world.eventually("it drains", 10_000, |world| {
        let instance = &world.state.instances()[&old[0]];
        instance.draining_since.is_some()
    });
    world.run_for(SETTINGS.drain_limit.0 / 2);
    assert!(is_running(&world));
    world.eventually("it stops", 10_000, |world| !is_running(world));
    assert_eq!(current(&world, target.application), Some(target.version));
}

fn world_with_running_cron() -> (World, VersionTarget, RunId) {
    let mut world = World::new(2, 2);
    let mut web = instance_type("web", 1);
    web.crons = vec![cron("long", "@yearly")];
    let first = world.deploy_ok(&version_spec("hello", vec![web]));

    let started = world.apply(&Command::StartCronRun(StartCronRun {
        application: first.application,
        cron: "web/long".parse().unwrap(),
    }));
    let Ok(Outcome::CronRun(run)) = started else {
        panic!("a run, not {started:?}");
    };

    world
        .apply(&Command::DecideCrons(DecideCrons {
            runner: NodeId(9),
            at: world.now,
            decisions: vec![CronDecision::Claim { run }],
        }))
        .unwrap();
    (world, first, run)
}

#[test]
fn rollback_within_the_window_starts_nothing() {
    let mut world = World::new(3, 1);
    let first = world.deploy_ok(&hello(1));
    world.deploy_ok(&hello(1));
    let instance_count = world.state.instances().len();
    let before = world.now;

    let application = first.application;
    let outcome = world.apply(&Command::Rollback(Rollback { application })).unwrap();
    let job = world.finish(job_of(&outcome));

    assert_eq!(job.state, JobState::Succeeded);
    assert_eq!(current(&world, application), Some(first.version));
    assert_eq!(world.state.instances().len(), instance_count);
    assert!(world.now.since(before) < Span(1_000));
}

#[test]
fn rollback_after_the_window_starts_the_old_version_again() {
    let mut world = World::new(4, 1);
    let first = world.deploy_ok(&hello(1));
    let second = world.deploy_ok(&hello(1));
    world.run_for(SETTINGS.watch_window.0 + 3_000);
    assert_eq!(state_of(&world, first), VersionState::Ready);

    let application = first.application;
    let outcome = world.apply(&Command::Rollback(Rollback { application })).unwrap();
    let job = world.finish(job_of(&outcome));

    assert_eq!(job.state, JobState::Succeeded);
    assert_eq!(current(&world, application), Some(first.version));
    assert_eq!(world.state.applications()[&application].previous, Some(second.version));
}

#[test]
fn rollback_without_an_earlier_version_is_refused() {
    let mut world = World::new(5, 1);
    let target = world.deploy_ok(&hello(1));

    let refusal = world.apply(&Command::Rollback(Rollback { application: target.application })).unwrap_err();

    assert_eq!(refusal.code, RejectionCode::NothingToRollBack);
}

#[test]
fn exclusive_type_stops_before_its_successor_starts_and_requests_are_held() {
    let mut world = World::new(20, 2);
    let spec = version_spec("single", vec![exclusive_type("one", 1), instance_type("web", 1)]);
    world.deploy_ok(&spec);
    let name = "one.single.default.cluster.test";
    let mut was_held = false;

    let (job, second) = world.deploy(&spec, Behaviour::Good, true).unwrap();
    while !world.job(job).state.is_final() {
        world.step();
        let table = table::routes(&world.state);
        let route = table.lookup(name).unwrap();
        was_held |= route.hold;
        assert_eq!(route.hold, route.backends.is_empty());
        let alive: Vec<u64> = alive_versions(&world, "one");
        assert!(alive.len() <= 1, "{alive:?}");
    }

    assert!(was_held);
    assert_eq!(world.job(job).state, JobState::Succeeded);
    assert_eq!(alive_versions(&world, "one"), [second.version.0]);
}

#[test]
fn exclusive_type_that_fails_to_start_rolls_back_to_the_old_release() {
    let mut world = World::new(21, 1);
    let spec = version_spec("single", vec![exclusive_type("one", 1), instance_type("web", 1)]);
    let first = world.deploy_ok(&spec);

    let (job, _) = world.deploy(&spec, Behaviour::FailsExclusively, true).unwrap();
    let job = world.finish(job);

    assert_eq!(job.state, JobState::Failed);
    assert_eq!(job.failure.unwrap().step, StepName::Promote);
    assert_eq!(current(&world, first.application), Some(first.version));
    world.eventually("the old one runs again", 10_000, |world| {
        let table = table::routes(&world.state);
        let route = table.lookup("one.single.default.cluster.test").unwrap();
        versions_in(route) == [first.version.0] && !route.hold
    });
}

fn alive_versions(world: &World, instance_type: &str) -> Vec<u64> {
    world
        .hearts
        .values()
        .flat_map(|heart| heart.processes.values())
        .filter(|process| process.is_alive)
        .filter(|process| process.assigned.instance_type.as_str() == instance_type)
        .map(|process| process.assigned.subject.version.0)
        .collect()
}

#[test]
fn switch_waits_for_every_live_router_and_for_no_dead_one() {
    let mut world = World::new(24, 2);
    let first = world.deploy_ok(&hello(1));
    let router = *world.routers.first_key_value().unwrap().0;
    // This router still reports, but never accepts a newer table.
    world.routers.get_mut(&router).unwrap().is_stuck = true;

    let (job, _) = world.deploy(&hello(1), Behaviour::Good, true).unwrap();
    world.run_for(10_000);

    let step = |world: &World| {
        world.job(job).steps.iter().find(|step| step.state != JobState::Succeeded).map(|step| step.name)
    };
    assert_eq!(step(&world), Some(StepName::Route));
    assert_eq!(current(&world, first.application), Some(first.version));
    world.routers.get_mut(&router).unwrap().is_connected = false;
    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

#[test]
fn new_version_that_loses_a_node_while_it_is_routed_is_not_promoted_yet() {
    let mut world = World::new(29, 2);
    let first = world.deploy_ok(&hello(2));
    let nodes: Vec<_> = world.routers.keys().copied().collect();
    // The switch waits for this router while the other node is lost.
    world.routers.get_mut(&nodes[0]).unwrap().is_stuck = true;
    let (job, second) = world.deploy(&hello(2), Behaviour::Good, true).unwrap();
    world.run_for(4_000);
    world.hearts.get_mut(&nodes[1]).unwrap().is_connected = false;
    // The only other heart is unreachable too, so the lost instance cannot be replaced.
    world.hearts.get_mut(&nodes[0]).unwrap().is_connected = false;
    world.run_for(2_000);

    world.routers.get_mut(&nodes[0]).unwrap().is_stuck = false;
    world.run_for(3_000);

    assert_eq!(current(&world, first.application), Some(first.version));
    for node in nodes {
        world.hearts.get_mut(&node).unwrap().is_connected = true;
    }
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert_eq!(current(&world, first.application), Some(second.version));
}

#[test]
fn version_that_is_being_started_keeps_its_instances_when_a_window_ends() {
    let mut world = World::new(30, 1);
    let oldest = world.deploy_ok(&hello(1));
    for _ in 0..5 {
        world.deploy_ok(&hello(1));
        world.run_for(SETTINGS.watch_window.0 + 3_000);
    }
    world.deploy_ok(&hello(1));

    let outcome = world.apply(&Command::StartVersion(StartVersion(oldest))).unwrap();
    let job = world.finish(job_of(&outcome));
    world.run_for(SETTINGS.watch_window.0 + 3_000);

    assert_eq!(job.state, JobState::Succeeded);
    assert_eq!(state_of(&world, oldest), VersionState::Running);
}

#[test]
fn started_version_is_promoted_without_another_start() {
    let mut world = World::new(31, 1);
    world.deploy_ok(&hello(1));
    let (job, second) = world.deploy(&hello(1), Behaviour::Good, false).unwrap();
    world.finish(job);
    let instance_count = world.state.instances().len();

    let outcome = world.apply(&Command::PromoteVersion(PromoteVersion(second))).unwrap();
    let job = world.finish(job_of(&outcome));

    assert_eq!(job.state, JobState::Succeeded);
    assert_eq!(world.state.instances().len(), instance_count);
    assert_eq!(current(&world, second.application), Some(second.version));
}

#[test]
fn third_version_stops_the_first_at_once() {
    let mut world = World::new(32, 1);
    let first = world.deploy_ok(&hello(1));
    let second = world.deploy_ok(&hello(1));
    world.deploy_ok(&hello(1));

    assert_eq!(state_of(&world, first), VersionState::Ready);
    assert_eq!(state_of(&world, second), VersionState::Running);
}

#[test]
fn restart_redeploys_the_current_release_and_rollback_skips_restarts() {
    let mut world = World::new(61, 2);
    let first = world.deploy_ok(&hello(1));
    let second = world.deploy_ok(&hello(1));
    let application = first.application;
    let scale =
        Command::Scale(Scale { application, quantities: [(InstanceTypeName::parse("web").unwrap(), 3)].into() });
    world.apply(&scale).unwrap();
    world.run_for(5_000);

    for _ in 0..2 {
        let before = current(&world, application).unwrap();
        let outcome = world.apply(&Command::Restart(Restart { application })).unwrap();
        let job = world.finish(job_of(&outcome));

        assert_eq!(job.state, JobState::Succeeded);
        assert!(job.steps.iter().all(|step| step.name != StepName::Prepare));
        let after = current(&world, application).unwrap();
        assert!(after > before);
        let backends = table::routes(&world.state).lookup(MAIN).unwrap().backends.len();
        assert_eq!(backends, 3, "it stays as it was scaled");

        let record = &world.state.applications()[&application];
        assert_eq!(record.previous, Some(first.version));
        let deployed = record.versions[&second.version].id;
        let assignments = [1, 2].map(|node| assignment::assignment(&world.state, NodeId(node), 1).unwrap());
        let mut restarted = assignments
            .iter()
            .flat_map(|assignment| &assignment.instances)
            .map(|instance| &instance.subject)
            .filter(|subject| subject.version == after)
            .peekable();
        assert!(restarted.peek().is_some(), "some run");
        assert!(restarted.all(|subject| subject.files_of == Some(deployed)));

        assert_ne!(record.warm.map(|warm| warm.version), Some(before));
        world.eventually("the old processes are gone", 20_000, |world| {
            world
                .state
                .instances()
                .values()
                .all(|instance| instance.version != before || instance.seen.state == InstanceState::Stopped)
        });
    }
    assert!(current(&world, application) > Some(second.version));

    let outcome = world.apply(&Command::Rollback(Rollback { application })).unwrap();
    assert_eq!(world.finish(job_of(&outcome)).state, JobState::Succeeded);
    assert_eq!(current(&world, application), Some(first.version));
}

#[test]
fn restart_that_does_not_come_up_changes_nothing() {
    let mut world = World::new(62, 1);
    let target = world.deploy_ok(&hello(1));
    let application = target.application;
    let routes = table::routes(&world.state);
    let outcome = world.apply(&Command::Restart(Restart { application })).unwrap();

    world.apply(&Command::AbortJob(AbortJob { job: job_of(&outcome) })).unwrap();
    world.run_for(20_000);

    assert_eq!(current(&world, application), Some(target.version));
    assert_eq!(table::routes(&world.state).lookup(MAIN), routes.lookup(MAIN));
    assert_eq!(world.state.instances().len(), 1);
}

#[test]
fn crashing_release_is_rolled_back_unless_the_previous_one_crashed_too() {
    for is_restarted in [false, true] {
        let mut world = World::new(63, 1);
        let first = world.deploy_ok(&hello(1));
        let second = world.deploy_ok(&hello(1));
        if is_restarted {
            crash(&mut world, first);
        }

        let end = world.now.after(SETTINGS.watch_window);
        while world.now < end && current(&world, first.application) == Some(second.version) {
            crash(&mut world, second);
            world.step();
        }

        let expected = if is_restarted { second } else { first };
        assert_eq!(
            current(&world, first.application),
            Some(expected.version),
            "the first was restarted: {is_restarted}"
        );
    }
}

/// Ends the process of a version's only instance, if it runs.
fn crash(world: &mut World, target: VersionTarget) {
    let instance = world.state.instances().values().find(|instance| instance.version == target.version).unwrap();
    let heart = world.hearts.get_mut(&instance.node).unwrap();
    heart.crash(instance.id, world.now, 40);
}
