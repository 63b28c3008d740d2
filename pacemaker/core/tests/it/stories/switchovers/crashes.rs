//! A release that keeps crashing is rolled back, but only if a rollback can help.

use common::application::VersionSpec;
use common::id::{ApplicationId, InstanceId};
use common::job::{JobKind, JobState};
use common::manifest::service::POSTGRES;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::notifications::alerts::alerts;

use super::rollbacks::{scale, settled_processes};
use crate::generators::standalone_type;
use crate::stories::current;
use crate::stories::lost_data::{SHOP, lead_for, name, shop};
use crate::stories::workers::with_worker;
use crate::world::{Behaviour, SETTINGS, STEP, World};

fn without_warmth() -> VersionSpec {
    VersionSpec { stops_previous_release: true, ..with_worker() }
}

/// Ends the processes of a release whose type `is_chosen` selects. They restart after `delay`.
fn crash(world: &mut World, target: VersionTarget, delay: u64, is_chosen: impl Fn(&str) -> bool) {
    for heart in world.hearts.values_mut() {
        let chosen: Vec<InstanceId> = heart
            .processes
            .values()
            .map(|process| &process.assigned)
            .filter(|assigned| {
                VersionTarget::new(assigned.subject.application_id, assigned.subject.version) == target
                    && is_chosen(assigned.instance_type.as_str())
            })
            .map(|assigned| assigned.id)
            .collect();
        for instance in chosen {
            heart.crash(instance, world.now, delay);
        }
    }
}

/// Crashes a type again and again, for as long as the watch window lasts.
fn keep_crashing(world: &mut World, target: VersionTarget, instance_type: &str) {
    let end = world.now.after(SETTINGS.watch_window);
    while world.now < end {
        crash(world, target, 2 * STEP, |name| name == instance_type);
        world.step();
    }
}

fn rollback_count(world: &World, application: ApplicationId) -> usize {
    world
        .state
        .job_records()
        .values()
        .filter(|record| record.job.application == application && record.job.kind == JobKind::Rollback)
        .count()
}

/// G2, G3, G5
#[test]
fn crashing_worker_is_rolled_back_with_its_error_and_the_scaled_quantities() {
    let mut world = World::new(100, 1);
    let first = world.deploy_ok(&with_worker());
    let second = world.deploy_ok(&with_worker());
    scale(&mut world, first.application, "web", 2);

    keep_crashing(&mut world, second, "work");

    assert_eq!(settled_processes(&mut world), ["r1 web", "r1 web", "r1 work"]);
    let [alert] = alerts(&world.state, world.now).try_into().unwrap();
    let text = alert.notification.text;
    assert!(text.contains("the worker `work` kept crashing") && text.contains("it Exited"), "{text}");
}

/// G3
#[test]
fn crashing_release_is_rolled_back_although_the_previous_one_has_stopped() {
    for instance_type in ["web", "work"] {
        let mut world = World::new(101, 1);
        world.keeps_warm = false;
        world.deploy_ok(&with_worker());
        let second = world.deploy_ok(&with_worker());
        world.run_for(500);

        keep_crashing(&mut world, second, instance_type);

        assert_eq!(settled_processes(&mut world), ["r1 web", "r1 work"], "{instance_type}");
    }
}

#[test]
fn crashes_after_the_watch_window_cause_no_rollback() {
    for spec in [with_worker(), without_warmth()] {
        let mut world = World::new(102, 1);
        world.deploy_ok(&with_worker());
        let second = world.deploy_ok(&spec);
        world.run_for(SETTINGS.watch_window.0 + STEP);

        keep_crashing(&mut world, second, "work");

        assert_eq!(rollback_count(&world, second.application), 0);
    }
}

#[test]
fn stopped_release_that_does_not_start_again_is_tried_only_once() {
    let mut world = World::new(103, 1);
    let first = world.deploy_ok(&with_worker());
    let second = world.deploy_ok(&without_warmth());
    world.run_for(500);
    world.behaviours.insert((first.application, first.version), Behaviour::FailsToStart);

    keep_crashing(&mut world, second, "work");

    assert_eq!(rollback_count(&world, second.application), 1);
    assert_eq!(current(&world, second.application), Some(second.version));
}

/// G5
#[test]
fn worker_that_did_not_run_before_is_reported_but_not_rolled_back() {
    for past in ["missing", "scaled to 0", "crashing"] {
        let mut world = World::new(104, 1);
        let mut spec = with_worker();
        if past == "missing" {
            spec.instance_types.pop();
        }
        let first = world.deploy_ok(&spec);
        if past == "scaled to 0" {
            scale(&mut world, first.application, "work", 0);
        }
        if past == "crashing" {
            keep_crashing(&mut world, first, "work");
        }
        let second = world.deploy_ok(&with_worker());

        keep_crashing(&mut world, second, "work");
        // The world's hearts report the error only while the worker waits for its restart.
        for _ in 0..10 {
            crash(&mut world, second, 10_000, |name| name == "work");
            world.step();
        }

        assert_eq!(rollback_count(&world, second.application), 0, "{past}");
        let [alert] = alerts(&world.state, world.now).try_into().unwrap();
        let notification = alert.notification;
        assert!(notification.title.contains("work keeps restarting"), "{notification:?}");
        assert!(notification.text.contains("it Exited") && notification.output.contains("last words"));
    }
}

/// G5
#[test]
fn crashing_worker_is_not_rolled_back_if_its_database_was_down() {
    // How long the database is down: not at all, briefly, and for the whole watch window.
    for (outage, rollbacks) in [(None, 1), (Some(5 * STEP), 0), (Some(60_000), 0)] {
        let (mut world, mut spec) = shop(105, POSTGRES);
        spec.instance_types.push(standalone_type("work", 1));
        world.deploy(&spec, Behaviour::Good, true).unwrap();
        lead_for(&mut world, 10_000);
        let (job, second) = world.deploy(&spec, Behaviour::Good, true).unwrap();
        while world.job(job).state == JobState::Running {
            lead_for(&mut world, STEP);
        }
        if let Some(outage) = outage {
            let server = world.state.server_of(SHOP, &name()).unwrap();
            let target = VersionTarget::new(server.id, server.current.unwrap());
            crash(&mut world, target, outage, |_| true);
        }
        world.run_for(500);

        keep_crashing(&mut world, second, "work");

        assert_eq!(rollback_count(&world, SHOP), rollbacks, "{outage:?}");
    }
}
