//! Types that a change does not touch keep running. The world's routers fail a test that loses a request.

use common::job::JobState;
use pacemaker_core::command::{Command, Restart};
use pacemaker_core::records::definitions::Definition;
use pacemaker_core::records::settings::Value;
use pacemaker_views::definition::compile;

use super::{DEFAULT, application, begin, edit, finish, manifest, processes, requests, run, type_name, world_with};
use crate::world::{Behaviour, World};

fn worlds() -> [World; 2] {
    ["", "exclusive: true"].map(|line| world_with(&manifest("", line, line)))
}

fn new_command(instance_type: &'static str) -> impl FnOnce(&mut Definition) {
    move |wanted| {
        compile::set_key(wanted, &type_name(instance_type), "command", Some("other")).unwrap();
    }
}

/// The types whose processes an action replaces.
fn replaced_by<T>(world: &mut World, action: impl FnOnce(&mut World) -> T) -> Vec<&'static str> {
    world.run_for(1_000);
    let before = ["web", "worker"].map(|instance_type| (instance_type, processes(world, DEFAULT, instance_type)));

    action(world);
    world.run_for(5_000);

    let mut replaced = Vec::new();
    for (instance_type, before) in before {
        let after = processes(world, DEFAULT, instance_type);
        assert_eq!((before.len(), after.len()), (1, 1), "{instance_type}");
        if before != after {
            replaced.push(instance_type);
        }
    }
    replaced
}

#[test]
fn an_override_and_its_rollback_replace_only_their_type() {
    for mut world in worlds() {
        for instance_type in ["web", "worker"] {
            let set = replaced_by(&mut world, |world| edit(world, new_command(instance_type)));
            let undone = replaced_by(&mut world, |world| run(world, |world| Ok(requests::rollback(world, DEFAULT))));

            assert_eq!(set, [instance_type]);
            assert_eq!(undone, [instance_type]);
        }
    }
}

#[test]
fn a_variable_replaces_its_type_even_if_the_release_also_changes_another() {
    for mut world in worlds() {
        let change = |wanted: &mut Definition| {
            new_command("worker")(wanted);
            wanted.variables.insert("web/LEVEL".to_owned(), Value::Plain("1".to_owned()));
        };

        let replaced = replaced_by(&mut world, |world| edit(world, change));

        assert_eq!(replaced, ["web", "worker"]);
    }
}

#[test]
fn a_failed_release_leaves_untouched_types_running() {
    for mut world in worlds() {
        let command = requests::edit(&world, DEFAULT, new_command("web")).unwrap();

        let replaced = replaced_by(&mut world, |world| {
            let job = begin(world, &command, Behaviour::FailsToStart);
            assert_eq!(finish(world, job), JobState::Failed);
        });

        assert!(!replaced.contains(&"worker"));
    }
}

#[test]
fn a_restart_also_replaces_instances_that_were_taken_over() {
    for mut world in worlds() {
        edit(&mut world, new_command("worker"));
        let restart = Command::Restart(Restart { application: application(&world, DEFAULT).id });

        let replaced = replaced_by(&mut world, |world| run(world, |_| Ok(restart)));

        assert_eq!(replaced, ["web", "worker"]);
    }
}
