//! The releases that are compared with their predecessor, and watched after the switch.

use common::job::JobState;
use pacemaker_core::command::{Command, Restart};
use pacemaker_core::records::health::ReleaseWatch;

use super::{DEFAULT, application, begin, finish, manifest, requests, world_with};
use crate::world::{Behaviour, World};

/// Runs a user's command, and returns true if its pages were compared.
fn switch(world: &mut World, command: Command) -> bool {
    let command = requests::by_user(world, command);
    let job = begin(world, &command, Behaviour::Good);
    world.answer_searches(Some(&[]));
    // The world answers `due_pages` within a step, so this reads the record from which the due pages are derived.
    let is_compared = application(world, DEFAULT).page_check.is_some();
    assert_eq!(finish(world, job), JobState::Succeeded);
    is_compared
}

fn watched_world() -> (World, ReleaseWatch) {
    let mut world = world_with(&manifest("", "", ""));
    let deploy = requests::deploy(&mut world, DEFAULT, &manifest("", "", "")).unwrap();
    assert!(switch(&mut world, deploy));
    let watch = application(&world, DEFAULT).watch.unwrap();
    (world, watch)
}

#[test]
fn restart_is_not_compared_and_keeps_the_watch() {
    let (mut world, before) = watched_world();
    let restart = Command::Restart(Restart { application: application(&world, DEFAULT).id });

    let is_compared = switch(&mut world, restart);

    let after = application(&world, DEFAULT).watch.unwrap();
    assert!(!is_compared);
    assert_eq!(after.baseline, before.baseline);
    assert_eq!(Some(after.version), application(&world, DEFAULT).current);
}

#[test]
fn rollback_is_not_compared_and_begins_no_watch() {
    let (mut world, _) = watched_world();
    let rollback = requests::rollback(&world, DEFAULT);

    let is_compared = switch(&mut world, rollback);

    assert!(!is_compared);
    assert_eq!(application(&world, DEFAULT).watch, None);
}
