//! Settings that change, and commands that run before a release becomes current.

use std::collections::BTreeMap;

use common::application::{ReleaseSpec, ShellScript, VersionSpec};
use common::id::JobId;
use common::job::{JobState, StepName};
use common::time::Span;
use pacemaker_core::command::{ChangeSettings, Command, Outcome, RejectionCode, Rollback};
use pacemaker_core::records::settings::Value;

use super::{current, hello, job_of};
use crate::world::{Behaviour, World};

pub(super) fn with_release(spec: VersionSpec) -> VersionSpec {
    let script = ShellScript { commands: vec!["migrate".to_owned()] };
    VersionSpec {
        release: Some(ReleaseSpec { instance_type: None, script, timeout: Span::seconds(600), env: BTreeMap::new() }),
        ..spec
    }
}

fn set(name: &str, value: Option<&str>) -> Command {
    let value = value.map(|value| Value::Plain(value.to_owned()));
    Command::ChangeSettings(ChangeSettings {
        workspace: "default".parse().unwrap(),
        application: hello(1).application,
        changes: vec![(None, [(name.parse().unwrap(), value)].into())],
    })
}

fn has_release(world: &World, job: JobId) -> bool {
    world.state.job(job).unwrap().steps.iter().any(|step| step.name == StepName::Release)
}

#[test]
fn release_commands_run_for_each_release_but_a_rollback() {
    let mut world = World::new(1, 2);
    let first = world.deploy_ok(&with_release(hello(1)));
    let version = |world: &World, number| world.state.applications()[&first.application].versions[&number].clone();
    assert!(version(&world, first.version).is_released);

    let job = job_of(&world.apply(&set("LEVEL", Some("1"))).unwrap());
    assert!(has_release(&world, job));
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    let second = current(&world, first.application).unwrap();
    assert_eq!(version(&world, second).settings.all.len(), 1);

    let rollback = Command::Rollback(Rollback { application: first.application });
    let job = job_of(&world.apply(&rollback).unwrap());
    assert!(!has_release(&world, job));
    assert_eq!(world.finish(job).state, JobState::Succeeded);
    assert!(version(&world, first.version).settings.is_empty());
    assert_eq!(current(&world, first.application), Some(first.version));
}

#[test]
fn failed_migration_changes_nothing() {
    let mut world = World::new(2, 2);
    let first = world.deploy_ok(&hello(1));

    let spec = with_release(hello(1));
    let (job, _) = world.deploy(&spec, Behaviour::FailsToBuild, true).unwrap();
    let job = world.finish(job);

    let failure = job.failure.unwrap();
    assert_eq!(failure.step, StepName::Release);
    assert_eq!(failure.code, "release_failed");
    assert_eq!(current(&world, first.application), Some(first.version));
}

#[test]
fn migration_survives_a_node_that_is_silent_for_a_few_seconds() {
    let mut world = World::new(3, 3);
    let (job, _) = world.deploy(&with_release(hello(1)), Behaviour::Good, true).unwrap();
    let migration_node = |world: &World| {
        let (node, _) = world.hearts.iter().find(|(_, heart)| heart.builds.contains_key(&(job, true)))?;
        Some(*node)
    };
    world.eventually("the commands run", 60_000, |world| migration_node(world).is_some());
    let node = migration_node(&world).unwrap();

    world.hearts.get_mut(&node).unwrap().is_connected = false;
    world.run_for(10_000);
    world.hearts.get_mut(&node).unwrap().is_connected = true;

    assert_eq!(world.finish(job).state, JobState::Succeeded);
}

#[test]
fn commands_whose_node_is_lost_are_not_run_again() {
    let mut world = World::new(3, 3);
    let first = world.deploy_ok(&hello(1));
    let spec = with_release(hello(1));
    let (job, _) = world.deploy(&spec, Behaviour::Good, true).unwrap();

    let migration_nodes = |world: &World| {
        world
            .hearts
            .iter()
            .filter(|(_, heart)| heart.builds.contains_key(&(job, true)))
            .map(|(node, _)| *node)
            .collect::<Vec<_>>()
    };
    world.eventually("the commands run", 60_000, |world| !migration_nodes(world).is_empty());
    let node = migration_nodes(&world)[0];
    world.hearts.get_mut(&node).unwrap().is_connected = false;

    let job = world.finish(job);

    assert_eq!(job.state, JobState::Failed);
    let failure = job.failure.unwrap();
    assert!(failure.message.contains("not run again"), "{failure:?}");
    assert_eq!(migration_nodes(&world), [node]);
    assert_eq!(current(&world, first.application), Some(first.version));
}

#[test]
fn settings_can_be_stored_before_the_first_deployment() {
    let mut world = World::new(4, 1);
    assert_eq!(world.apply(&set("LEVEL", Some("1"))).unwrap(), Outcome::Done);
    assert_eq!(world.state.applications().len(), 1);

    // The application is removed together with its last setting.
    world.apply(&set("LEVEL", None)).unwrap();
    assert!(world.state.applications().is_empty());
    world.apply(&set("LEVEL", Some("2"))).unwrap();

    let target = world.deploy_ok(&hello(1));

    let version = &world.state.applications()[&target.application].versions[&target.version];
    let values: Vec<_> = version.settings.all.values().collect();
    assert_eq!(values, [&Value::Plain("2".to_owned())]);
    assert_eq!(world.apply(&set("LEVEL", Some("2"))).unwrap(), Outcome::Done);

    let long = "x".repeat(600_000);
    let refused = world.apply(&set("LEVEL", Some(&long))).unwrap_err();
    assert_eq!(refused.code, RejectionCode::LimitExceeded);
}
